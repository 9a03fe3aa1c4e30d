//! Lists that clients send back.

use crate::error::Error;

/// The items that a client sends. Those that it was shown keep the settings that Docker does not have. `shown` has
/// the items of `current` in Docker's form.
///
/// # Errors
/// The first item that `new` refuses.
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
