//! Changes to lists. `service update` first removes items and then adds new items.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::commands::removal_warnings::absent;
use crate::output;

/// Removes the items in `removed` from a list. Prints a warning for each item that is not in the list. `kind` is
/// the word for an item in that warning.
pub(super) fn remove<T, K: Display>(
    kind: &str,
    list: &mut Vec<T>,
    removed: &[K],
    is_called: impl Fn(&T, &K) -> bool,
) {
    warn(absent(kind, removed, |name| list.iter().any(|item| is_called(item, name))));
    list.retain(|item| !removed.iter().any(|name| is_called(item, name)));
}

/// Removes the keys in `removed` from a map. Prints a warning for each key that is not in the map.
pub(super) fn remove_keys<T>(kind: &str, map: &mut BTreeMap<String, T>, removed: &[String]) {
    warn(absent(kind, removed, |key| map.contains_key(key)));
    map.retain(|key, _| !removed.contains(key));
}

fn warn(warnings: Vec<String>) {
    warnings.iter().for_each(|warning| output::warning(warning));
}

/// Appends the items that are missing.
pub(super) fn add<T>(list: &mut Vec<T>, added: Vec<T>, is_same: impl Fn(&T, &T) -> bool) {
    for item in added {
        if !list.iter().any(|other| is_same(other, &item)) {
            list.push(item);
        }
    }
}

/// Appends all items. A new item replaces any existing item that `is_same` considers equal.
pub(super) fn replace<T>(list: &mut Vec<T>, added: Vec<T>, is_same: impl Fn(&T, &T) -> bool) {
    list.retain(|old| !added.iter().any(|new| is_same(new, old)));
    list.extend(added);
}
