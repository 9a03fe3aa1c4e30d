//! No request fails while everything behind a route changes. etcd is the server for gRPC.

use std::cell::Cell;
use std::fs;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Storefront, wait_until};
use swarm_model::node::Role;
use swarm_testing::needs::KUBERNETES_TOOLS;
use tokio::process::Command;

use super::outages::{NODES, three};
use super::{HOST, curl, curl_command, gets, proxies};
use crate::on_machine::output;
use crate::other_version::{other_version, restart_as};
use crate::pebble::{self, TOOLS};
use crate::support::LONG;

const CHECK: &str = "/grpc.health.v1.Health/Check";
/// The requests on one kept connection.
const BATCH: usize = 100;
const OPTIONS: &str = "--replicas 2 --drain-delay 2s";

/// Repeats `curl` until `is_done`, and fails unless each answer has a line with `mark`.
async fn load((mut curl, mark): (Command, &str), is_done: &Cell<bool>) -> Result<usize> {
    let mut count = 0;
    while !is_done.get() {
        let answers = output(&mut curl).await?;
        let right = answers.stdout.lines().filter(|it| it.contains(mark)).count();
        ensure!(
            right == BATCH,
            "{right} answers have {mark} after {count} requests: {}",
            answers.stderr
        );
        // curl repeats a request whose kept connection has died. Only a refused stream allows that.
        let [died, refused] = ["Connection died", "REFUSED_STREAM, retrying"]
            .map(|it| answers.stderr.matches(it).count());
        ensure!(died <= refused, "a kept connection has died after {count} requests with {mark}");
        count += right;
    }
    Ok(count)
}

/// Restarts each daemon with a copy of the program that has another version, and waits for its new proxy.
async fn upgrade(shop: &mut Storefront) -> Result<()> {
    let next = other_version(shop.cluster.scratch())?;
    for number in 0..NODES.len() {
        let old = proxies(shop, number)?[0].pid;
        let network = shop.site.network(&number.to_string());
        restart_as(shop.cluster.node(number), &format!("--net=/run/netns/{network}"), &next)
            .await?;
        wait_until("a new proxy has replaced the old one", LONG, async || {
            matches!(&proxies(shop, number).ok()?[..], [one] if one.pid != old).then_some(())
        })
        .await?;
        shop.cluster.settled().await?;
    }
    Ok(())
}

async fn change_everything(shop: &mut Storefront) -> Result<()> {
    let certificate = format!("--output /dev/null --write-out %{{certs}} https://{HOST}/");
    let first = curl(shop, NODES[0], &certificate).await?.ok()?;
    for _ in 0..20 {
        let update = |name| Box::pin(shop.run(0, name));
        tokio::try_join!(
            update("service update --force shop"),
            update("service update --force grpc")
        )?;
    }
    for node in shop.run(0, "node ls -q").await?.lines() {
        shop.run(0, &format!("node update --availability drain {node}")).await?;
        shop.run(0, &format!("node update --availability active {node}")).await?;
    }
    Box::pin(upgrade(shop)).await?;
    shop.run(0, "update --http-port 8080").await?;
    for node in NODES {
        gets(shop, node, &format!("--include http://{HOST}:8080/"), "HTTP/1.1 308").await?;
        gets(shop, node, &format!("http://{HOST}/"), "Failed to connect").await?;
    }
    ensure!(
        curl(shop, NODES[0], &certificate).await?.ok()? != first,
        "the certificate was not renewed"
    );
    Ok(())
}

#[test(needs(LONG, SITE, CURL, OPENSSL, TOOLS, KUBERNETES_TOOLS))]
async fn no_request_fails_during_updates_drains_renewals_and_an_upgrade() -> Result<()> {
    let mut shop = three([Role::Manager; 3], &format!("{OPTIONS} --health-tcp 80")).await?;
    let (dir, etcd) = (shop.cluster.scratch().to_owned(), KUBERNETES_TOOLS.path().join("bin/etcd"));
    let grpc = format!(
        "service create --name grpc {OPTIONS} --route {HOST}{CHECK}:2379,h2c --health-http /health:2379 \
         --update-monitor 100ms --mount type=bind,src={},dst=/etcd,ro my/shop:3 /etcd --unsafe-no-fsync \
         --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://0.0.0.0:2379",
        etcd.display()
    );
    shop.run(0, &grpc).await?;
    let _servers = pebble::start_with_lifetime(&shop.site, NODES.len(), NODES[0], &dir, 90).await?;
    let acme =
        format!("--acme-directory https://10.66.0.4:14000/dir --acme-ca {}/api.pem", dir.display());
    shop.run(0, &format!("update {acme} --acme-email ops@example.org")).await?;
    fs::copy(dir.join("root.pem"), dir.join("ca.pem"))?;
    for node in NODES {
        gets(&shop, node, &format!("https://{HOST}/"), "shop\n").await?;
    }

    fs::write(dir.join("message"), [0; 5])?;
    let call = "--http2 --data-binary @message -H content-type:application/grpc -H te:trailers --dump-header -";
    let [get, post, post2, call] = [
        (NODES[0], "--http1.1", "/cgi-bin/echo", "10.66.0.4"),
        (NODES[1], "--http1.1 --data order", "/cgi-bin/echo", "10.66.0.4 order"),
        (NODES[2], "--http2 --data order", "/cgi-bin/echo", "10.66.0.4 order"),
        (NODES[1], call, CHECK, "grpc-status: 0"),
    ]
    .map(|(server, options, path, mark)| {
        let urls = format!(" https://{HOST}{path}").repeat(BATCH);
        (
            curl_command(
                &shop,
                server,
                &format!("{options} --verbose --rate 20/s --fail-with-body{urls}"),
            ),
            mark,
        )
    });
    let is_done = Cell::new(false);
    let changes = async { change_everything(&mut shop).await.map(|()| is_done.set(true)) };
    let load = |client| Box::pin(load(client, &is_done));
    let counts =
        tokio::try_join!(Box::pin(changes), load(get), load(post), load(post2), load(call));
    let log = shop.run(0, "route logs").await?;
    let failed = Vec::from_iter(log.lines().filter(|it| it.contains(" 50")));
    tracing::info!(counts = ?counts.map_err(|it| it.context(failed.join("\n")))?, "no request has failed");
    Ok(())
}
