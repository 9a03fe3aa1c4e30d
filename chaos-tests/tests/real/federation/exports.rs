//! Services across sites, between clusters with equal subnets.

use anyhow::{Context as _, Result, ensure};

use super::lab::{Lab, Place};
use crate::pages::{commands, page};
use crate::support::{IDLE, LONG};

/// Serves its `WHO` on port 80 and on the loopback port 81, and echoes on port 7.
const SERVER: &str = "mkdir /www; echo \"I am $WHO\" >/www/index.html; busybox httpd -p 80 -h /www
    busybox httpd -p 127.0.0.1:81 -h /www; busybox nc -ll -p 7 -e cat &";
const API: &str = "services:
  api: {image: 'app:1', command: /bin/app, environment: {WHO: '${site.name}'}}
  db: {image: 'app:1', command: /bin/app}";
const CLIENTS: &str = "services:
  till: {image: 'app:1', command: /bin/app, deploy: {placement: {constraints: [node.role==worker]}}}
  closed: {image: 'app:1', command: /bin/app, networks: [inner]}
networks: {inner: {internal: true}}";
const PODS: &str = "{apiVersion: v1, kind: Service, metadata: {name: api},
  spec: {selector: {app: web}, ports: [{port: 8080, targetPort: 80}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {containers: [{name: web,
  image: 'app:1', command: [/bin/app], env: [{name: WHO, value: 'the tenant on ${site.name}'}]}]}}";

const TILL: &str = "swarm -n hub exec pos_till";
const TENANT: &str = "swarm -n team exec guest_till";

fn get(exec: &str, host: &str) -> String {
    format!("{exec} busybox wget -qO- http://{host}/")
}

async fn is_refused(place: &Place, exec: &str, host: &str, word: &str) -> Result<()> {
    let output = place.output(&get(exec, host)).await?;
    let is_clear = output.stderr.contains("wget: ") && output.stderr.contains(word);
    ensure!(output.code != 0 && is_clear, "{host}: {output:?}");
    Ok(())
}

async fn address(shop: &Place, name: &str) -> Result<String> {
    let found = shop.run(&format!("{TILL} busybox nslookup -type=a {name} 127.0.0.11")).await?;
    Ok(found.split_whitespace().find(|it| it.starts_with("169.")).context("no address")?.to_owned())
}

async fn only_what_is_exported_is_reached(shop: &Place, east: &Place) -> Result<()> {
    is_refused(shop, TILL, "db.east.sites.internal", "bad address").await?;
    is_refused(shop, TILL, "api.nowhere.sites.internal", "").await?;
    east.shows(&get("swarm exec api_api", "127.0.0.1:81"), "I am east").await?;
    is_refused(shop, TILL, "api.east.sites.internal:81", "").await?;
    // The name exists on an exporting site, so it is the hub that refuses.
    east.shows(&get("swarm exec api_db", "api.east.sites.internal"), "I am east").await?;
    is_refused(east, "swarm exec api_db", "api.west.sites.internal", "").await?;
    let address = address(shop, "api.east.sites.internal").await?;
    shop.shows(&get(TILL, &address), "I am east").await?;
    for stranger in ["swarm -n hub exec pos_closed", TENANT] {
        is_refused(shop, stranger, "api.east.sites.internal", "bad address").await?;
        is_refused(shop, stranger, &address, "").await?;
    }
    Ok(())
}

async fn a_tenant_has_its_own_exports(lab: &Lab, shop: &Place) -> Result<()> {
    let deploy =
        "swarm -n team fleet deploy web -f pods.yaml --sites name==east --export api --to all";
    lab.hub.run(deploy).await?;
    shop.shows(&get(TENANT, "api.sites.internal:8080"), "I am the tenant on east").await?;
    is_refused(shop, TENANT, "api.sites.internal:80", "").await?;
    is_refused(shop, TILL, "api.sites.internal:8080", "").await
}

async fn a_withdrawal_ends_connections(lab: &Lab, shop: &Place) -> Result<()> {
    let talk = "while echo open; do sleep 1; done | busybox nc api.sites.internal 7 >/heard";
    let mut open = shop.command(0, &format!("{TILL} sh -c '{talk}'"))?.spawn()?;
    shop.shows(&format!("{TILL} cat /heard"), "open\n").await?;
    ensure!(open.try_wait()?.is_none(), "the connection has ended by itself");
    lab.hub
        .run("swarm fleet deploy api -d -f api.yaml --export api --export db --to kind==dc")
        .await?;
    tokio::time::timeout(LONG, open.wait()).await??;
    shop.shows(&get(TILL, "api.sites.internal"), "bad address").await.map(drop)
}

#[test(needs(SITE, NFT))]
async fn exported_services_are_reached_by_name_and_only_by_their_callers() -> Result<()> {
    let mut lab = Lab::start(1, 0).await?;
    let (east, west) = (lab.site("east", "kind=dc").await?, lab.site("west", "kind=dc").await?);
    let mut shop = lab.cluster("shop", 1, 1).await?;
    lab.join(&shop, "kind=store", "--rights tenants").await?;
    lab.hub.image("app:1", &format!("{SERVER}\n{IDLE}"), 2 << 20).await?;
    for (name, text) in [("api.yaml", API), ("pos.yaml", CLIENTS), ("pods.yaml", PODS)] {
        lab.file(name, text)?;
    }
    let clients =
        "swarm namespace create team --sites all; swarm -n team image import ../app-1.tar app:1
        swarm -n team fleet deploy guest -f pos.yaml --sites kind==store &
        swarm fleet deploy pos -f pos.yaml --sites kind==store; wait $!";
    let export = commands(&page("docs/sites/site-access.md")?, "Export a service")?;
    tokio::try_join!(lab.hub.run(clients), lab.hub.run(&export[0]))?;
    for site in ["east", "west"] {
        shop.shows(&get(TILL, &format!("api.{site}.sites.internal")), &format!("I am {site}"))
            .await?;
    }
    // The echo is complete only if the two directions end separately.
    let echo = "busybox nc api.sites.internal 7 </ballast | busybox cmp - /ballast";
    shop.run(&format!("{TILL} sh -c '{echo}'")).await?;
    only_what_is_exported_is_reached(&shop, &east).await?;
    a_tenant_has_its_own_exports(&lab, &shop).await?;

    // Programs keep addresses for longer than a daemon runs.
    let kept = address(&shop, "api.west.sites.internal").await?;
    shop.cluster.node(1).kill()?;
    shop.restart().await?;
    shop.shows(&get(TILL, &kept), "I am west").await?;

    let any = get(TILL, "api.sites.internal");
    let (near, far) =
        if shop.run(&any).await?.contains("east") { (east, west) } else { (west, east) };
    near.run("swarm hub hold --for 1h; swarm service scale api_api=0").await?;
    ensure!(shop.run(&any).await?.contains(&far.name), "the next call did not reach {}", far.name);
    a_withdrawal_ends_connections(&lab, &shop).await?;
    let own = get("swarm exec api_db", "api.sites.internal");
    near.shows(&own, &format!("I am {}", far.name)).await?;
    // The hub permits both calls, but the site on hold has not applied the release that exports `db`.
    let db = |site: &Place| format!("db.{}.sites.internal", site.name);
    near.shows(&get("swarm exec api_db", &db(&far)), "I am").await?;
    is_refused(&far, "swarm exec api_db", &db(&near), "").await?;
    lab.hub.kill()?;
    ensure!(far.run(&own).await?.contains(&far.name), "a call within a site needs the hub");
    Ok(())
}
