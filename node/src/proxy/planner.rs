//! Keeps the plan of a node without root up to date. Pure.
//!
//! A task of another node affects only the routes of its own service. The whole plan is computed again when names,
//! sockets or local tasks come or go.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;
use std::sync::Arc;

use swarm_model::id::NodeId;
use swarm_model::view::View;

use super::plan::{self, Plan};
use super::route::Route;
use crate::network::{Differences, addresses};

/// New routes for sockets that the plan had already.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Routes {
    pub(super) services: BTreeMap<SocketAddrV4, Route>,
    pub(super) published: BTreeMap<u16, Route>,
}

/// A plan and its inputs.
#[derive(Debug, Default)]
pub(super) struct Planner {
    pub(super) plan: Plan,
    last: Option<(Arc<View>, BTreeSet<NodeId>)>,
}

impl Planner {
    /// Follows a view. Returns the affected routes; `None` if the whole plan is new.
    pub(super) fn advance(
        &mut self,
        view: Arc<View>,
        own: NodeId,
        heard: BTreeSet<NodeId>,
    ) -> Option<Routes> {
        let routes = self.routes(&view, own, &heard);
        match &routes {
            Some(routes) => {
                self.plan.services.extend(routes.services.clone());
                self.plan.published.extend(routes.published.clone());
            }
            None => self.plan = plan::of(&view, own, &heard),
        }
        self.last = Some((view, heard));
        routes
    }

    fn routes(&self, view: &View, own: NodeId, heard: &BTreeSet<NodeId>) -> Option<Routes> {
        let (old, was_heard) = self.last.as_ref()?;
        let views = [&**old, view];
        let differences =
            Differences::between(views, [was_heard, heard]).filter(|it| !it.has_networks)?;
        for id in differences.tasks.values().flatten() {
            let [before, after] = views.map(|view| {
                let local = view.tasks.get(id).filter(|it| it.node == Some(own) && it.holds_node());
                local.map(|it| Vec::from_iter(addresses(view, it)))
            });
            (before == after).then_some(())?;
        }
        let scope = differences.scope(views);
        let published = plan::published(view, &scope, own, heard);
        published.keys().eq(plan::published(old, &scope, own, was_heard).keys()).then_some(())?;
        let mut services = BTreeMap::new();
        for id in &scope.services {
            let [before, after] = views.map(|view| {
                view.services.get(id).map(|it| plan::names_of(view, it)).unwrap_or_default()
            });
            (before == after).then_some(())?;
            for (network, name, port) in after {
                let (at, behind) = self.plan.names.get(&network)?.get(&(name, port))?;
                if self.plan.services.contains_key(at) {
                    services.insert(*at, plan::route(view, (network, port), behind, own, heard));
                }
            }
        }
        Some(Routes { services, published })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::network::tracker_tests::{OTHER, WITH_PORT, cluster, edit};
    use swarm_model::fuzz::assigned::NODE;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn the_new_routes_add_up_to_the_whole_plan(
            steps in prop::collection::vec((0..80_u8, 0..10_u16, any::<usize>()), 1..60),
        ) {
            let (mut view, mut heard) = (cluster(4), BTreeSet::from([OTHER]));
            let mut planner = Planner::default();
            for step in steps {
                edit(&mut view, &mut heard, step);
                planner.advance(Arc::new(view.clone()), NODE, heard.clone());
                prop_assert_eq!(&planner.plan, &plan::of(&view, NODE, &heard));
            }
        }
    }

    #[test]
    fn a_new_task_changes_one_route_among_20_services_and_among_2000() {
        let (publish, start) = ((14, 0, WITH_PORT * 3), (46, 0, 0));
        let [few, many] = [20, 2000].map(|services| {
            let (mut view, mut heard) = (cluster(services), BTreeSet::from([OTHER]));
            let mut planner = Planner::default();
            [publish, start].map(|step| {
                edit(&mut view, &mut heard, step);
                planner.advance(Arc::new(view.clone()), NODE, heard.clone())
            })
        });
        assert_eq!(few[1].as_ref().unwrap().published[&1].targets.len(), 1);
        assert_eq!(few, many);
    }
}
