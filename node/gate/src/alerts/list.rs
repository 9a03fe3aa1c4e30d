//! The one list of broken promises. The leader's alerts and all answers of the APIs come from here.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_alerts::{Announcements, Policy, Survey, cluster};
use swarm_model::alert::{AlertProblem, AlertRule};
use swarm_model::id::NodeId;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use super::source::ProblemSource;
use crate::autolock::status;

/// What a node knows beside the replicated state.
#[derive(Debug)]
pub struct Surroundings<'a> {
    /// The voters.
    pub voters: &'a BTreeSet<NodeId>,
    /// What the nodes announce.
    pub announced: Announcements,
    /// Finds the problems of sites and fleets.
    pub source: Option<&'a ProblemSource>,
}

/// The current problems, except that of a node without a quorum.
pub fn problems(
    survey: &mut Survey,
    view: &Arc<View>,
    around: &Surroundings<'_>,
    now: Timestamp,
) -> Vec<AlertProblem> {
    let mut all = survey.problems(view, &around.announced, now);
    if view.autolock.is_some() && Policy(&view.alerts).rule(AlertRule::StaysLocked, None).enabled {
        let cause = status::of(view, around.voters).broken_promise();
        all.extend(cause.as_deref().map(cluster::stays_locked));
    }
    if let Some(source) = around.source {
        all.iter_mut().for_each(|it| source.absences().explain(view, it, now));
        all.extend(source.problems(&view.alerts));
        source.starts().add_problems(view, now, &mut all);
    }
    all
}
