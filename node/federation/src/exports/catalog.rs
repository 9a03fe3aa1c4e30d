//! What this site exports and imports, from its own records. Each node can read it without a leader.

use std::sync::Arc;

use swarm_gate::networks::is_internal;
use swarm_model::id::{NodeId, TaskId};
use swarm_model::namespace::Namespace;
use swarm_model::view::View;

use super::memory::{Catalog, Entry};
use super::messages::Call;
use crate::federation::Federation;
use crate::link::Membership;
use crate::lock::lock;
use crate::site::{Home, records};
use crate::tenants;

impl Catalog {
    pub(super) fn of(fed: &Federation) -> Arc<Self> {
        let (view, mut cached) = (fed.host().view(), lock(&fed.memory().exports.catalog));
        if cached.revision != view.revision {
            *cached = Arc::new(Self::read(&view));
        }
        cached.clone()
    }

    fn read(view: &View) -> Self {
        let (state, mut entries) = (records::load(view), Vec::<Entry>::new());
        for key @ (fleet, service) in state.target.exports.union(&state.target.imports) {
            let Ok((_, namespace)) = tenants::place(view, &fleet.namespace) else { continue };
            // The release must name the service too, since only releases can be signed.
            let is_exported = state.target.exports.contains(key)
                && records::exports(view, &state, fleet).contains(service);
            let home =
                records::home(view, fleet).filter(|it| is_exported && it.namespace == namespace);
            let at = entries.partition_point(|it| it.service.len() >= service.len());
            entries.insert(
                at,
                Entry { fleet: fleet.clone(), service: service.clone(), namespace, home },
            );
        }
        let site = Membership::of(view).map(|it| it.name.to_string()).unwrap_or_default();
        Self { revision: view.revision, site, entries }
    }

    /// Waits until the catalog meets a condition.
    pub(super) async fn until(fed: &Federation, holds: &(dyn Fn(&Self) -> bool + Sync)) {
        let mut views = fed.host().views();
        while !holds(&Self::of(fed)) {
            if views.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// What `SERVICE` or `SERVICE.SITE`, in lower case, means in a namespace of this site.
    pub(super) fn call(&self, namespace: &Namespace, name: &str, port: u16) -> Option<Call> {
        self.entries.iter().filter(|it| it.namespace == *namespace).find_map(|entry| {
            let site = match name.strip_prefix(&entry.service.to_ascii_lowercase())? {
                "" => None,
                rest => Some(rest.strip_prefix('.').filter(|it| !it.contains('.'))?.parse().ok()?),
            };
            let (namespace, service) = (entry.fleet.namespace.clone(), entry.service.clone());
            Some(Call { namespace, service, fleet: None, site, port })
        })
    }

    fn matching(&self, call: &Call) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(move |it| {
            (&it.fleet.namespace, &it.service) == (&call.namespace, &call.service)
                && call.fleet.as_ref().is_none_or(|fleet| *fleet == it.fleet.name)
        })
    }

    /// The stacks and sets of this site that export the called service.
    pub(super) fn homes(&self, call: &Call) -> impl Iterator<Item = &Home> {
        self.matching(call).filter_map(|it| it.home.as_ref())
    }

    /// Whether `node` may make the call for `task`.
    pub(super) fn permits(&self, view: &View, task: TaskId, node: NodeId, call: &Call) -> bool {
        home_of(view, task, node)
            .is_some_and(|own| self.matching(call).any(|it| it.namespace == own))
    }
}

/// The namespace of a task that is on `node`. A task that has only internal networks calls no exported service.
pub(super) fn home_of(view: &View, task: TaskId, node: NodeId) -> Option<Namespace> {
    let task = view.tasks.get(&task).filter(|it| it.node == Some(node) && it.holds_node())?;
    let service =
        view.services.get(&task.service).filter(|_| !is_internal(view, &task.template))?;
    Some(service.spec.namespace.clone())
}
