//! A history as a list of operations, each with its request and its outcome.

use std::collections::BTreeMap;

use super::{F, Kind, Record};

/// The outcome of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The operation was answered.
    Ok {
        /// The time of the answer, in microseconds since the start of the run.
        at: u64,
        /// The revision in the answer.
        revision: Option<u64>,
    },
    /// The operation had no effect.
    Failed,
    /// The operation may take effect at any time after the request, or never.
    Unknown,
}

/// An operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// The client process.
    pub process: u32,
    /// The kind of operation.
    pub f: F,
    /// The name of the register: the stored value that the operation reads or writes.
    pub key: String,
    /// The value that was written or read; `None` if the register does not exist.
    pub value: Option<u64>,
    /// The time of the request, in microseconds since the start of the run.
    pub invoked: u64,
    /// The outcome.
    pub outcome: Outcome,
}

/// All operations of a run, sorted by the time of their requests.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// The operations.
    pub operations: Vec<Operation>,
}

impl Operation {
    /// The time of the response, or `u64::MAX` if the operation failed or has an unknown outcome.
    pub fn ended(&self) -> u64 {
        match self.outcome {
            Outcome::Ok { at, .. } => at,
            Outcome::Failed | Outcome::Unknown => u64::MAX,
        }
    }

    /// The revision in the answer.
    pub fn revision(&self) -> Option<u64> {
        match self.outcome {
            Outcome::Ok { revision, .. } => revision,
            Outcome::Failed | Outcome::Unknown => None,
        }
    }
}

impl std::fmt::Display for Operation {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let verb = match self.f {
            F::Read => "read",
            F::Write => "write",
        };
        write!(to, "{verb} of {} by p{}: ", self.key, self.process)?;
        match self.value {
            Some(value) => write!(to, "{value}, {}..", self.invoked)?,
            None => write!(to, "nothing, {}..", self.invoked)?,
        }
        match self.outcome {
            Outcome::Ok { at, revision: Some(revision) } => write!(to, "{at} us at r{revision}"),
            Outcome::Ok { at, revision: None } => write!(to, "{at} us"),
            Outcome::Failed => to.write_str(" failed"),
            Outcome::Unknown => to.write_str(" unknown"),
        }
    }
}

impl History {
    /// Pairs requests with their outcomes.
    ///
    /// # Errors
    /// The reason why the records are not a valid history.
    pub fn new(records: &[Record]) -> Result<Self, String> {
        let mut order: Vec<&Record> = records.iter().collect();
        // Within the same microsecond, requests are sorted before answers. Such operations therefore count as
        // concurrent, which is the conservative assumption.
        order.sort_by_key(|record| (record.t_us, record.kind != Kind::Invoke));
        let mut operations: Vec<Operation> = Vec::new();
        let mut under_way: BTreeMap<u32, usize> = BTreeMap::new();
        for record in order {
            let Record { t_us, process, kind, f, ref key, value, revision, .. } = *record;
            if kind == Kind::Invoke {
                if under_way.insert(process, operations.len()).is_some() {
                    return Err(format!("p{process} began two operations at once: {record:?}"));
                }
                let (key, invoked) = (key.clone(), t_us);
                let outcome = Outcome::Unknown;
                operations.push(Operation { process, f, key, value, invoked, outcome });
                continue;
            }
            let begun = under_way.remove(&process).map(|at| &mut operations[at]);
            let Some(operation) = begun.filter(|begun| begun.f == f && begun.key == *key) else {
                return Err(format!(
                    "p{process} ended an operation that it never began: {record:?}"
                ));
            };
            operation.outcome = match kind {
                Kind::Ok => Outcome::Ok { at: t_us, revision },
                Kind::Fail => Outcome::Failed,
                Kind::Unknown | Kind::Invoke => Outcome::Unknown,
            };
            if kind == Kind::Ok && f == F::Read {
                operation.value = value;
            }
        }
        Ok(Self { operations })
    }

    /// The operations of each register.
    pub fn by_key(&self) -> BTreeMap<&str, Vec<&Operation>> {
        let mut keys: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
        for operation in &self.operations {
            keys.entry(&operation.key).or_default().push(operation);
        }
        keys
    }
}
