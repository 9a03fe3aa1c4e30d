//! Warnings for `--…-rm` options that name something that was not set.

use std::fmt::Display;

/// A warning for each value in `removed` that was not set. `kind` is the name of such a value.
pub(crate) fn absent<T: Display>(
    kind: &str,
    removed: &[T],
    is_there: impl Fn(&T) -> bool,
) -> Vec<String> {
    let missing = removed.iter().filter(|one| !is_there(one));
    missing.map(|one| format!("{kind} {one} was not set")).collect()
}
