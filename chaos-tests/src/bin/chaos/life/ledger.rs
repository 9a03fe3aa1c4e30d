//! The rules for a service's data. The ledger knows only what a client has seen and what the user has agreed to,
//! and does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub(super) type Rows = BTreeSet<u32>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    LostRows,
    TwoWriters,
    EmptyStart,
    StaleStart,
    TornStart,
    BadBackup,
    NoRecovery,
    WrongMessages,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Violation {
    pub(super) rule: Rule,
    pub(super) details: String,
}

impl Rule {
    pub(super) fn of(error: &anyhow::Error) -> Option<Self> {
        error.downcast_ref::<Violation>().map(|it| it.rule)
    }

    pub(super) fn broken(self, details: impl Into<String>) -> Violation {
        Violation { rule: self, details: details.into() }
    }

    /// Fails if there are any `rows`.
    fn forbid(self, rows: &Rows, what: &str) -> Result<(), Violation> {
        let Some((first, last)) = rows.first().zip(rows.last()) else { return Ok(()) };
        Err(self.broken(format!("{} rows ({first} to {last}) {what}", rows.len())))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.rule, self.details)
    }
}

impl std::error::Error for Violation {}

/// The acknowledgement of a row. The client accepts it only until it sends the next row.
#[derive(Debug, Clone)]
pub(super) struct Answer {
    pub(super) row: u32,
    /// Differs for each start of a task.
    pub(super) writer: String,
    /// All rows of the service, including `row`.
    pub(super) rows: Rows,
    /// The rows about which the service's stores disagree.
    pub(super) torn: Rows,
}

/// What the user allows the service to lose, once. A later variant allows more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Consent {
    /// The rows since the last backup. Rows that the user has rejected must not return.
    Failover,
    /// The rows since the last backup.
    Newest,
    /// The rows since a copy of the user's choice, which rejects them.
    Earlier,
    /// All rows.
    Loss,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The acknowledged rows that some copy must have.
    owed: Rows,
    in_service: Rows,
    /// The rows that the last good backup has at least.
    saved: Rows,
    rejected: Rows,
    /// The rows of the service after each acknowledged row.
    states: BTreeMap<u32, Rows>,
    /// In the order of their first answers.
    writers: Vec<String>,
    /// Each with the value that `saved` had then.
    consents: Vec<(Consent, Rows)>,
    /// The stores may disagree about earlier rows, because the user has given one store up.
    whole_from: u32,
    /// After the user has given a store up, a backup may precede its first new row.
    has_accepted_loss: bool,
}

impl Ledger {
    pub(super) fn in_service(&self) -> &Rows {
        &self.in_service
    }

    /// Records a good backup, which began when the service had `rows`. A restore may have come between.
    pub(super) fn backed_up(&mut self, mut rows: Rows) {
        rows.retain(|row| self.in_service.contains(row));
        self.saved = rows;
    }

    pub(super) fn allow(&mut self, consent: Consent) {
        self.consents.push((consent, self.saved.clone()));
        self.consents.sort();
        self.has_accepted_loss |= consent == Consent::Loss;
    }

    /// Records that the product has refused the command that gave `consent`.
    pub(super) fn refused(&mut self, consent: Consent) {
        if let Some(at) = self.consents.iter().rposition(|(it, _)| *it == consent) {
            self.consents.remove(at);
        }
    }

    pub(super) fn withdraw_consents(&mut self) {
        self.consents.clear();
    }

    /// Records that these rows were on a destroyed disk, and on no other node.
    pub(super) fn destroyed(&mut self, rows: &Rows) {
        self.owed = &self.owed - &(rows - &self.saved);
    }

    pub(super) fn acknowledge(&mut self, answer: Answer) -> Result<(), Violation> {
        let Answer { row, writer, rows, mut torn } = answer;
        if self.writers.last() != Some(&writer) {
            if self.writers.contains(&writer) {
                let what =
                    format!("a task has stored row {row} after its successor began to write");
                return Err(Rule::TwoWriters.broken(what));
            }
            self.writers.push(writer);
        }

        let may_lose = self.consents.iter().any(|(consent, _)| *consent == Consent::Loss);
        if !self.in_service.is_subset(&rows) {
            self.go_back(&rows)?;
        }
        if may_lose && !torn.is_empty() {
            self.whole_from = row;
        }
        Rule::TornStart
            .forbid(&torn.split_off(&self.whole_from), "are in only one of the stores")?;

        self.rejected = &self.rejected - &rows;
        self.states.insert(row, rows.clone());
        self.in_service = rows;
        self.owed.insert(row);
        Ok(())
    }

    /// Uses up the narrowest consent that lets the service continue with only `rows`.
    fn go_back(&mut self, rows: &Rows) -> Result<(), Violation> {
        let missing = &self.in_service - rows;
        let is_empty = rows.first() > self.in_service.last();
        let judge = |(consent, saved): &(Consent, Rows)| match consent {
            Consent::Loss => Ok(()),
            _ if is_empty => Rule::EmptyStart.forbid(&missing, "are gone, and no others came"),
            Consent::Earlier => Ok(()),
            Consent::Failover if !self.rejected.is_disjoint(rows) => {
                Rule::StaleStart.forbid(&(&self.rejected & rows), "were rejected, and are back")
            }
            Consent::Failover | Consent::Newest => {
                Rule::StaleStart.forbid(&(saved & &missing), "of the last good backup are missing")
            }
        };
        let Some(at) = self.consents.iter().position(|it| judge(it).is_ok()) else {
            self.consents.last().map_or(Ok(()), judge)?;
            let rule = if is_empty { Rule::EmptyStart } else { Rule::StaleStart };
            return rule.forbid(&missing, "have left the service without consent");
        };
        let (consent, saved_then) = self.consents.remove(at);
        // A backup since the consent may already have seen the restored data.
        if saved_then != self.saved {
            self.saved = &self.saved & rows;
        }
        match consent {
            Consent::Earlier => self.rejected.extend(missing),
            Consent::Loss => self.owed = &self.owed - &missing,
            Consent::Failover | Consent::Newest => {}
        }
        Ok(())
    }

