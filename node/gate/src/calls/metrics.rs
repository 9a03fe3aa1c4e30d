//! The resource use that a caller may see: that of the tasks in its view, and with a right that of the nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_access::Action;
use swarm_access::resources::{GET, LIST, NODE_STATS, USAGE};
use swarm_alerts::Policy;
use swarm_control::node_names::NodeNames;
use swarm_metrics::{Key, Labels};
use swarm_model::alert::AlertProblem;
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::units::Timestamp;

use crate::pass::Pass;
use crate::remote::metrics::{Answer, POINTS_MAX, Question, Subjects};

/// How the names of the series begin that a node reports about itself.
const OF_NODES: &[&str] = &[
    "node_",
    "machine_",
    "swarm_build_",
    "swarm_certificate_",
    "swarm_log_",
    "swarm_peer_",
    "swarm_raft_",
    "swarm_route_",
    "swarm_start_",
    "swarm_store_",
];

impl Pass {
    /// Whether the caller may see figures of whole nodes, which include the tasks of all namespaces.
    pub fn sees_machines(&self) -> bool {
        self.rights().allows(&Action::new(GET, NODE_STATS, None))
    }

    /// Asks `node` about its resource use, without the parts that the caller may not see.
    ///
    /// # Errors
    /// Why the node did not answer.
    pub async fn metrics(&self, node: NodeId, mut question: Question) -> Result<Answer, String> {
        let (view, sees_machines) = (self.view(), self.sees_machines());
        match &mut question {
            Question::Scrape { tasks, with_node, .. } => {
                tasks.retain(|it| view.tasks.contains_key(it));
                *with_node &= sees_machines;
            }
            Question::History {
                subjects: Subjects::Services(all) | Subjects::Slots(all), ..
            } => {
                all.retain(|it| view.services.contains_key(it));
            }
            Question::History { subjects: Subjects::Node, .. } if !sees_machines => {
                return Ok(Answer::History(Vec::new()));
            }
            Question::History { .. } | Question::Sample => {}
        }
        let mut answer = self.gate.backend.metrics(node, question.clone()).await?;
        // Workers are less trusted, so an answer counts only for its own node, and for what was asked.
        match (&mut answer, question) {
            (Answer::Sample(sample), Question::Sample) => {
                let containers = view
                    .tasks_on(node)
                    .flat_map(|it| it.id.relatives().take(it.status.containers.len()));
                let containers = BTreeSet::from_iter(containers);
                sample.tasks.retain(|it, _| view.tasks.contains_key(it) || containers.contains(it));
                sample.machine = sample.machine.filter(|_| sees_machines);
            }
            (Answer::Scrape(series, _), Question::Scrape { with_node, .. }) => {
                let own = Labels::default().with("node", NodeNames::of(&view).get(node));
                series.restrict(if with_node { OF_NODES } else { &[] }, &own);
            }
            (Answer::History(curves), Question::History { subjects, window, .. }) => {
                let asked: Option<BTreeSet<ServiceId>> = match subjects {
                    Subjects::Node => None,
                    Subjects::Services(all) | Subjects::Slots(all) => {
                        Some(all.into_iter().collect())
                    }
                };
                curves.retain(|(key, _)| match key {
                    Key::Slot(service, _) => asked.as_ref().is_some_and(|it| it.contains(service)),
                    Key::Machine | Key::Disk | Key::Temperature | Key::Network => asked.is_none(),
                });
                curves.truncate(POINTS_MAX / window.points().max(1));
            }
            _ => return Err("it has answered another question".to_owned()),
        }
        Ok(answer)
    }

    /// The firing alerts of the namespaces whose use the caller may see, each with whether it is silenced.
    pub fn firing_alerts(&self) -> Vec<(AlertProblem, bool)> {
        let (table, selected) = (self.alert_table(), self.selection().namespace());
        let visible = table.firing().map(|it| &it.problem).filter(|it| {
            (selected.is_none() || selected == it.namespace)
                && self.rights().allows(&Action::new(LIST, USAGE, it.namespace.as_ref()))
        });
        let is_silenced = |it| Policy(&table).silenced_until(it, self.now()).is_some();
        visible.map(|it| (it.clone(), is_silenced(it))).collect()
    }

    /// When the last backup succeeded, if the caller may see figures of the whole cluster.
    pub fn last_backup(&self) -> Option<Timestamp> {
        self.gate.backend.view().alerts.backup_at.filter(|_| self.sees_machines())
    }

    /// The JSON of the Kubernetes workload of a service in this view. Series are labelled with the names of its
    /// containers, also for a caller who may not read the workload. Nothing else of it may reach that caller.
    pub fn workload_for_labels(&self, service: ServiceId) -> Option<Arc<str>> {
        let (view, whole) = (self.view(), self.gate.backend.view());
        let key = view.services.get(&service)?.spec.owner.resource.as_deref()?;
        Some(whole.resources.get(key)?.spec.body.clone())
    }
}
