//! A proxy without a cluster, for outside clients and for measurements: `standalone HTTP_ADDRESS HTTPS_ADDRESS`.
//!
//! Each line of its input is a table as JSON. It prints the faults of each, and drains at the end of the input.

use anyhow::{Context as _, Result};
use swarm_ingress::{Proxy, Scheme};
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};
use tokio::net::TcpSocket;

const BACKLOG: u32 = 4_096;

#[tokio::main(flavor = "local")]
#[expect(clippy::print_stdout, reason = "the answer to each table")]
async fn main() -> Result<()> {
    let (proxy, mut arguments) = (Proxy::default(), std::env::args().skip(1));
    for scheme in [Scheme::Http, Scheme::Https] {
        let address = arguments.next().context("name two IPv4 addresses with their ports")?;
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(address.parse()?)?;
        proxy.listen(socket.listen(BACKLOG)?, scheme);
    }

    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        println!("{:?}", proxy.update(&serde_json::from_str(&line)?));
    }
    proxy.drain().await;
    Ok(())
}
