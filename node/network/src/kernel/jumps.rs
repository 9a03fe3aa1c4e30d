//! Counts the map elements that jump to each chain, so that a change of a few elements finds the unused chains.

use std::collections::BTreeMap;

/// The most unused chains that stay.
const UNUSED_MAX: usize = 64;

/// The number of jumps to each chain that has had one.
#[derive(Debug, Default)]
pub(super) struct Jumps(BTreeMap<String, usize>);

impl Jumps {
    /// `targets` has the name of a chain for each jump to it.
    pub(super) fn of(targets: &[&str]) -> Self {
        let mut jumps = Self::default();
        jumps.follow(&[], targets);
        jumps
    }

    /// Replaces the jumps `before` with the jumps `after`, and returns the chains to delete. Some unused chains
    /// stay until the jumps get fewer, because a rolling update needs the same chains again and again.
    pub(super) fn follow(&mut self, before: &[&str], after: &[&str]) -> Vec<String> {
        after.iter().for_each(|name| *self.0.entry((*name).to_owned()).or_default() += 1);
        for name in before {
            if let Some(count) = self.0.get_mut(*name) {
                *count = count.saturating_sub(1);
            }
        }
        let unused = self.0.values().filter(|count| **count == 0).count();
        if after.len() >= before.len() && unused <= UNUSED_MAX {
            return Vec::new();
        }
        self.0.extract_if(.., |_name, count| *count == 0).map(|(name, _count)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_growing_service_leaves_a_limited_number_of_chains() {
        let (mut jumps, mut chains) = (Jumps::of(&["0"]), 1);
        for tasks in 0..3 * UNUSED_MAX {
            let (old, new) = (tasks.to_string(), (tasks + 1).to_string());
            let deleted = jumps.follow(&[&old], &[&new]);
            chains = chains + 1 - deleted.len();
            assert!(chains <= UNUSED_MAX + 1 && !deleted.contains(&new), "{tasks}: {chains}");
        }
    }

    #[test]
    fn unused_chains_go_when_a_service_loses_its_last_task() {
        let mut jumps = Jumps::of(&["three", "one", "one"]);
        assert!(jumps.follow(&["three"], &["two"]).is_empty());
        assert!(jumps.follow(&["two"], &["three"]).is_empty());
        assert_eq!(jumps.follow(&["one"], &[]), ["two"]);
        assert_eq!(jumps.follow(&["one"], &[]), ["one"]);
        assert_eq!(jumps.follow(&["three"], &[]), ["three"]);
    }
}
