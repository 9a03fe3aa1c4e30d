//! Lets each node have its own container or bridge network of one name, as each engine of Docker does.
//!
//! Names are unique in the cluster. If another node has taken a name, the cluster knows this node's object under
//! the [scoped](swarm_model::standalone::scoped) name, and clients see the plain one.

use std::sync::Arc;

use swarm_model::id::NodeId;
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::standalone::scoped;
use swarm_model::view::View;

use crate::error::Error;
use crate::networks::settings::{Declared, LABEL};
use crate::node::Node;

/// The names of the cluster, as this node sees them.
pub(crate) struct Scope {
    view: Arc<View>,
    here: NodeId,
}

impl Scope {
    pub(crate) async fn of(node: &Node) -> Self {
        Self { view: node.reading().await.view().clone(), here: node.id() }
    }

    /// Whether an object with this `owner` belongs to another member.
    pub(crate) fn is_foreign(&self, owner: Option<NodeId>) -> bool {
        owner.is_some_and(|owner| owner != self.here && self.view.nodes.contains_key(&owner))
    }

    /// The node that owns the object; the outer `None` if no object has that name.
    fn owner(&self, kind: Kind, name: &Name) -> Option<Option<NodeId>> {
        if kind == Kind::Service {
            return Some(self.view.service_named(name)?.template.standalone().map(|it| it.node));
        }
        let label = self.view.object_named(kind, name)?.spec.labels().get(LABEL);
        Some(Declared::read(label.map(String::as_str)).node)
    }

    /// The cluster's name for this node's object `name`, if that object has a scoped name.
    pub(crate) fn existing(&self, kind: Kind, name: &Name) -> Option<Name> {
        scoped(name, self.here).filter(|own| self.owner(kind, own).is_some())
    }

    /// The cluster's name for a new object of this node.
    pub(crate) fn new_name(&self, kind: Kind, name: &Name) -> Name {
        let is_taken = self.is_foreign(self.owner(kind, name).flatten());
        let own =
            self.existing(kind, name).or_else(|| scoped(name, self.here).filter(|_| is_taken));
        own.unwrap_or_else(|| name.clone())
    }
}

/// Calls `store` with the cluster's name for the new object `name`, and once more if another node has taken that
/// name meanwhile.
///
/// # Errors
/// The error of `store`.
pub(crate) async fn with_name<T, F: Future<Output = Result<T, Error>>>(
    node: &Node,
    kind: Kind,
    name: &Name,
    store: impl Fn(Name) -> F,
) -> Result<T, Error> {
    let first = Scope::of(node).await.new_name(kind, name);
    match store(first.clone()).await {
        Err(error) if error.code == "name_taken" => {
            let second = Scope::of(node).await.new_name(kind, name);
            if second == first { Err(error) } else { store(second).await }
        }
        done => done,
    }
}
