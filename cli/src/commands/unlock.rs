//! `swarm unlock` and `swarm unlock-key`.

use std::io::Read as _;
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use swarm_gate::autolock::request::AutolockRequest;
use swarm_native::UnlockBody;

use super::{autolock, text_file};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::terminal::RawTerminal;
use crate::output::{line, raw_error};

/// The node answers when it has started.
const START: Duration = Duration::from_secs(60);

/// Unlock this machine's node with the unlock key
///
/// Asks for the key, or reads it from stdin. The node stays unlocked until the machine restarts.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm unlock\n  swarm unlock < unlock.key")]
pub(crate) struct Unlock {}

/// Whether the daemon runs, and waits for its key.
pub(crate) async fn is_locked(client: &Client) -> Result<bool, Failure> {
    Ok(client.get::<Value>("/v1/ping", &[]).await? == "locked")
}

impl Unlock {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if !is_locked(client).await? {
            return Err(Failure::new(Exit::Conflict, "this node is not locked"));
        }
        let body = UnlockBody { unlock_key: read_key()? };
        client.post_within::<_, Value>("/v1/unlock", &[], &body, START).await?;
        line("Node unlocked.")
    }
}

/// Reads the key. A terminal does not show it.
fn read_key() -> Result<String, Failure> {
    let failed = |error| Failure::failed(format!("cannot read the key: {error}"));
    let Some(_terminal) = RawTerminal::take().map_err(failed)? else {
        // The file may be the whole output of a command.
        let text = text_file::read("-".as_ref())?;
        let key = text.split_whitespace().find(|it| it.starts_with("SWMKEY-"));
        return Ok(key.unwrap_or_default().to_owned());
    };
    raw_error(b"Unlock key: ");
    let mut key = String::new();
    for byte in std::io::stdin().lock().bytes() {
        match byte.map_err(failed)? {
            b'\r' | b'\n' | b'\x04' => break,
            b'\x03' => {
                raw_error(b"\r\n");
                return Err(Failure::new(Exit::Interrupted, "the node stays locked"));
            }
            b'\x08' | b'\x7f' => drop(key.pop()),
            b'\x15' => key.clear(),
            byte => key.push(byte.into()),
        }
    }
    raw_error(b"\r\n");
    Ok(key)
}

/// Show or replace the key that unlocks the nodes
///
/// After --rotate, each node encrypts its files with a new key of its own. A node that is down keeps
/// the former unlock key until it returns. Copies of damaged replicas, store/*.damaged, are deleted.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  swarm unlock-key -q > unlock.key\n  swarm unlock-key --rotate"
)]
pub(crate) struct UnlockKey {
    /// Replace the key, and wait for the nodes
    #[arg(long)]
    rotate: bool,
    /// Rotate even if no manager has a working TPM any more
    #[arg(long, requires = "rotate")]
    attended: bool,
    /// Show the former key with this id, for a node that has missed a rotation
    #[arg(long, conflicts_with = "rotate")]
    id: Option<String>,
    /// Only show the key
    #[arg(short, long)]
    quiet: bool,
}

impl UnlockKey {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let Self { rotate, attended, id, quiet } = self;
        if rotate {
            let request = AutolockRequest { rotate, attended, ..AutolockRequest::default() };
            return autolock::change(client, request, quiet).await;
        }
        let query = Vec::from_iter(id.as_deref().map(|it| ("id", it)));
        let UnlockBody { unlock_key } = client.get("/v1/unlock-key", &query).await?;
        let missing = match id {
            _ if !unlock_key.is_empty() => return autolock::show_key(&unlock_key, quiet),
            Some(id) => format!("the cluster has no unlock key {id}: see `swarm autolock`"),
            None => "autolock is off, so there is no unlock key: see `swarm update --autolock`"
                .to_owned(),
        };
        Err(Failure::new(Exit::NotFound, missing))
    }
}
