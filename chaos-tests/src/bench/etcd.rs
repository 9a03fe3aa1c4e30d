//! etcd for comparison: a cluster of three members on this machine, and a small gRPC client.
//!
//! The client implements only as much of gRPC and protobuf as its calls need.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use h2::client::SendRequest;
use swarm_net::task::TaskGroup;
use tokio::net::TcpStream;

use super::load::Requester;
use super::report::Report;
use crate::real::{Block, wait_until};

const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
const MEMBERS: usize = 3;
const PATIENCE: Duration = Duration::from_secs(30);
/// The index of the first member's address in a [`Block`] of IP addresses. The lower indexes are reserved for
/// `swarm` nodes.
const FIRST_ADDRESS: usize = 8;

/// Three members. Dropping the value kills them.
#[derive(Debug)]
pub(super) struct Etcd {
    members: Vec<Child>,
    addresses: Vec<SocketAddr>,
    /// Keeps the addresses reserved until the members have exited.
    _block: Block,
    tasks: TaskGroup,
}

/// Whether etcd is installed.
fn is_installed() -> bool {
    let quiet =
        |command: &mut Command| command.stdout(Stdio::null()).stderr(Stdio::null()).status();
    quiet(Command::new("etcd").arg("--version")).is_ok_and(|status| status.success())
}

impl Etcd {
    /// Like [`Self::start`]; `None` with a note in `report` if etcd is missing.
    pub(super) async fn if_installed(scratch: &Path, report: &Report) -> Result<Option<Self>> {
        if !is_installed() {
            report.note("etcd is not installed: skipped");
            return Ok(None);
        }
        Self::start(scratch).await.map(Some)
    }

    /// Starts the members with their data in `scratch`, and waits for a leader.
    async fn start(scratch: &Path) -> Result<Self> {
        let block = Block::take();
        let ips: Vec<Ipv4Addr> =
            (0..MEMBERS).map(|number| block.ip(FIRST_ADDRESS + number)).collect::<Result<_>>()?;
        let peer = |ip: &Ipv4Addr| format!("http://{ip}:{PEER_PORT}");
        let all: Vec<_> =
            ips.iter().enumerate().map(|(number, ip)| format!("m{number}={}", peer(ip))).collect();
        let (members, addresses, tasks) = (Vec::new(), Vec::new(), TaskGroup::new());
        let mut etcd = Self { members, addresses, _block: block, tasks };
        for (number, ip) in ips.iter().enumerate() {
            let client = format!("http://{ip}:{CLIENT_PORT}");
            let mut member = Command::new("etcd");
            member
                .args(["--name", &format!("m{number}"), "--logger", "zap", "--log-level", "error"])
                .arg("--data-dir")
                .arg(scratch.join(format!("etcd{number}")))
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer(ip)])
                .args(["--initial-advertise-peer-urls", &peer(ip)])
                .args(["--initial-cluster", &all.join(","), "--initial-cluster-state", "new"]);
            member.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            etcd.members.push(member.spawn().context("start etcd")?);
            etcd.addresses.push(SocketAddr::from((*ip, CLIENT_PORT)));
        }
        etcd.leader().await?;
        Ok(etcd)
    }

    /// The index of the member that is the leader.
    pub(super) async fn leader(&self) -> Result<usize> {
        wait_until("an etcd leader", PATIENCE, async || {
            for number in 0..self.addresses.len() {
                if let Ok(mut client) = self.client(number).await
                    && client.leads().await.unwrap_or_default()
                {
                    return Some(number);
                }
            }
            None
        })
        .await
    }

    /// Opens a new connection to a member.
    pub(super) async fn client(&self, number: usize) -> Result<EtcdClient> {
        let address = *self.addresses.get(number).context("no such member")?;
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, driver) = h2::client::handshake(stream).await?;
        self.tasks.spawn("etcd client", async move {
            if let Err(error) = driver.await {
                tracing::debug!(%error, "etcd connection ended");
            }
        });
        Ok(EtcdClient { sender, address })
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for member in &mut self.members {
            if let Err(error) = member.kill().and_then(|()| member.wait().map(drop)) {
                tracing::error!(%error, "an etcd member may still be running");
            }
        }
    }
}

/// One connection to a member.
#[derive(Debug)]
pub(super) struct EtcdClient {
    sender: SendRequest<Bytes>,
    address: SocketAddr,
}

/// The responses to a call.
#[derive(Debug)]
pub(super) struct EtcdWatch {
    body: h2::RecvStream,
    _requests: h2::SendStream<Bytes>,
}

impl EtcdWatch {
    /// The next bytes.
    pub(super) async fn chunk(&mut self) -> Result<Bytes> {
        let chunk = self.body.data().await.context("the watch has ended")??;
        self.body.flow_control().release_capacity(chunk.len())?;
        Ok(chunk)
    }
}

impl EtcdClient {
    /// Reads a value. etcd's reads are linearizable by default.
    pub(super) async fn get(&mut self, key: &str) -> Result<Vec<u8>> {
        let mut message = Vec::new();
        field(&mut message, 1, key.as_bytes())?;
        let answer = self.call("KV/Range", &message).await?;
        Ok(bytes_of(bytes_of(&answer, 2)?, 5)?.to_vec())
    }

