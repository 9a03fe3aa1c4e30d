//! Syslog messages (RFC 5424) over TCP (RFC 6587), TLS (RFC 5425) and UDP (RFC 5426).
//!
//! Syslog has no acknowledgement. Each batch therefore has its own connection, and counts as delivered when the
//! server answers its end by closing. A server that closes with unread data causes a reset instead.

use std::io::{self, ErrorKind};
use std::time::Duration;

use swarm_model::log_sink::LogKind;
use swarm_runtime::logs::LogStream;
use swarm_web::{Web, WebUrl, host_addresses};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

use crate::record::{Host, Record, parts};

/// rsyslog's default limit is 8,096 bytes, and it takes the rest of a longer frame for a new message.
const FRAME_MAX: usize = 8000;
/// The size that all UDP receivers should accept.
const DATAGRAM_MAX: usize = 2048;
/// The number of datagrams between two pauses. They fit the default buffer of a socket.
const BURST: usize = 16;
/// The time in which a closed port, or a proxy without a server, shows itself.
const REFUSAL: Duration = Duration::from_millis(50);

/// A text that is safe in the header and in structured data.
fn word(text: &str, most: usize) -> String {
    let safe = |it: char| if it.is_ascii_graphic() && !"\"\\]".contains(it) { it } else { '_' };
    if text.is_empty() { "-".to_owned() } else { text.chars().take(most).map(safe).collect() }
}

fn messages(host: &Host, record: &Record, most: usize) -> Vec<String> {
    let origin = &*record.origin;
    let facility = match origin.kind {
        LogKind::Tasks => 1,
        LogKind::Daemon | LogKind::Events => 3,
        LogKind::Audit => 13,
    };
    let severity =
        record.level().map_or(if record.stream == LogStream::Stderr { 3 } else { 6 }, |it| it.2);
    let names =
        [word(&host.name, 255), word(&origin.service, 48), word(&origin.task, 128)].join(" ");
    let mut head = format!(
        "<{}>1 {} {names} {} [swarm@32473",
        facility * 8 + severity,
        record.at,
        origin.kind.name()
    );
    let values = [
        &*host.cluster,
        &host.id,
        &origin.namespace,
        &origin.service,
        &origin.slot,
        record.stream_name(),
    ];
    for (key, value) in
        ["cluster", "node_id", "namespace", "service", "slot", "stream"].into_iter().zip(values)
    {
        if !value.is_empty() {
            head += &format!(" {key}=\"{}\"", word(value, 63));
        }
    }
    let mut text = String::with_capacity(record.text.len());
    for it in record.text.trim_end_matches('\r').chars() {
        if it.is_control() && it != '\t' {
            text += &format!("#{:03o}", u32::from(it));
        } else {
            text.push(it);
        }
    }
    let all: Vec<_> = parts(&text, most - head.len() - " part=\"00000/00000\"] ".len()).collect();
    let message = |(index, text)| match all.len() {
        1 => format!("{head}] {text}"),
        count => format!("{head} part=\"{index}/{count}\"] {text}"),
    };
    (1..).zip(&all).map(message).collect()
}

pub(crate) async fn send(
    web: &Web,
    url: &WebUrl,
    host: &Host,
    records: &[Record],
    within: Duration,
) -> io::Result<()> {
    let port = url.port.unwrap_or(if url.scheme == "tls" { 6514 } else { 514 });
    let all = |most| records.iter().flat_map(|it| messages(host, it, most)).collect::<Vec<_>>();
    if url.scheme == "udp" {
        return send_datagrams(&url.host, port, &all(DATAGRAM_MAX)).await;
    }
    let mut stream = web.connect(&url.host, port, within).await?;
    if url.scheme == "tls" {
        stream = web.secure(&url.host, stream, within).await?;
    }
    let frames: String =
        all(FRAME_MAX).into_iter().map(|it| format!("{} {it}", it.len())).collect();
    stream.write_all(frames.as_bytes()).await?;
    stream.flush().await?;
    if timeout(REFUSAL, stream.read_u8()).await.is_ok() {
        return Err(io::Error::other(
            "it ends the connection early: check the port, and whether it needs TLS",
        ));
    }
    stream.shutdown().await?;
    let open = |_late| {
        io::Error::other("it does not close its side of the connection, which confirms a batch")
    };
    match timeout(within * 3 / 4, stream.read_u8()).await.map_err(open)? {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(()),
        Err(error) => Err(error),
        Ok(_byte) => Err(io::Error::other("it does not answer like a syslog server")),
    }
}

async fn send_datagrams(host: &str, port: u16, messages: &[String]) -> io::Result<()> {
    let mut result = Err(io::Error::other("it has no address"));
    for address in host_addresses(host, port).await? {
        let attempt = async {
            let socket =
                UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
            socket.connect(address).await?;
            for (index, message) in messages.iter().enumerate() {
                socket.send(message.as_bytes()).await?;
                if index % BURST == 0 {
                    sleep(Duration::from_millis(1)).await;
                }
            }
            sleep(REFUSAL).await;
            socket.take_error()?.map_or(Ok(()), Err)
        };
        result = attempt.await;
        if result.is_ok() {
            break;
        }
    }
    result
}
