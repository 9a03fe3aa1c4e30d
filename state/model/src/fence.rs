//! The nodes that may get new tasks of a namespace. Tasks that already run on other nodes stay there.

use crate::namespace::Namespace;
use crate::node::Node;
use crate::service::Service;
use crate::tenant::{Allowance, NamespaceRecord, Namespaces};

/// What a namespace requires of a node.
#[derive(Debug, Clone, Copy)]
pub struct Fence<'a> {
    record: Option<&'a NamespaceRecord>,
    needs_user_namespace: bool,
}

/// Why a node gets no task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Barrier {
    /// The node matches none of the namespace's [`Allowance::Node`].
    #[error("not among the nodes that the namespace is allowed")]
    NotAllowed,
    /// The node cannot give the task user ids of its own.
    #[error(
        "no user namespaces, which need root, Linux 5.19 and idmapped mounts (or --allow host-users)"
    )]
    HostUsers,
}

impl Namespaces {
    /// The fence around all containers of a namespace.
    pub fn fence(&self, namespace: &Namespace) -> Fence<'_> {
        let record = self.get(namespace);
        let needs = |it: &NamespaceRecord| {
            it.is_sandboxed() && !it.spec.allow.contains(&Allowance::HostUsers)
        };
        Fence { record, needs_user_namespace: record.is_some_and(needs) }
    }

    /// The fence around the tasks of a service.
    pub fn fence_of(&self, service: &Service) -> Fence<'_> {
        let mut fence = self.fence(&service.spec.namespace);
        let container = service.template.runtime.container();
        fence.needs_user_namespace =
            container.is_some_and(|it| it.own_users || fence.needs_user_namespace);
        fence
    }
}

impl Fence<'_> {
    /// Whether every node passes.
    pub fn is_open(self) -> bool {
        self.record.is_none() && !self.needs_user_namespace
    }

    /// Checks one node.
    ///
    /// # Errors
    /// Why the node is outside.
    pub fn check(self, node: &Node) -> Result<(), Barrier> {
        let allowances = self.record.into_iter().flat_map(|it| &it.spec.allow);
        let matches = allowances.filter_map(|it| {
            if let Allowance::Node(rule) = it { Some(rule.allows(node)) } else { None }
        });
        if matches.max() == Some(false) {
            return Err(Barrier::NotAllowed);
        }
        if self.needs_user_namespace && !node.description.has_user_namespaces() {
            return Err(Barrier::HostUsers);
        }
        Ok(())
    }
}
