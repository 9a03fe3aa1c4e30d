//! The checks of image names in the model. Names are parsed and pinned to a digest before they get here.

use crate::spec_error::SpecError;

/// Maximum length of an image name with its digest, in bytes.
pub const IMAGE_NAME_MAX: usize = 512;

/// Checks whether `image` can be an image name.
///
/// # Errors
/// When the name is empty, too long, or contains characters other than visible ASCII.
pub(crate) fn validate_image(field: &str, image: &str) -> Result<(), SpecError> {
    let is_plain = |c: char| c.is_ascii_graphic();
    if image.is_empty() || image.len() > IMAGE_NAME_MAX || !image.chars().all(is_plain) {
        let reason = format!("\"{}\" is not the name of an image", image.escape_debug());
        return Err(SpecError::new(field, reason));
    }
    Ok(())
}
