//! The rules, judged by the numbered rows. This module never asks the product.

use std::collections::BTreeSet;

use swarm_model::id::TaskId;

/// Bit N stands for the row of tick N.
pub(super) type Rows = u128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    LostRows,
    TwoWriters,
    EmptyStart,
    StaleStart,
    TornStart,
    BadBackup,
    NoRecovery,
    Panic,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The first violation.
    pub(super) broken: Option<Rule>,
    acknowledged: Rows,
    given_up: Rows,
    /// What the service must have.
    current: Rows,
    /// What a restore must bring, unless the user names a backup.
    saved: Rows,
    writer: Option<TaskId>,
    former_writers: BTreeSet<TaskId>,
}

fn includes(all: Rows, some: Rows) -> bool {
    some & !all == 0
}

impl Ledger {
    pub(super) fn require(&mut self, condition: bool, rule: Rule) {
        self.broken = self.broken.or((!condition).then_some(rule));
    }

    pub(super) fn has_row(&self, tick: u64) -> bool {
        includes(self.acknowledged, 1 << tick)
    }

    /// `task` acknowledges a row, after it has `found` these rows in its volumes and its folder.
    pub(super) fn write(&mut self, task: TaskId, found: &[Rows], tick: u64) {
        self.require(!self.former_writers.contains(&task) && !self.has_row(tick), Rule::TwoWriters);
        self.require(found.iter().all(|it| *it == found[0]), Rule::TornStart);
        self.require(found[0] != 0 || self.current == 0, Rule::EmptyStart);
        self.require(found[0] == self.current, Rule::StaleStart);
        self.former_writers.extend(self.writer.replace(task).filter(|it| *it != task));
        self.current |= 1 << tick;
        self.acknowledged |= 1 << tick;
    }

    /// The cluster has learned of a complete run, which a restore may have overtaken.
    pub(super) fn save(&mut self, rows: Rows) {
        if includes(self.current, rows) {
            self.saved |= rows;
        }
    }

    /// The product has chosen these rows by itself. None may be missing, or have been rejected.
    pub(super) fn check_choice(&mut self, rows: Rows) {
        self.require(includes(rows, self.saved) && includes(self.current, rows), Rule::StaleStart);
    }

    pub(super) fn restore(&mut self, rows: Rows) {
        (self.current, self.saved) = (rows, rows);
        self.former_writers.extend(self.writer.take());
    }

    pub(super) fn give_up(&mut self, rows: Rows) {
        self.given_up |= rows;
    }

    pub(super) fn check_kept(&mut self, kept: Rows) {
        self.require(includes(kept | self.given_up, self.acknowledged), Rule::LostRows);
    }
}
