//! Autolock: how the nodes get the keys of their encrypted files, and what each node reports about that.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::config::Data;
use crate::id::{NodeId, SealingKeyId};

/// Number of platform configuration registers (PCRs) of a TPM.
const PCRS: u32 = 24;

/// The ways to unlock a node besides the unlock key, which always works.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UnlockMethods {
    /// The node's TPM, with a bit for each PCR that must keep its value.
    pub tpm: Option<u32>,
    /// Any unlocked manager.
    pub peers: bool,
    /// The hub of this site.
    pub hub: bool,
}

impl FromStr for UnlockMethods {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut methods = Self::default();
        for word in text.split(',').map(str::trim) {
            let tpm = methods.tpm.unwrap_or(0);
            match (word, word.strip_prefix("tpm:")) {
                ("key", _) => {}
                ("peers", _) => methods.peers = true,
                ("hub", _) => methods.hub = true,
                ("tpm", _) => methods.tpm = Some(tpm),
                (_, Some(list)) => {
                    let number = |it: &str| it.parse::<u32>().ok().filter(|it| *it < PCRS);
                    let all = list.split('+').try_fold(tpm, |all, it| Some(all | 1 << number(it)?));
                    methods.tpm = Some(all.ok_or("PCRs are numbers from 0 to 23, as in tpm:0+7")?);
                }
                (_, None) => {
                    return Err(format!(
                        "{word:?} is no way to unlock: list key, tpm, tpm:PCR+PCR, peers or hub, or write only off"
                    ));
                }
            }
        }
        Ok(methods)
    }
}

impl fmt::Display for UnlockMethods {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("key")?;
        if let Some(mask) = self.tpm {
            f.write_str(",tpm")?;
            for (at, pcr) in (0..PCRS).filter(|it| mask >> it & 1 == 1).enumerate() {
                write!(f, "{}{pcr}", if at == 0 { ':' } else { '+' })?;
            }
        }
        f.write_str(if self.peers { ",peers" } else { "" })?;
        f.write_str(if self.hub { ",hub" } else { "" })
    }
}

/// The state of autolock. It stays when autolock is turned off, for the nodes that are still encrypted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Autolock {
    /// Counts the changes of the methods and of the key.
    pub number: u64,
    /// `None` while autolock is off.
    pub methods: Option<UnlockMethods>,
    /// The managers that had a usable TPM at the last change. They start the cluster after a power cut.
    pub starters: BTreeSet<NodeId>,
    /// The unlock keys, each encrypted like a secret. The last one is current; absent nodes may need the others.
    pub keys: Vec<(SealingKeyId, Data)>,
    /// The last report of each node.
    pub nodes: BTreeMap<NodeId, NodeLock>,
}

impl Autolock {
    /// The id of the unlock key, while autolock is on.
    pub fn key(&self) -> Option<SealingKeyId> {
        self.methods.and(self.keys.last()).map(|it| it.0)
    }

    /// Whether `node` has completed the last change.
    pub fn is_done(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|it| it.done == Some(self.number))
    }

    /// The position in `keys` of the key that `node` has reported. The node needs no earlier key.
    pub fn oldest_key_of(&self, node: NodeId) -> usize {
        if self.methods.is_none() && self.is_done(node) {
            return self.keys.len();
        }
        let key = self.nodes.get(&node).and_then(|it| it.key);
        self.keys.iter().position(|it| Some(it.0) == key).unwrap_or(0)
    }
}

/// What a node reports about its files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLock {
    /// The number of the change that the node has completed.
    pub done: Option<u64>,
    /// The unlock key that opens the node; `None` if its files are plain.
    pub key: Option<SealingKeyId>,
    /// The methods that the node has set up.
    pub methods: UnlockMethods,
    /// What has failed; empty if nothing has.
    pub problem: String,
}

/// A change of [`Autolock`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AutolockEdit {
    /// A user turns autolock on or off, or replaces the methods or the key.
    Set {
        /// The number that the state must have.
        expected: u64,
        /// See [`Autolock::methods`].
        methods: Option<UnlockMethods>,
        /// See [`Autolock::starters`].
        starters: BTreeSet<NodeId>,
        /// A new unlock key.
        key: Option<(SealingKeyId, Data)>,
    },
    /// A node reports its state.
    Report(NodeId, NodeLock),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_are_read_in_any_order_and_shown_in_one() {
        let shown = |text: &str| text.parse::<UnlockMethods>().ok().map(|it| it.to_string());
        assert_eq!(shown("hub, tpm:7+0,peers,tpm").as_deref(), Some("key,tpm:0+7,peers,hub"));
        assert_eq!(shown("key").as_deref(), Some("key"));
        for wrong in ["", "tpm:", "tpm:24", "tpm:0,7", "off,tpm", "peer"] {
            assert_eq!(shown(wrong), None, "{wrong}");
        }
    }
}