    /// Watches the keys that begin with `prefix`. Returns when the watch is established.
    pub(super) async fn watch(&mut self, prefix: &str) -> Result<EtcdWatch> {
        let (mut range, mut message) = (Vec::new(), Vec::new());
        field(&mut range, 1, prefix.as_bytes())?;
        field(&mut range, 2, format!("{prefix}~").as_bytes())?;
        field(&mut message, 1, &range)?;
        let mut watch = self.open("Watch/Watch", &message, false).await?;
        watch.chunk().await?;
        Ok(watch)
    }

    /// Begins a call of `method` with a protobuf message.
    async fn open(&mut self, method: &str, message: &[u8], is_last: bool) -> Result<EtcdWatch> {
        let request = http::Request::post(format!("http://{}/etcdserverpb.{method}", self.address))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        // The header of a gRPC message: a flag for "not compressed", and the length.
        let mut frame = vec![0];
        frame.extend(u32::try_from(message.len())?.to_be_bytes());
        frame.extend(message);
        std::future::poll_fn(|context| self.sender.poll_ready(context)).await?;
        let (answer, mut stream) = self.sender.send_request(request, false)?;
        stream.send_data(Bytes::from(frame), is_last)?;
        Ok(EtcdWatch { body: answer.await?.into_body(), _requests: stream })
    }

    /// Calls `method` with a protobuf message and returns the response message.
    async fn call(&mut self, method: &str, message: &[u8]) -> Result<Vec<u8>> {
        let mut body = self.open(method, message, true).await?.body;
        let mut bytes = Vec::new();
        while let Some(chunk) = body.data().await {
            let chunk = chunk?;
            body.flow_control().release_capacity(chunk.len())?;
            bytes.extend(chunk);
        }
        let trailers = body.trailers().await?.context("no trailers")?;
        let status = trailers.get("grpc-status").map(http::HeaderValue::as_bytes);
        ensure!(status == Some(b"0"), "etcd refused: {trailers:?}");
        ensure!(bytes.len() >= 5, "etcd's answer is too short");
        Ok(bytes.split_off(5))
    }

    /// Whether this member is the leader.
    async fn leads(&mut self) -> Result<bool> {
        let status = self.call("Maintenance/Status", &[]).await?;
        let fields = decode(&status)?;
        let number = |fields: &[(u64, Value<'_>)], wanted: u64| {
            fields.iter().find_map(|field| match field {
                (tag, Value::Number(number)) if *tag == wanted => Some(*number),
                _ => None,
            })
        };
        let own = number(&decode(bytes_of(&status, 1)?)?, 2);
        Ok(own.is_some() && own == number(&fields, 4))
    }
}

impl Requester for EtcdClient {
    async fn request(&mut self, key: String, value: Vec<u8>) -> Result<()> {
        let mut message = Vec::new();
        field(&mut message, 1, key.as_bytes())?;
        field(&mut message, 2, &value)?;
        self.call("KV/Put", &message).await.map(drop)
    }
}

fn varint(to: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        to.push(u8::try_from(number & 0x7f).expect("seven bits") | 0x80);
        number >>= 7;
    }
    to.push(u8::try_from(number).expect("seven bits"));
}

/// Appends a length-delimited protobuf field.
fn field(to: &mut Vec<u8>, tag: u8, bytes: &[u8]) -> Result<()> {
    to.push(tag << 3 | 2);
    varint(to, u64::try_from(bytes.len())?);
    to.extend(bytes);
    Ok(())
}

/// The value of a field.
#[derive(Debug, PartialEq, Eq)]
enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// The length-delimited field `wanted` of a message.
fn bytes_of(message: &[u8], wanted: u64) -> Result<&[u8]> {
    let found = decode(message)?.into_iter().find_map(|field| match field {
        (tag, Value::Bytes(bytes)) if tag == wanted => Some(bytes),
        _ => None,
    });
    found.context("etcd's answer lacks a field")
}

/// Decodes the fields of a message.
fn decode(mut from: &[u8]) -> Result<Vec<(u64, Value<'_>)>> {
    let mut fields = Vec::new();
    while !from.is_empty() {
        let key = read_varint(&mut from)?;
        let value = match key & 7 {
            0 => Value::Number(read_varint(&mut from)?),
            2 => {
                let length = usize::try_from(read_varint(&mut from)?)?;
                let (bytes, rest) = from.split_at_checked(length).context("too short")?;
                from = rest;
                Value::Bytes(bytes)
            }
            kind => bail!("unsupported wire type {kind}"),
        };
        fields.push((key >> 3, value));
    }
    Ok(fields)
}

fn read_varint(from: &mut &[u8]) -> Result<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let (first, rest) = from.split_first().context("too short")?;
        *from = rest;
        number |= u64::from(first & 0x7f) << shift;
        if first & 0x80 == 0 {
            return Ok(number);
        }
    }
    bail!("a varint is longer than 64 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_read_back() {
        let mut message = Vec::new();
        field(&mut message, 1, &[9; 300]).expect("short enough");
        message.push(4 << 3);
        varint(&mut message, u64::MAX);
        let fields = decode(&message).expect("well-formed");
        assert_eq!(fields, [(1, Value::Bytes(&[9; 300])), (4, Value::Number(u64::MAX))]);
        assert!(decode(&message[..200]).is_err());
    }
}
