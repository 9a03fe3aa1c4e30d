//! A mail server that defers one of two recipients.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, spec, wait_until};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::drained;
use super::receiver::{QUICK, shell};
use crate::support::{LONG, create};

#[derive(Default)]
struct Server {
    accepts_all: AtomicBool,
    /// The recipient and the first word of the subject of each stored message.
    stored: Mutex<Vec<String>>,
}

impl Server {
    async fn talk(&self, mut stream: TcpStream) -> Result<()> {
        let ((reader, mut writer), mut recipients) = (stream.split(), Vec::new());
        let (mut lines, mut is_data) = (BufReader::new(reader).lines(), false);
        writer.write_all(b"220 mail\r\n").await?;
        while let Some(line) = lines.next_line().await? {
            let reply = match *line.split([' ', '<', '@']).collect::<Vec<_>>() {
                ["Subject:", state, ..] => {
                    let new = recipients.iter().map(|it| format!("{it} {state}"));
                    self.stored.lock().expect("no holder panics").extend(new);
                    continue;
                }
                ["."] => "250 queued",
                _ if is_data => continue,
                ["RCPT", _, "late", ..] if !self.accepts_all.load(SeqCst) => "450 try again",
                ["RCPT", _, name, ..] => {
                    recipients.push(name.to_owned());
                    "250 ok"
                }
                ["DATA"] => "354 go on",
                _ => "250 ok",
            };
            is_data = line == "DATA";
            writer.write_all(format!("{reply}\r\n").as_bytes()).await?;
        }
        Ok(())
    }

    fn stored(&self) -> Vec<String> {
        self.stored.lock().expect("no holder panics").clone()
    }
}

#[test]
async fn a_deferred_recipient_gets_all_messages_later_and_delays_no_other() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let (server, listener) = (Arc::<Server>::default(), TcpListener::bind("127.0.0.1:0").await?);
    let (address, own) = (listener.local_addr()?, server.clone());
    cluster.tasks().spawn("mail server", async move {
        while let Ok((stream, _)) = listener.accept().await {
            own.talk(stream).await.ok();
        }
    });
    let channel = format!(
        "swarm alert channel add mail email smtp+insecure://{address} --from site@example.org \
        --to late@example.org,prompt@example.org"
    );
    shell(&cluster, 0, &format!("{QUICK}; {channel}")).await?;
    let mut service = spec::service("web", 1, &spec::STAYS)?;
    service.task_template.placement.constraints.push("node.labels.none==1".parse()?);
    create(&cluster, &service).await?;
    let has = async |count| {
        wait_until("the mail", LONG, async || (server.stored().len() >= count).then_some(())).await
    };
    has(1).await?;
    shell(&cluster, 0, "swarm service rm web").await?;
    has(2).await?;
    server.accepts_all.store(true, SeqCst);
    drained(&cluster, 0, "mail").await?;
    let expected = ["prompt [FIRING]", "prompt [RESOLVED]", "late [FIRING]", "late [RESOLVED]"];
    ensure!(server.stored() == expected, "{:?}", server.stored());
    Ok(())
}
