//! Counts the map elements that jump to each chain, so that a change of a few elements finds the unused chains.

use std::collections::BTreeMap;

use super::firewall::{Firewall, Value};

/// The number of jumps to each chain that has had one.
#[derive(Debug, Default)]
pub(super) struct Jumps(BTreeMap<String, usize>);

fn targets(rules: &Firewall) -> impl Iterator<Item = &String> {
    let maps = rules.maps.values().filter(|map| map.value == Some(0));
    maps.flat_map(|map| map.elements.values()).filter_map(|value| match value {
        Value::Chain(name) => Some(name),
        Value::None | Value::Data(_) => None,
    })
}

impl Jumps {
    pub(super) fn of(rules: &Firewall) -> Self {
        let mut jumps = Self::default();
        jumps.follow(&Firewall::default(), rules);
        jumps
    }

    /// Replaces the jumps of `before` with those of `after`, and returns the chains to delete. Unused chains stay
    /// until the jumps get fewer, because a rolling update needs the same chains again and again.
    pub(super) fn follow(&mut self, before: &Firewall, after: &Firewall) -> Vec<String> {
        targets(after).for_each(|name| *self.0.entry(name.clone()).or_default() += 1);
        for name in targets(before) {
            self.0.entry(name.clone()).and_modify(|count| *count = count.saturating_sub(1));
        }
        if targets(after).count() >= targets(before).count() {
            return Vec::new();
        }
        let is_wanted = |name: &String| after.chains.iter().any(|chain| chain.name == *name);
        let unused = self.0.extract_if(.., |name, count| *count == 0 && !is_wanted(name));
        unused.map(|(name, _count)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::firewall::Map;
    use super::*;

    fn rules(elements: &[(u8, &str)]) -> Firewall {
        let elements =
            elements.iter().map(|(key, to)| (vec![*key], Value::Chain((*to).to_owned())));
        let map = Map { key: 1, fields: &[], value: Some(0), elements: elements.collect() };
        Firewall { maps: [("ports".to_owned(), map)].into(), chains: Vec::new() }
    }

    #[test]
    fn unused_chains_go_when_a_service_loses_its_last_task() {
        let mut jumps = Jumps::of(&rules(&[(1, "three"), (2, "one"), (3, "one")]));
        let mut follow = |before: &[(u8, &str)], after: &[(u8, &str)]| {
            jumps.follow(&rules(before), &rules(after))
        };
        assert!(follow(&[(1, "three")], &[(1, "two")]).is_empty());
        assert!(follow(&[(1, "two")], &[(1, "three")]).is_empty());
        assert_eq!(follow(&[(2, "one")], &[]), ["two"]);
        assert_eq!(follow(&[(3, "one")], &[]), ["one"]);
        assert_eq!(follow(&[(1, "three")], &[]), ["three"]);
    }
}
