//! A locked node. It tries all of its methods at once, again and again, and accepts the unlock key meanwhile.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all, pending, select_all};
use rand::seq::IteratorRandom as _;
use swarm_alerts::Absence;
use swarm_file::vault::Key;
use swarm_gate::autolock::hub::{AskHub, HubQuestion};
use swarm_gate::frontend::Locked;
use swarm_model::id::NodeId;
use swarm_net::clock::SystemClock;
use swarm_net::frame;
use swarm_net::quic::{Fallback, unlock_call};
use swarm_net::tunnel::Host;
use swarm_runtime::blocking::Blocking;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::key_file::{KeyFile, Slot};
use super::local::{self, MISMATCH};
use super::messages::UnlockAsk;
use super::unlock_key::UnlockKey;
use crate::config::{self, ConfigError, NodeConfig};
use crate::membership::{absence, reach};

/// The pause between attempts is a tenth of the time that the node has been locked, within these limits.
const PAUSE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));
const DEADLINE: Duration = Duration::from_secs(20);
const LOOKUP: Duration = Duration::from_secs(3);
/// How many other members are asked besides the known managers. They may have been promoted since.
const OTHERS: usize = 3;

type Attempt<'a> = BoxFuture<'a, Result<Key, String>>;

/// A node that lacks the key of its files.
#[derive(Debug)]
pub struct Lock {
    dir: PathBuf,
    node: NodeId,
    file: KeyFile,
    /// The last failure of each method.
    failures: Mutex<BTreeMap<String, String>>,
    opened: CancellationToken,
    /// Cancelled when the owner has the node erased.
    pub leave: CancellationToken,
}

impl Lock {
    /// `None` if the node in `dir` is not encrypted, or if the kernel still has its key.
    pub(crate) fn of(dir: &Path, config: &NodeConfig) -> Result<Option<Self>, ConfigError> {
        if !local::is_locked(dir) {
            return Ok(None);
        }
        let file = KeyFile::load(dir)?.filter(|it| local::by_keyring(dir, it).is_none());
        Ok(file.map(|file| Self {
            dir: dir.to_owned(),
            node: config.node_id,
            file,
            failures: Mutex::default(),
            opened: CancellationToken::new(),
            leave: CancellationToken::new(),
        }))
    }

    fn open(&self, method: &str, key: Key) -> Result<(), String> {
        // A late second caller must not replace the keys of the running node.
        let _turn = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.opened.is_cancelled() {
            local::admit(&self.dir, &self.file, Some(key))?;
            tracing::info!(method, "the node is unlocked");
            self.opened.cancel();
        }
        Ok(())
    }

    /// Ends when the node is unlocked.
    pub(crate) async fn opened(&self, ask_hub: AskHub) {
        let managers = || self.file.managers.to_vec();
        let (notice, authority) = ((self.node, Absence::Locked), self.file.authority.as_slice());
        let announcing = absence::announce(&self.dir, notice, authority, &managers);
        let mut all = vec![self.opened.cancelled().boxed(), announcing.boxed()];
        if let Some(slot) = &self.file.by_tpm {
            all.push(
                self.insist(Some("tpm".to_owned()), Box::new(|| by_tpm(slot.clone()).boxed())),
            );
        }
        if let Some(slot) = &self.file.by_hub {
            all.push(self.insist(
                Some("hub".to_owned()),
                Box::new(move || self.by_hub(slot, ask_hub).boxed()),
            ));
        }
        if let Some(slot) = &self.file.by_peers {
            let peers = config::load_peers(&self.dir).unwrap_or_default();
            let (managers, others): (Vec<_>, Vec<_>) = peers
                .into_iter()
                .filter(|it| it.0 != self.node)
                .partition(|it| self.file.managers.contains(&it.0));
            for peer in managers {
                let name = Some(format!("manager {}", peer.1));
                all.push(self.insist(name, Box::new(move || self.by_peer(slot, peer).boxed())));
            }
            for _ in 0..others.len().min(OTHERS) {
                let others = others.clone();
                let any = move || match others.iter().choose(&mut rand::rng()) {
                    Some(peer) => self.by_peer(slot, *peer).boxed(),
                    None => pending().boxed(),
                };
                all.push(self.insist(None, Box::new(any)));
            }
        }
        select_all(all).await;
    }

