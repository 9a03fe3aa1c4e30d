//! The making of passes. Only the listeners of an API hold an issuer, so no handler can act as another caller.

use std::sync::Arc;

use swarm_access::{Caller, Selection};

use crate::backend::Backend;
use crate::entrance::Gate;
use crate::pass::Pass;

/// Makes a pass for any caller. Neither a [`Pass`] nor a [`Gate`] leads to it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Issuer(Gate);

impl Issuer {
    /// The issuer of a node.
    pub fn new(backend: Arc<dyn Backend>) -> Self {
        Self(Gate { backend, windows: Arc::default(), session: None })
    }

    /// The gate of the node.
    pub fn gate(&self) -> &Gate {
        &self.0
    }

    /// The pass of `caller`, who has come through `gate`. It shows nothing if the credential is not valid.
    pub fn pass(&self, gate: Gate, caller: Caller) -> Pass {
        Pass::new(gate, caller, None)
    }

    /// The pass for the daemon's own work.
    pub fn daemon(&self) -> Pass {
        let caller = Gate::local(rustix::process::geteuid().as_raw());
        Pass::new(self.0.clone(), caller, Some(Selection::All))
    }
}
