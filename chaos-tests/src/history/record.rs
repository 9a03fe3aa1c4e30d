//! A record of a history. A history lists the requests of clients and the responses to these requests.

use serde::{Deserialize, Serialize};

/// The kind of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The request.
    Invoke,
    /// The answer.
    Ok,
    /// The operation certainly had no effect and never will.
    Fail,
    /// The outcome is unknown: the operation may take effect now, later or never. This includes timeouts, which
    /// are never [`Kind::Fail`].
    Unknown,
}

/// The kind of operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum F {
    /// Reads the value of a key.
    Read,
    /// Sets the value of a key. The same value is never written to a key twice.
    Write,
}

/// A record of a history. A process has at most one operation in progress. Each operation begins with
/// [`Kind::Invoke`] and either ends with one of the other kinds or never ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Microseconds since the start of the run, from the same clock for all processes.
    #[serde(rename = "t")]
    pub t_us: u64,
    /// The client process.
    pub process: u32,
    /// The kind of record.
    #[serde(rename = "type")]
    pub kind: Kind,
    /// The kind of operation.
    pub f: F,
    /// The key of the register, which is the variable that the operation reads or writes.
    pub key: String,
    /// The value that was written or read; `None` if the register does not exist.
    #[serde(rename = "val")]
    pub value: Option<u64>,
    /// The revision of the write, or of the state that was read. Only responses have a revision.
    #[serde(rename = "rev")]
    pub revision: Option<u64>,
    /// The number of the node that received the request.
    pub node: Option<u32>,
    /// The Raft term in the response, if any.
    pub term: Option<u64>,
}

impl Record {
    /// The request of a read.
    pub fn read(t_us: u64, process: u32, key: &str) -> Self {
        let (kind, f, key) = (Kind::Invoke, F::Read, key.to_owned());
        Self { t_us, process, kind, f, key, value: None, revision: None, node: None, term: None }
    }

    /// The request of a write.
    pub fn write(t_us: u64, process: u32, key: &str, value: Option<u64>) -> Self {
        Self { f: F::Write, value, ..Self::read(t_us, process, key) }
    }

    /// The record that ends this operation.
    pub fn ended(&self, t_us: u64, kind: Kind) -> Self {
        Self { t_us, kind, ..self.clone() }
    }

    /// The record of an answer to this operation, with a value and a revision.
    pub fn answered(&self, t_us: u64, value: Option<u64>, revision: u64) -> Self {
        Self { value, revision: Some(revision), ..self.ended(t_us, Kind::Ok) }
    }
}