    /// Repeats `attempt` until it succeeds. Users see the failures of a method that has a name.
    fn insist<'a>(
        &'a self,
        name: Option<String>,
        attempt: Box<dyn Fn() -> Attempt<'a> + Send + Sync + 'a>,
    ) -> BoxFuture<'a, ()> {
        if let Some(name) = &name {
            let mut all = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
            all.insert(name.clone(), "waiting for its answer".to_owned());
        }
        Box::pin(async move {
            let (began, method) = (Instant::now(), name.as_deref().unwrap_or("peers"));
            while let Err(error) = attempt().await.and_then(|key| self.open(method, key)) {
                if name.is_some() {
                    let mut all = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
                    if all.insert(method.to_owned(), error.clone()).as_ref() != Some(&error) {
                        tracing::warn!(method, error, "cannot unlock the node yet");
                    }
                }
                sleep((began.elapsed() / 10).clamp(PAUSE.0, PAUSE.1)).await;
            }
        })
    }

    async fn by_hub(&self, slot: &Slot, ask_hub: AskHub) -> Result<Key, String> {
        let half = ask_hub(HubQuestion {
            membership: self.file.membership.clone(),
            node: self.node,
            seed: slot.ticket.clone(),
            internet: reach::internet(&self.file.proxy),
        });
        slot.open(&half.await?).ok_or_else(|| MISMATCH.to_owned())
    }

    async fn by_peer(
        &self,
        slot: &Slot,
        (peer, addr): (NodeId, SocketAddr),
    ) -> Result<Key, String> {
        let (internet, contacts) = (reach::internet(&self.file.proxy), &self.file.contacts);
        let (mut hosts, mut lookups) = (Vec::new(), Vec::new());
        for contact in contacts.joined.get(&peer).into_iter().chain(contacts.told.get(&peer)) {
            let host = contact.host.clone().unwrap_or_else(|| Host::from(addr));
            hosts.extend(contact.tcp_port.map(|port| Host { port, ..host }));
            lookups.extend(contact.host.as_ref().map(|it| timeout(LOOKUP, internet.resolve(it))));
        }
        let found = join_all(lookups).await;
        let mut addrs: Vec<_> =
            found.into_iter().flatten().flatten().flatten().take(3).chain([addr]).collect();
        addrs.dedup();
        let ask =
            UnlockAsk { node: self.node, key: self.file.unlock_key, ticket: slot.ticket.clone() };
        let (fallback, body) =
            (Fallback { internet: internet.clone(), hosts }, frame::encode(&ask));
        let (authority, clock) = (self.file.authority.as_slice(), Arc::new(SystemClock));
        let answer = unlock_call(&addrs, &fallback, authority, body, DEADLINE, clock).await;
        let answer = answer.map_err(|error| match error {
            swarm_net::Error::Refused(refusal) => refusal.message,
            swarm_net::Error::Unreachable { .. } | swarm_net::Error::NoAnswer { .. } => {
                "no answer, so it may be off or locked".to_owned()
            }
            swarm_net::Error::WrongCluster { .. } => {
                "its certificate is of an unknown CA".to_owned()
            }
            other => other.to_string(),
        })?;
        let half = frame::decode::<[u8; 32]>(&answer).ok();
        half.and_then(|it| slot.open(&it)).ok_or_else(|| MISMATCH.to_owned())
    }
}

async fn by_tpm(slot: Slot) -> Result<Key, String> {
    Blocking::Threads.run(move || local::by_tpm(&slot)).await
}

impl Locked for Lock {
    fn message(&self) -> String {
        let failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let start = "this node is locked: run `swarm unlock`".to_owned();
        failures.iter().fold(start, |text, (method, why)| format!("{text}; {method}: {why}"))
    }

    fn unlock(&self, text: &str) -> Result<(), String> {
        let (given, id) = (text.parse::<UnlockKey>()?, self.file.unlock_key);
        match self.file.by_key.open(&given.of_node(self.node)) {
            Some(key) => self.open("key", key),
            None if given.id() == id => {
                Err("the key is right, but autolock.json is damaged or of another node".to_owned())
            }
            None => {
                tracing::warn!("a wrong unlock key was entered");
                Err(format!(
                    "invalid key: this node needs the one that `swarm unlock-key --id {}` shows on a manager",
                    id.short()
                ))
            }
        }
    }

    fn leave(&self) {
        self.leave.cancel();
    }
}
