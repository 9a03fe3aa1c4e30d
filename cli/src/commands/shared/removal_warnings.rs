//! Warns if an option such as `--label-rm` removes a value that was not set.

use std::fmt::Display;

/// A warning for each value in `removed` that was not set. `kind` says what the values are, such as `label`.
pub(crate) fn absent<T: Display>(
    kind: &str,
    removed: &[T],
    is_there: impl Fn(&T) -> bool,
) -> Vec<String> {
    let missing = removed.iter().filter(|one| !is_there(one));
    missing.map(|one| format!("{kind} {one} was not set")).collect()
}
