//! Routes get their certificates from Pebble, which runs on the customer's machine.

use std::fs;

use anyhow::{Result, ensure};
use swarm_model::node::Role;

use super::{HOST, gets, start};
use crate::pages::{commands, page};
use crate::pebble::{self, TOOLS};

const WORKER: &str = "10.66.0.2";

#[test(needs(LONG, SITE, TOOLS, CURL, OPENSSL))]
async fn a_host_gets_its_certificate_although_another_has_a_wrong_address() -> Result<()> {
    let mut shop = start(&[Role::Manager, Role::Worker]).await?;
    let dir = shop.cluster.scratch().to_owned();
    let [_dns, mut pebble] = pebble::start(&shop.site, 2, WORKER, &dir).await?;
    fs::copy(dir.join("root.pem"), dir.join("ca.pem"))?;
    let wrong = r#"{"host": "wrong.example.org", "addresses": ["10.66.0.3"]}"#;
    shop.on(
        2,
        &format!(
            "curl --noproxy '*' --retry 9 --retry-connrefused -d '{wrong}' 127.0.0.1:8055/add-a"
        ),
    )?;

    let routes =
        format!("--route {HOST},allow=10.66.0.3 --route wrong.example.org --route till.local");
    shop.run(0, &format!("service create --name shop {routes} my/shop:3 /bin/app")).await?;
    shop.run(
        0,
        &format!(
            "update --acme-directory https://10.66.0.3:14000/dir --acme-ca {}/api.pem",
            dir.display()
        ),
    )
    .await?;
    for line in commands(&page("docs/run/https.md")?, "Certificates from Let's Encrypt")? {
        shop.run(0, line.trim_start_matches("swarm ")).await?;
    }
    let get = format!("--location --write-out %{{certs}} http://{HOST}/");
    let issued = gets(&shop, WORKER, &get, "BEGIN CERTIFICATE").await?;
    ensure!(issued.starts_with("shop\n"), "{issued}");
    shop.shows(0, "route ls --format {{.Route}}:{{.Error}}", "wrong.example.org:the CA").await?;
    let list = shop.run(0, "route ls").await?;
    let has = |host, source| list.lines().any(|it| it.starts_with(host) && it.contains(source));
    ensure!(
        has(HOST, "ACME until")
            && has("wrong.", "local CA until")
            && has("till.", "local CA until"),
        "{list}"
    );
    shop.shows(0, "alert ls", "wrong.example.org").await?;

    // Without Pebble, a route that returns after a restart can only have the stored certificate.
    pebble.kill().await?;
    shop.run(0, &format!("service update --route-rm {HOST} shop")).await?;
    shop.cluster.node(0).kill()?;
    shop.boot(0).await?;
    shop.run(0, &format!("service update --route-add {HOST} shop")).await?;
    gets(&shop, "10.66.0.1", &get, &issued).await.map(drop)
}
