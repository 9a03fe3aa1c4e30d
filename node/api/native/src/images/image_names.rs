//! Image names in requests, and the responses for image errors. The module `image_pins` replaces the names by
//! digests.

use swarm_distribution::NodeImages;
use swarm_images::{Error, Images, Reference};
use swarm_model::namespace::Namespace;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::process::allocator::Allocator;

use crate::budget;
use crate::errors::ApiError;
use crate::state::Api;

/// Maximum number of ids listed in an error message.
const CANDIDATES_MAX: usize = 8;

/// The images of the node that serves the request.
///
/// # Errors
/// When the node has no disk for images.
pub(crate) fn images(api: &Api) -> Result<NodeImages, ApiError> {
    images_in(api, &api.backend.selection().namespace().unwrap_or_default())
}

/// The images that serve `namespace`.
pub(crate) fn images_in(api: &Api, namespace: &Namespace) -> Result<NodeImages, ApiError> {
    api.backend.images(namespace).map_err(ApiError::unavailable)
}

/// Runs `work` with the images of this node, on a thread of the caller's party. Even a small request can make it
/// parse a large configuration.
///
/// # Errors
/// The errors of `work`.
pub(crate) async fn with_images<T: Send + 'static>(
    api: &Api,
    work: impl FnOnce(&Images) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let images = images(api)?.here().clone();
    budget::blocking(&api.backend, move || work(&images)).await
}

/// Like [`with_images`], as one of a tenant's transfers, which has a thread of its own. `work` goes on if the
/// client leaves, so it owns the permit. Its memory returns to the kernel.
///
/// # Errors
/// The error of `work`.
pub(crate) async fn transferring<T: Send + 'static>(
    api: &Api,
    work: impl FnOnce(&Images) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let images = images(api)?;
    let permit = images.transfer_permit().await;
    let whole = move || {
        let (_permit, done) = (permit, work(images.here()));
        Allocator::trim();
        done
    };
    Blocking::Threads.run(whole).await
}

/// The image that `text` refers to. `text` is a name, an id, or the first digits of an id. An id is converted to a
/// name with a digest.
///
/// # Errors
/// When this node has no such image, or several.
pub(crate) fn named(images: &Images, text: &str) -> Result<Reference, ApiError> {
    let known = |name: Reference| match images.find(&name) {
        Ok(_digest) => Ok(name),
        Err(unknown) => Err(failed(unknown)),
    };
    let unknown = match text.parse::<Reference>().map_err(failed).and_then(known) {
        Ok(name) => return Ok(name),
        Err(unknown) => unknown,
    };
    let digits = text.strip_prefix("sha256:").unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(unknown);
    }
    let mut found = images.starting_with(digits);
    match found.pop() {
        None => Err(ApiError::no_route(format!(
            "this node has no image {text}: `swarm image ls` lists its images"
        ))),
        Some((digest, name)) if found.is_empty() => {
            // Any name will do, because only the digest is needed.
            let name = match name {
                Some(name) => name,
                None => "untagged".parse::<Reference>().map_err(failed)?,
            };
            Ok(name.pinned(digest))
        }
        Some(last) => {
            let ids = found.iter().chain([&last]).take(CANDIDATES_MAX);
            let ids: Vec<_> = ids.map(|(digest, _)| digest.to_string()).collect();
            let ids = ids.join(", ");
            Err(ApiError::ambiguous(format!("image {text} is ambiguous, use a longer id: {ids}")))
        }
    }
}

/// The response for an image error.
pub(crate) fn failed(error: Error) -> ApiError {
    let message = error.to_string();
    match error {
        Error::BadReference { .. }
        | Error::BadPlatform { .. }
        | Error::Damaged { .. }
        | Error::NoImage { .. }
        | Error::TooLarge { .. }
        | Error::Mismatch { .. } => ApiError::invalid(message),
        Error::Unknown { .. } | Error::NotThere { .. } | Error::NoRepository { .. } => {
            ApiError::no_route(message)
        }
        Error::Login { .. }
        | Error::Forbidden { .. }
        | Error::Redirected { .. }
        | Error::OverQuota
        | Error::TooManyNames { .. } => ApiError::forbidden(message),
        Error::InUse { .. } => ApiError::in_use(message),
        _other => ApiError::unavailable(message),
    }
}
