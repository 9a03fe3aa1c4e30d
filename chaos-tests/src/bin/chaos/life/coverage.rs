//! Counts the lives in which each pair of features has occurred.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::plan::Plan;

/// Number of plans from which the possible pairs are taken.
const SAMPLE: u64 = 2_000;
/// Number of missing pairs that are named.
const NAMED: usize = 10;

/// The names of a site's properties, and of the actions that have succeeded there.
pub(super) type Features = BTreeSet<&'static str>;

#[derive(Debug)]
pub(super) struct Coverage(BTreeMap<(&'static str, &'static str), usize>);

impl Coverage {
    /// Starts with the pairs that can be drawn.
    pub(super) fn new(length: usize, without: &[String]) -> Self {
        let mut possible = Self(BTreeMap::new());
        for plan in (0..SAMPLE).flat_map(|seed| Plan::draw(seed, length, without)) {
            let actions = plan.steps.iter().map(|it| it.action.name());
            possible.add(&plan.properties_in_use().chain(actions).collect());
        }
        Self(possible.0.into_keys().map(|pair| (pair, 0)).collect())
    }

    pub(super) fn add(&mut self, features: &Features) {
        for (at, first) in features.iter().enumerate() {
            for second in features.iter().skip(at + 1) {
                *self.0.entry((first, second)).or_default() += 1;
            }
        }
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let occurred = self.0.values().filter(|count| **count > 0).count();
        write!(f, "{occurred} of {} pairs of features have occurred; the rarest:", self.0.len())?;
        let mut pairs = Vec::from_iter(&self.0);
        pairs.sort_by_key(|(_, count)| **count);
        for ((first, second), count) in pairs.into_iter().take(NAMED) {
            write!(f, "\n{count:>5} {first} with {second}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::life::feature::Action;

    const REFERENCE: &str = include_str!("../../../../../docs/reference/cli.md");

    #[test]
    fn the_table_says_for_each_command_how_it_is_drawn() {
        let headings = REFERENCE.lines().filter(|it| it.starts_with('#'));
        let all =
            Vec::from_iter(headings.filter_map(|it| it.split_once("`swarm ")?.1.strip_suffix('`')));
        let is_group =
            |name: &str| REFERENCE.contains(&format!("`swarm {name} [OPTIONS] <COMMAND>`"));
        let mut open = BTreeSet::from_iter(all.iter().copied().filter(|it| !is_group(it)));

        for row in include_str!("commands.txt").lines().filter(|it| !it.starts_with('#')) {
            let (how, commands) = row.split_once(" | ").unwrap();
            match how.split_once(": ").unwrap_or((how, "")) {
                ("steps", names) => {
                    names.split(' ').for_each(|it| assert!(it.parse::<Action>().is_ok(), "{it}"))
                }
                ("not drawn", reason) => assert!(!reason.is_empty(), "{row}"),
                (other, _) => assert!(["set-up", "advice", "reads"].contains(&other), "{row}"),
            }
            for command in commands.split(", ") {
                assert!(open.remove(command), "{command} is no command, or has two rows");
            }
        }
        assert!(open.is_empty(), "life/commands.txt needs rows for {open:?}");
    }
}
