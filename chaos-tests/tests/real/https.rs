//! Deploys `examples/https/compose.yaml` with the real Traefik. Pebble, the test server of Let's Encrypt, issues
//! the certificate.
//!
//! `.ci/run https` installs the outside programs, and runs the tests that need them. The first machine is the
//! node. The second machine has Pebble, the DNS server that Pebble asks, and the client.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{Cluster, Output, busybox, swarm, wait_until};

use crate::networks::run;
use crate::on_machine::{command, output};
use crate::pebble::{self, TOOLS};
use crate::support::LONG;

const DOMAIN: &str = "www.example.org";
const NODE: &str = "10.66.0.1";
const PEBBLE: &str = "10.66.0.2";
/// Stands in for nginx.
const SERVER: &str = "mkdir /www; echo hello >/www/index.html; exec busybox httpd -f -h /www";

async fn curl(site: &Site, dir: &Path, line: &str) -> Result<Output> {
    let mut curl = command(site, 1, "curl");
    curl.current_dir(dir).args(["--silent", "--show-error", "--fail", "--max-time", "5"]);
    for port in [80, 443] {
        curl.args(["--resolve", &format!("{DOMAIN}:{port}:{NODE}")]);
    }
    output(curl.args(line.split(' '))).await
}

/// Deploys the example. A second file puts the programs into the stand-ins for its images, and makes Traefik trust
/// Pebble's API.
async fn deploy(site: &Site, tools: &Path, node: &Path, dir: &Path) -> Result<()> {
    let image = busybox(dir, "app", SERVER)?;
    run(node, &format!("image import {} nginx:1.27", image.display())).await?;
    run(node, "image tag nginx:1.27 traefik:v3.7").await?;
    let mut volumes = vec![
        format!("{}/traefik:/traefik:ro", tools.display()),
        format!("{}/api.pem:/api.pem:ro", dir.display()),
        // The machine that runs the test may have a Docker engine at the usual path.
        format!("{}/docker.sock:/var/run/docker.sock:ro", node.display()),
    ];
    // This build of Traefik needs the machine's dynamic loader.
    for libraries in ["/lib", "/lib64", "/usr/lib"] {
        let source = fs::canonicalize(libraries).ok();
        volumes.extend(source.map(|source| format!("{}:{libraries}:ro", source.display())));
    }
    let stand_ins = json!({ "services": {
        "site": { "command": ["/bin/app"] },
        "traefik": {
            "entrypoint": ["/traefik"],
            "environment": { "LEGO_CA_CERTIFICATES": "/api.pem" },
            "volumes": volumes,
        },
    } });
    fs::write(dir.join("stand-ins.yaml"), stand_ins.to_string())?;
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/https/compose.yaml");
    let mut deploy = command(site, 0, swarm()?);
    deploy.current_dir(dir).arg("--data-dir").arg(node).args(["stack", "deploy", "-c"]);
    deploy.arg(example).args(["-c", "stand-ins.yaml", "web"]);
    deploy.env("DOMAIN", DOMAIN).env("EMAIL", "admin@example.org");
    output(deploy.env("ACME_SERVER", format!("https://{PEBBLE}:14000/dir"))).await?.ok().map(drop)
}

/// Waits until a client that trusts only Pebble's root gets the page. Returns the site's certificate.
async fn certificate(site: &Site, node: &Path, dir: &Path) -> Result<String> {
    let get = format!("--cacert root.pem --location --write-out %{{certs}} http://{DOMAIN}/");
    let page = wait_until("the site has a certificate from Pebble", LONG, async || {
        curl(site, dir, &get).await.ok()?.ok().ok()
    })
    .await;
    let page = page.context(run(node, "service logs web_traefik").await?)?;
    ensure!(page.starts_with("hello\n"), "{page}");
    let first = page.split("-----").nth(2);
    Ok(first.with_context(|| format!("HTTP is not redirected to HTTPS: {page}"))?.to_owned())
}

#[test(needs(LONG, SITE, TOOLS, CURL, OPENSSL))]
async fn traefik_gets_a_certificate_and_keeps_it_in_its_next_task() -> Result<()> {
    let tools = TOOLS.path();
    let site = Site::build(2)?;
    let mut cluster = Cluster::empty()?;
    site.start(&mut cluster, None).await?;
    cluster.settled().await?;
    let (node, dir) = (cluster.nodes()[0].dir.clone(), cluster.scratch());
    let [_dns, mut pebble] = pebble::start(&site, 1, NODE, dir).await?;
    deploy(&site, &tools, &node, dir).await?;
    let issued = certificate(&site, &node, dir).await?;

    // Without Pebble, the new task can only have the certificate from the volume.
    pebble.kill().await?;
    let tasks = "service ps -q --filter desired-state=running web_traefik";
    let before = run(&node, tasks).await?;
    run(&node, "service update --force web_traefik").await?;
    ensure!(run(&node, tasks).await? != before, "the task was not replaced");
    ensure!(certificate(&site, &node, dir).await? == issued, "the certificate has changed");
    Ok(())
}
