//! Merges a list that a client sends back with the current native list.

use crate::error::Error;

/// Translates `wanted` into a native list. `current` is the existing native list, and `shown` is the same list in
/// Docker's form. An unchanged item is copied from `current`, so the item keeps the settings that Docker does not
/// have. `new` translates the other items.
///
/// # Errors
/// The first error of `new`.
pub(super) fn merge_list<D: PartialEq, N: Clone>(
    (shown, current): (&[D], &[N]),
    wanted: &[D],
    mut new: impl FnMut(&D) -> Result<N, Error>,
) -> Result<Vec<N>, Error> {
    let mut merged = Vec::with_capacity(wanted.len());
    for item in wanted {
        let before = shown.iter().zip(current).find(|(shown, _)| *shown == item);
        merged.push(match before {
            Some((_, before)) => before.clone(),
            None => new(item)?,
        });
    }
    Ok(merged)
}
