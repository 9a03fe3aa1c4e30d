//! Sorting with little code. The standard library compiles its sort again for each closure, and for each place
//! that collects a `BTreeMap`. That pays only on hot paths.

use std::cmp::Ordering;
use std::collections::BTreeMap;

/// Stable sorts of a slice that share one implementation.
pub trait OrderBy<T> {
    /// Like [`slice::sort_by`].
    fn order_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like [`slice::sort_by_cached_key`].
    fn order_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> OrderBy<T> for [T] {
    fn order_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let sources = sorted(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        permute(sources, &mut |a, b| self.swap(a, b));
    }

    fn order_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K) {
        let keys = Vec::from_iter(self.iter().map(key));
        permute(sorted(keys.len(), &mut |a, b| keys[a].cmp(&keys[b])), &mut |a, b| self.swap(a, b));
    }
}

fn sorted(length: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indexes = Vec::from_iter(0..length);
    indexes.sort_by(|a, b| compare(*a, *b));
    indexes
}

/// Moves the item at `sources[i]` to `i`, one cycle after the other.
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut at = start;
        loop {
            let source = std::mem::replace(&mut sources[at], at);
            if source == start {
                break;
            }
            swap(at, source);
            at = source;
        }
    }
}

/// Collects a map without a sort.
pub trait IntoMap<K: Ord, V>: Iterator<Item = (K, V)> + Sized {
    /// Of two values for one key, the later one stays.
    fn into_map(self) -> BTreeMap<K, V> {
        let mut map = BTreeMap::new();
        map.extend(self);
        map
    }
}

impl<K: Ord, V, I: Iterator<Item = (K, V)>> IntoMap<K, V> for I {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_list_of_five_gets_the_order_of_the_standard_library() {
        for number in 0..5_u32.pow(5) {
            let list = [0, 1, 2, 3, 4].map(|place| (number / 5_u32.pow(place) % 5, place));
            let [mut expected, mut by_key, mut by_comparison] = [list; 3];
            expected.sort_by_key(|(key, _)| *key);
            by_key.order_by_key(|(key, _)| *key);
            by_comparison.order_by(|(a, _), (b, _)| a.cmp(b));
            assert_eq!([by_key, by_comparison], [expected; 2]);
            assert_eq!(list.into_iter().into_map(), BTreeMap::from(list));
        }
    }
}
