//! What a hub passes to a site, and what it makes of a site's bad answers.

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, MockSite, wait_until};
use swarm_link::{ClusterKey, Dialer, SiteToken};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::pages::run;
use crate::support::LONG;

const REQUEST: &str = "GET /sites/a/v1/info?x=1 HTTP/1.1\r\nHost: hub\r\nConnection: close\r\nCookie: private\r\n\
    Authorization: Bearer private\r\nSec-WebSocket-Protocol: plain, bearer.private\r\n\
    X-Registry-Config: private\r\n\r\n";

#[test]
async fn a_site_gets_no_credential_and_its_answers_are_defused() -> Result<()> {
    let hub = Cluster::start(1, 0).await?;
    let node = &hub.nodes()[0];
    let token: SiteToken =
        run(&node.dir, "swarm site token -q").await?.parse().map_err(anyhow::Error::msg)?;
    let (dialer, manager) =
        (Dialer::bind((node.addr.ip(), 0).into())?, token.addresses[0].parse()?);
    let (name, key) = ("a".parse()?, ClusterKey::generate());
    let site = MockSite { name, key, dialer, manager, token, fleets: Default::default() };
    site.join().await?;
    let (link, _greeting, _notice) = site.link().await?;
    wait_until("the site is online", LONG, async || {
        run(&node.dir, "swarm --sites all completion bash").await.ok()
    })
    .await?;
    let ask = async |head: &str| {
        let mut client = UnixStream::connect(node.dir.join("swarm.sock")).await?;
        client.write_all(REQUEST.as_bytes()).await?;
        let (_kind, mut stream) = link.accept().await?.identify().await?;
        let mut seen = String::from_utf8(stream.receive_bytes(4096).await?)?;
        while !seen.ends_with("\r\n\r\n") {
            seen.push(stream.read_u8().await?.into());
        }
        ensure!(
            seen.contains("GET /v1/info?x=1 ")
                && seen.contains("plain")
                && !seen.contains("private"),
            "{seen}"
        );
        stream
            .write_all(format!("HTTP/1.1 {head}\r\nContent-Length: 2\r\n\r\nok").as_bytes())
            .await
            .ok();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await?;
        Ok(answer)
    };
    let long = format!("200 OK\r\nWarning: {}", "bad".repeat(100_000));
    for (head, expected) in [
        ("200 OK\r\nContent-Type: application/json", "application/json"),
        ("200 OK\r\nSwarm-Revision: 7", "swarm-revision: 7"),
        ("200 OK\r\nContent-Type: text/javascript", "application/octet-stream"),
        ("200 OK\r\nContent-Type: text/plain, text/html", "application/octet-stream"),
        ("200 OK\r\nSet-Cookie: bad\r\nSwarm-Port: bad\r\nRefresh: bad", "nosniff"),
        ("200 OK\r\nContent-Security-Policy: bad", "content-security-policy: sandbox"),
        ("401 Unauthorized\r\nWWW-Authenticate: bad", " 403 "),
        ("307 Moved\r\nLocation: /bad", " 502 "),
        ("101 Switching\r\nUpgrade: bad", " 502 "),
        ("bad", " 502 "),
        (&long, " 502 "),
    ] {
        let answer = timeout(LONG, ask(head)).await??;
        ensure!(answer.contains(expected) && !answer.contains("bad"), "{head:.80}: {answer:.400}");
    }
    Ok(())
}
