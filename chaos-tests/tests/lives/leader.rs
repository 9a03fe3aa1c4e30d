//! The leader's tick: it watches the nodes, and commits what the controllers and the guard decide.

use std::time::Duration;

use swarm_control::transfer::{stops, verdict};
use swarm_control::{Scope, reconcile};
use swarm_data::choice::Wish;
use swarm_data::data_set::{DataSet, fails_over};
use swarm_data::guard::{Step, judge};
use swarm_model::command::Op;
use swarm_model::node::Reachability;
use swarm_model::plan::Change;

use super::feature::Feature;
use super::world::{LEADER, Mistake, TERM, TICK_MS, WORKERS, World};

/// After this many silent ticks, a node is down.
const DOWN_AFTER: u64 = 2;

impl World {
    pub(super) fn lead(&mut self) {
        for host in WORKERS {
            self.watch(host);
        }
        let (view, now) = (self.view.clone(), self.now());
        if let Some(edit) = view.transfers.values().find_map(|it| verdict(&view, it, now))
            && self.mistake != Some(Mistake::EndlessPatience)
        {
            self.note(LEADER, &format!("{edit:?}"));
            self.commit(Op::Transfer(Box::new(edit)));
        }
        self.carry_out(stops(&self.view));
        let plan = reconcile(&self.view, &Scope::everything(), now, &mut self.chance);
        self.carry_out(plan.changes);

        if fails_over(&self.view, self.stores[0])
            && let Err(why) = self.fail_over()
        {
            self.note(LEADER, &format!("no failover: {why}"));
        }
    }

    fn carry_out(&mut self, changes: Vec<Change>) {
        if !changes.is_empty() {
            self.commit(Op::ApplyPlan { term: TERM, base: self.view.revision, changes });
        }
    }

    fn watch(&mut self, host: usize) {
        if self.is_linked(host) {
            self.hosts[host].heard_at = self.tick;
        }
        let own = &mut self.hosts[host];
        let (id, is_down) = (own.id, self.tick - own.heard_at >= DOWN_AFTER);
        if is_down == own.down_since.is_some() {
            return;
        }
        own.down_since = is_down.then_some(self.tick);
        if self.view.nodes.contains_key(&id) {
            let reachability = if is_down { Reachability::Down } else { Reachability::Ready };
            let (incarnation, message) = Default::default();
            self.note(host, &format!("is {reachability:?}"));
            self.commit(Op::SetReachability { id, incarnation, reachability, message });
        }
    }

    /// Asks from the first tick of an absence on, so only the guard makes the failover wait.
    fn fail_over(&mut self) -> Result<(), String> {
        let holder = &self.hosts[self.holder()];
        let (node, Some(since)) = (holder.id, holder.down_since) else { return Ok(()) };
        let silence = Duration::from_millis((self.tick - since) * TICK_MS);
        let volumes = DataSet::of(&self.view, self.stores[0], node).volumes;
        for id in &volumes {
            judge(&self.view, *id, node, Step::Failover(silence))?;
        }
        self.restore(&volumes, Wish { from: Some(node), ..Wish::default() }, Feature::Failover)
    }
}
