//! The difference between two sorted lists, such as the tasks of a service. An item may occur several times.

use serde::{Deserialize, Serialize};

/// The items that leave a list, and those that enter it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListEdit<T> {
    pub(crate) removed: Vec<T>,
    pub(crate) added: Vec<T>,
}

impl<T: Ord + Clone> ListEdit<T> {
    /// The edit from `old` to `new`, which may be in any order.
    pub(crate) fn between(old: &[T], new: &[T]) -> Self {
        let (mut old, mut new) = (old.to_vec(), new.to_vec());
        old.sort_unstable();
        new.sort_unstable();
        let (mut removed, mut added, mut old) =
            (Vec::new(), Vec::new(), old.into_iter().peekable());
        for item in new {
            removed.extend(std::iter::from_fn(|| old.next_if(|it| *it < item)));
            if old.next_if_eq(&item).is_none() {
                added.push(item);
            }
        }
        removed.extend(old);
        Self { removed, added }
    }

    /// Edits a sorted list.
    pub(crate) fn apply(&self, list: &mut Vec<T>) {
        for item in &self.removed {
            if let Ok(at) = list.binary_search(item) {
                list.remove(at);
            }
        }
        for item in &self.added {
            list.insert(list.partition_point(|it| it < item), item.clone());
        }
    }

    /// A *sample* of a sorted list: the items that share their `key` with an edited item, and one other item that
    /// `serves`. Rules like "use all tasks if none is ready" treat the items of the sample as they do in the whole
    /// list. Returns the whole list if no other item serves.
    pub(crate) fn sample<K: Ord>(
        &self,
        list: &[T],
        key: fn(&T) -> &K,
        serves: &dyn Fn(&T) -> bool,
    ) -> Vec<T> {
        let keys: std::collections::BTreeSet<&K> =
            self.removed.iter().chain(&self.added).map(key).collect();
        let Some(steady) = list.iter().find(|it| serves(it) && !keys.contains(&key(it))) else {
            return list.to_vec();
        };
        let mut sample = vec![steady.clone()];
        for wanted in keys {
            let from = list.partition_point(|it| key(it) < wanted);
            sample.extend(list[from..].iter().take_while(|it| key(it) == wanted).cloned());
        }
        sample
    }
}
