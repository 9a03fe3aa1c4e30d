//! Lists that clients send back.

use crate::error::Error;

/// The items that a client sends. Those that it was shown keep the settings that Docker does not have. `shown` has
/// the items of `have` in Docker's form.
///
/// # Errors
/// The first item that `new` refuses.
pub(super) fn renewed<D: PartialEq, N: Clone>(
    (shown, have): (&[D], &[N]),
    wanted: &[D],
    mut new: impl FnMut(&D) -> Result<N, Error>,
) -> Result<Vec<N>, Error> {
    let mut renewed = Vec::with_capacity(wanted.len());
    for item in wanted {
        let before = shown.iter().zip(have).find(|(shown, _)| *shown == item);
        renewed.push(match before {
            Some((_, before)) => before.clone(),
            None => new(item)?,
        });
    }
    Ok(renewed)
}
