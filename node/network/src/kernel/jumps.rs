//! Counts the map elements that jump to each chain, so that a change of a few elements finds the unused chains.

use std::collections::BTreeMap;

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

    /// Replaces the jumps `before` with the jumps `after`, and returns the chains to delete. Unused chains stay
    /// until the jumps get fewer, because a rolling update needs the same chains again and again.
    pub(super) fn follow(&mut self, before: &[&str], after: &[&str]) -> Vec<String> {
        after.iter().for_each(|name| *self.0.entry((*name).to_owned()).or_default() += 1);
        for name in before {
            if let Some(count) = self.0.get_mut(*name) {
                *count = count.saturating_sub(1);
            }
        }
        if after.len() >= before.len() {
            return Vec::new();
        }
        self.0.extract_if(.., |_name, count| *count == 0).map(|(name, _count)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
