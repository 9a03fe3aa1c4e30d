//! The API as its listeners hold it. Handlers get only a [`Native`], which stays with its caller.

use std::sync::Arc;

use swarm_access::Caller;
use swarm_gate::backend::Backend;
use swarm_gate::{Gate, Issuer};
use swarm_net::task::TaskGroup;

use crate::cluster::migration;
use crate::serving::shutdown::Shutdown;
use crate::state::Api;
use crate::translator::{Native, Translator};

/// The API of a node with the rights of the daemon's user, from which those of clients are made. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Daemon {
    native: Native,
    issuer: Issuer,
}

impl std::ops::Deref for Daemon {
    type Target = Native;

    fn deref(&self) -> &Native {
        &self.native
    }
}

impl Daemon {
    /// The API of `node`.
    pub fn new(node: Arc<dyn Backend>, closing: &Shutdown, tasks: TaskGroup) -> Self {
        let issuer = Issuer::new(node.clone());
        let api = Api::new(
            node,
            issuer.daemon(),
            migration::migrator(issuer.clone()),
            tasks,
            closing.begun().clone(),
        );
        Self { native: Native::new(api), issuer }
    }

    /// Takes in the [`Translator::reviewer`] of another API.
    pub fn attach(&mut self, translator: &dyn Translator) {
        if let Some(reviewer) = translator.reviewer(&self.native) {
            let api = Api { reviewer: Some(reviewer), ..self.api().clone() };
            self.native = self.native.with(api);
        }
    }

    /// The API for a client that a listener has identified.
    pub fn for_caller(&self, caller: Caller) -> Native {
        self.through(self.gate().clone(), caller)
    }

    /// The API for the result of [`Gate::enter`].
    pub(crate) fn through(&self, gate: Gate, caller: Caller) -> Native {
        self.with(self.api().with(self.issuer.pass(gate, caller)))
    }
}
