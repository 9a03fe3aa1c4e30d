//! Blocks traffic between the addresses of a cluster with nft. The traffic flows again when the [`Partition`]
//! value is dropped.
//!
//! The rules are in a separate table and only match packets between the given loopback addresses.

use std::io::Write as _;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context as _, Result, bail};

static NUMBER: AtomicU32 = AtomicU32::new(0);

/// Drops packets between two groups of addresses as long as the value exists.
#[derive(Debug)]
pub struct Partition {
    table: String,
}

impl Partition {
    /// Blocks all traffic between `side` and `other`, in both directions.
    ///
    /// # Errors
    /// When nft fails.
    pub fn between(side: &[SocketAddr], other: &[SocketAddr]) -> Result<Self> {
        let pairs = side.iter().flat_map(|a| other.iter().map(move |b| (*a, *b)));
        Self::of(pairs.flat_map(|(a, b)| [(a, b), (b, a)]))
    }

    /// Drops packets from the first to the second address of each pair.
    ///
    /// # Errors
    /// When nft fails.
    pub fn of(links: impl IntoIterator<Item = (SocketAddr, SocketAddr)>) -> Result<Self> {
        Self::matching(links, "")
    }

    /// The same as [`Self::of`], but only for packets that match `filter`, in the syntax of nft. An empty filter
    /// matches all packets.
    ///
    /// # Errors
    /// When nft fails.
    pub fn matching(
        links: impl IntoIterator<Item = (SocketAddr, SocketAddr)>,
        filter: &str,
    ) -> Result<Self> {
        Self::with(links, &format!("{filter} counter drop"))
    }

    /// Overwrites four bytes in `percent` percent of the packets, in the part that QUIC protects.
    ///
    /// # Errors
    /// When nft fails.
    pub fn corrupting(
        links: impl IntoIterator<Item = (SocketAddr, SocketAddr)>,
        percent: u32,
    ) -> Result<Self> {
        // The offset is counted in bits from the start of the UDP header. The change affects bytes 32 to 35 of the
        // UDP payload.
        let change = "udp length > 60 @th,320,32 set 0x5a5a5a5a counter";
        Self::with(links, &format!("numgen random mod 100 < {percent} {change}"))
    }

    /// Drops all packets that match `filter`, whatever their addresses are.
    pub(super) fn everywhere(filter: &str) -> Result<Self> {
        Self::of_rules(&format!("{filter} counter drop\n"))
    }

    fn with(links: impl IntoIterator<Item = (SocketAddr, SocketAddr)>, rule: &str) -> Result<Self> {
        let rule = |(from, to): (SocketAddr, SocketAddr)| {
            format!("ip saddr {} ip daddr {} {rule}\n", from.ip(), to.ip())
        };
        Self::of_rules(&links.into_iter().map(rule).collect::<String>())
    }

    fn of_rules(rules: &str) -> Result<Self> {
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let table = format!("swarm_chaos_{}_{number}", std::process::id());
        // The rules apply at the receiver, because a drop at the sender would make the sending program's system
        // call fail.
        let chain = "chain cut { type filter hook input priority 0; policy accept;";
        nft(&format!("table ip {table} {{ {chain}\n{rules}}}\n}}\n"))?;
        Ok(Self { table })
    }

    /// Number of packets that were dropped or changed so far. Zero means that the fault had no effect.
    ///
    /// # Errors
    /// When nft fails.
    pub fn hit(&self) -> Result<u64> {
        let rules = nft(&format!("list table ip {}", self.table))?;
        let packets = rules.split("packets ").skip(1);
        Ok(packets.filter_map(|rest| rest.split(' ').next()?.parse::<u64>().ok()).sum())
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        if let Err(error) = nft(&format!("delete table ip {}", self.table)) {
            tracing::error!(%error, "could not remove the partition");
        }
    }
}

/// All links between the nodes, in both directions.
pub fn all_links(nodes: &[SocketAddr]) -> Vec<(SocketAddr, SocketAddr)> {
    let pairs = nodes.iter().flat_map(|a| nodes.iter().map(move |b| (*a, *b)));
    pairs.filter(|(a, b)| a != b).collect()
}

fn nft(rules: &str) -> Result<String> {
    let mut child = Command::new("nft")
        .args(["-f", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("run nft")?;
    child.stdin.take().context("nft's input")?.write_all(rules.as_bytes())?;
    let output = child.wait_with_output()?;
    if !output.status.success() {
        bail!("nft: {}", String::from_utf8_lossy(&output.stderr).trim_end());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