    /// A backup must show a state that the service has had.
    pub(super) fn check_backup(&self, name: &str, rows: &Rows) -> Result<(), Violation> {
        let state = rows.iter().rev().find_map(|row| self.states.get(row));
        if state.is_none() && self.has_accepted_loss {
            return Ok(());
        }
        let state =
            state.ok_or_else(|| Rule::BadBackup.broken(format!("backup {name} is empty")))?;
        Rule::BadBackup.forbid(&(state - rows), &format!("are missing in backup {name}"))
    }

    /// `copies` has the rows of all copies that the product lists.
    pub(super) fn audit(&self, copies: &Rows) -> Result<(), Violation> {
        let lost = &(&self.owed - &self.in_service) - copies;
        Rule::LostRows.forbid(&lost, "were acknowledged, and are in no listed copy")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `a12` is an answer of writer `a` with the rows 1 and 2, and `a12/1` one in which row 1 is torn.
    fn check(history: &str, expected: Option<Rule>) {
        let rows = |text: &str| Rows::from_iter(text.chars().filter_map(|it| it.to_digit(10)));
        let mut ledger = Ledger::default();
        let result = history.split(' ').try_for_each(|event| {
            match event.split_once('/').unwrap_or((event, "")) {
                ("backup", _) => ledger.backed_up(ledger.in_service().clone()),
                ("failover", _) => ledger.allow(Consent::Failover),
                ("newest", _) => ledger.allow(Consent::Newest),
                ("earlier", _) => ledger.allow(Consent::Earlier),
                ("loss", _) => ledger.allow(Consent::Loss),
                ("refused", _) => ledger.refused(Consent::Earlier),
                ("restored", found) => ledger.check_backup("one", &rows(found))?,
                ("heal", _) => ledger.withdraw_consents(),
                ("destroy", gone) => ledger.destroyed(&rows(gone)),
                ("audit", copies) => ledger.audit(&rows(copies))?,
                (all, torn) => ledger.acknowledge(Answer {
                    row: *rows(all).last().unwrap(),
                    writer: all[..1].to_owned(),
                    rows: rows(all),
                    torn: rows(torn),
                })?,
            }
            Ok::<(), Violation>(())
        });
        assert_eq!(result.err().map(|it| it.rule), expected, "{history}");
    }

    #[test]
    fn a_writer_never_returns_after_its_successor() {
        check("a1 b12 c123", None);
        check("a1 b12 a123", Some(Rule::TwoWriters));
    }

    #[test]
    fn rows_leave_the_service_only_with_consent() {
        check("a1 a12 b13", Some(Rule::StaleStart));
        check("a1 backup a12 newest b13", None);
        check("a1 a12 newest heal b13", Some(Rule::StaleStart));
        check("a1 a12 newest b13 c14", Some(Rule::StaleStart));
        check("a1 a12 earlier refused b13", Some(Rule::StaleStart));
        check("a1 b2", Some(Rule::EmptyStart));
        check("a1 earlier b2", Some(Rule::EmptyStart));
        check("a1 loss b2 audit", None);
    }

    #[test]
    fn a_failover_takes_the_last_backup_that_the_user_has_not_rejected() {
        check("a1 a12 backup failover b13", Some(Rule::StaleStart));
        check("a1 a12 failover backup b13", None);
        check("a1 a12 backup earlier b13 failover c124", Some(Rule::StaleStart));
        check("a1 a12 backup earlier b13 failover c14", None);
        check("a1 a12 backup earlier b13 newest c124", None);
    }

    #[test]
    fn the_stores_agree_unless_one_was_given_up() {
        check("a1 a12 earlier b13/2", Some(Rule::TornStart));
        check("a1 loss b12/1 heal b123/1", None);
        check("a1 loss b12/1 heal c123/12", Some(Rule::TornStart));
    }

    #[test]
    fn a_row_that_has_left_the_service_is_in_a_copy_or_was_destroyed() {
        check("a1 a12 newest b13 audit/1", Some(Rule::LostRows));
        check("a1 a12 newest b13 audit/2", None);
        check("a1 a12 destroy/12 newest b13 audit", None);
        check("a1 a12 backup destroy/12 earlier b13 audit", Some(Rule::LostRows));
    }

    #[test]
    fn a_backup_during_a_restore_may_have_either_state() {
        check("a1 backup a12 newest backup b13 destroy/123 newest c14 audit", None);
        check("a1 a12 backup earlier b13 destroy/123 newest c14 audit", Some(Rule::LostRows));
    }

    #[test]
    fn a_backup_is_not_empty_and_has_no_gap() {
        check("a1 a12 a123 restored/12", None);
        check("a1 a12 a123 restored/13", Some(Rule::BadBackup));
        check("a1 restored", Some(Rule::BadBackup));
        check("a1 loss b2 heal restored", None);
        check("a1 loss b2 b23 b234 restored/24", Some(Rule::BadBackup));
    }
}
