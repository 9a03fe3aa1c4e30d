//! `/v1/images`: the container images of the node that serves the request. The routes that transfer images are in
//! the module `image_transfers`.
//!
//! Image names contain slashes, so they are passed in query parameters or request bodies.

pub(crate) mod image_blobs;
pub(crate) mod image_builds;
pub(crate) mod image_names;
pub(crate) mod image_pins;
pub(crate) mod image_transfers;
pub(crate) mod image_trust;
pub(crate) mod registries;
pub(crate) mod registry_access;

use std::time::{Duration, SystemTime};

use swarm_images::{Details, Digest, Error, Reference, Removed, Summary};
use swarm_model::units::Timestamp;
use tokio::time::{Instant, sleep};

use self::image_names::{failed, named, transferring, with_images};
use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::serving::filters::Filters;
use crate::serving::request::Params;
use crate::types::{ImageDetails, ImageEntry, ImageStep, ImagesRemoved, TagRequest};

/// Filters of the list.
const FILTERS: &[&str] = &["dangling", "id", "reference"];
/// How long a removal waits until the tasks of removed services have released the image.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two attempts to remove such an image.
const RELEASE_PAUSE: Duration = Duration::from_millis(20);

fn entry(image: Summary) -> ImageEntry {
    ImageEntry {
        id: image.digest.to_string(),
        repo_tags: image.tags.iter().map(Reference::familiar).collect(),
        repo_digests: image.source.iter().map(Reference::familiar).collect(),
        platforms: image.platforms.iter().map(ToString::to_string).collect(),
        created_at: image.created.and_then(|at| Timestamp::parse_rfc3339(&at).ok()),
        size: image.size,
    }
}

/// Whether `text` matches a pattern in which `*` is any text without a slash and `?` any character except a slash.
fn fits(pattern: &str, text: &str) -> bool {
    pattern.split('/').count() == text.split('/').count()
        && pattern.split('/').zip(text.split('/')).all(|(pattern, part)| {
            let (pattern, part) = (pattern.as_bytes(), part.as_bytes());
            let (mut at, mut read, mut star) = (0, 0, None);
            while read < part.len() {
                match (pattern.get(at), star) {
                    (Some(b'*'), _) => {
                        at += 1;
                        star = Some((at, read));
                    }
                    (Some(byte), _) if *byte == b'?' || *byte == part[read] => {
                        at += 1;
                        read += 1;
                    }
                    // Extend the match of the last star by one character.
                    (_, Some((behind, from))) => {
                        at = behind;
                        read = from + 1;
                        star = Some((behind, read));
                    }
                    (_, None) => return false,
                }
            }
            pattern[at..].iter().all(|byte| *byte == b'*')
        })
}

/// Whether `tag` matches `reference=PATTERN`. A pattern without a tag matches all tags.
fn refers(pattern: &str, tag: &str) -> bool {
    fits(pattern, tag) || fits(pattern, Reference::split(tag).0)
}

/// The image with only the names that match `filters`; `None` if the image does not match.
fn shown(mut image: ImageEntry, filters: &Filters) -> Option<ImageEntry> {
    let is_named = !filters.values("reference").is_empty();
    image.repo_tags.retain(|tag| filters.any("reference", |pattern| refers(pattern, tag)));
    let dangling = (!is_named && image.repo_tags.is_empty()).to_string();
    let digits = |id: &str| id.strip_prefix("sha256:").unwrap_or(id).to_owned();
    let meets = !(is_named && image.repo_tags.is_empty())
        && filters.any("dangling", |wanted| wanted == dangling)
        && filters.any("id", |id| digits(&image.id).starts_with(&digits(id)));
    meets.then_some(image)
}

/// Lists the images of this node.
#[cfg_attr(test, utoipa::path(get, path = "/v1/images", tag = "images",
    params(("filters" = Option<String>, Query, description = "keys: dangling, id, reference")),
    responses((status = 200, description = "by id", body = [ImageEntry]))))]
pub(super) async fn list(api: &Call, filters: Option<&str>) -> Result<Vec<ImageEntry>, ApiError> {
    let filters = Filters::parse(filters, FILTERS)?;
    filters.only("dangling", &["true", "false"])?;
    let images = with_images(api, |images| Ok(images.list())).await?;
    let images = images.into_iter().filter_map(|image| shown(entry(image), &filters));
    Ok(images.collect::<Vec<_>>())
}

/// Shows one image.
#[cfg_attr(test, utoipa::path(get, path = "/v1/images/inspect", tag = "images",
    params(("name" = String, Query, description = "name, id, or unique prefix of the id")),
    responses((status = 200, description = "the image", body = ImageDetails))))]
pub(super) async fn inspect(api: &Call, name: &str) -> Result<ImageDetails, ApiError> {
    let name = name.to_owned();
    let inspect =
        move |images: &swarm_images::Images| images.inspect(&named(images, &name)?).map_err(failed);
    let Details { summary, config, layers, parent, author, comment } =
        with_images(api, inspect).await?;
    let layers = layers.iter().map(Digest::to_string).collect();
    let details = ImageDetails { image: entry(summary), config, layers, parent, author, comment };
    Ok(details)
}

/// Lists the steps that built an image.
#[cfg_attr(test, utoipa::path(get, path = "/v1/images/history", tag = "images",
    params(("name" = String, Query, description = "name, id, or unique prefix of the id")),
    responses((status = 200, description = "the oldest step first", body = [ImageStep]))))]
pub(super) async fn history(api: &Call, name: &str) -> Result<Vec<ImageStep>, ApiError> {
    let name = name.to_owned();
    let read =
        move |images: &swarm_images::Images| images.history(&named(images, &name)?).map_err(failed);
    let steps = with_images(api, read).await?.into_iter().map(|step| ImageStep {
        created_at: step.created.and_then(|at| Timestamp::parse_rfc3339(&at).ok()),
        created_by: step.created_by,
        comment: step.comment,
        size: step.size,
    });
    Ok(steps.collect::<Vec<_>>())
}

/// The required parameter `name` of a route.
pub(super) fn one_name(params: &Params) -> Result<&str, ApiError> {
    params.text("name").ok_or_else(|| {
        ApiError::invalid("the parameter `name` is missing: give the name of an image")
    })
}

/// Adds a name to an image of this node.
#[cfg_attr(test, utoipa::path(post, path = "/v1/images/tag", tag = "images", request_body = TagRequest,
    responses((status = 200, description = "the image", body = ImageEntry))))]
pub(super) async fn tag(api: &Call, wanted: TagRequest) -> Result<ImageEntry, ApiError> {
    let name: Reference = wanted.name.parse().map_err(failed)?;
    let tag = move |images: &swarm_images::Images| {
        images.tag(&named(images, &wanted.source)?, &name).map_err(failed)?;
        images.inspect(&name).map_err(failed)
    };
    let tagged = with_images(api, tag).await?;
    Ok(entry(tagged.summary))
}

fn removed(removed: Removed) -> ImagesRemoved {
    ImagesRemoved {
        untagged: removed.untagged.iter().map(Reference::familiar).collect(),
        deleted: removed.deleted.iter().map(ToString::to_string).collect(),
        space_reclaimed: removed.freed.bytes,
    }
}

/// Removes a name of an image from this node. Removing the last name also removes the image.
///
/// If an id is given, the image is removed with all its names. An image is kept if a service or a task needs it.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/images", tag = "images",
    params(("name" = String, Query, description = "name, id, or unique prefix of the id")),
    responses((status = 200, description = "removed", body = ImagesRemoved))))]
pub(super) async fn remove(api: &Call, name: &str) -> Result<ImagesRemoved, ApiError> {
    let end = Instant::now() + RELEASE_TIMEOUT;
    loop {
        let (name, needed) =
            (name.to_owned(), api.backend.needed_images(&image_names::images(api)?));
        let may_wait = Instant::now() < end;
        let remove = move |images: &swarm_images::Images| {
            images.pin(&needed).map_err(failed)?;
            let name = named(images, &name)?;
            let is_needed = needed.contains(&images.find(&name).map_err(failed)?);
            match images.remove(&name) {
                // No service needs the image, so the node is about to clean up the task that holds it.
                Err(Error::InUse { .. }) if may_wait && !is_needed => Ok(None),
                other => other.map(Some).map_err(failed),
            }
        };
        if let Some(done) = transferring(api, remove).await? {
            return Ok(removed(done));
        }
        sleep(RELEASE_PAUSE).await;
    }
}

/// Removes the images without a name from this node; with `all`, every image that no service or task needs. Also
/// removes the cache mounts of builds, unless they are in use.
#[cfg_attr(test, utoipa::path(post, path = "/v1/images/prune", tag = "images",
    params(("all" = Option<bool>, Query, description = "also images with a name")),
    responses((status = 200, description = "removed", body = ImagesRemoved))))]
pub(super) async fn prune(api: &Call, all: bool) -> Result<ImagesRemoved, ApiError> {
    let needed = api.backend.needed_images(&image_names::images(api)?);
    let all_images = image_names::images(api)?;
    let prune = move |images: &swarm_images::Images| {
        all_images.builder().prune(None);
        images.pin(&needed).map_err(failed)?;
        images.prune(all).map_err(failed)
    };
    Ok(removed(transferring(api, prune).await?))
}

/// Removes cached steps and cache mounts of builds from this node. All images stay.
#[cfg_attr(test, utoipa::path(post, path = "/v1/images/build/prune", tag = "images",
    params(("until" = Option<String>, Query, description = "only entries that were last used before this time")),
    responses((status = 200, description = "removed", body = ImagesRemoved))))]
pub(super) async fn prune_cache(
    api: &Call,
    until: Option<Timestamp>,
) -> Result<ImagesRemoved, ApiError> {
    let until = until.map(|at| SystemTime::UNIX_EPOCH + Duration::from_millis(at.as_millis()));
    let all_images = image_names::images(api)?;
    let prune = move |images: &swarm_images::Images| {
        all_images.builder().prune(until);
        images.prune_steps(until).map_err(failed)
    };
    Ok(removed(Removed { freed: transferring(api, prune).await?, ..Removed::default() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_names_like_in_docker() {
        for (pattern, tag, expected) in [
            ("busybox", "busybox:1.36", true),
            ("busybox:1.*", "busybox:1.36", true),
            ("busy*:*", "busybox:1.36", true),
            ("b*b*x", "busybox:1.36", true),
            ("*", "busybox:1.36", true),
            ("?usybox", "busybox:1.36", true),
            ("busy", "busybox:1.36", false),
            ("*", "team/app:2", false),
            ("team/*", "team/app:2", true),
            ("host:5000/app", "host:5000/app:2", true),
            ("host:5000/app:3", "host:5000/app:2", false),
        ] {
            assert_eq!(refers(pattern, tag), expected, "{pattern} {tag}");
        }
        let many = "*a".repeat(100);
        assert!(
            !fits(&many, &"a".repeat(99)),
            "the pattern needs one more letter than the text has"
        );
    }

    #[test]
    fn a_list_contains_the_items_that_match_its_filters() {
        let image = |tags: &[&str]| ImageEntry {
            id: "sha256:abc".to_owned(),
            repo_tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            repo_digests: Vec::new(),
            platforms: Vec::new(),
            created_at: None,
            size: 0,
        };
        let check = |filters: &str, tags: &[&str], expected: Option<&[&str]>| {
            let filters = Filters::parse(Some(filters), FILTERS).expect("valid filters");
            let found = shown(image(tags), &filters).map(|image| image.repo_tags);
            let expected = expected.map(|tags| image(tags).repo_tags);
            assert_eq!(found, expected, "{filters:?}");
        };
        check("{}", &[], Some(&[]));
        check(r#"{"dangling":["true"]}"#, &[], Some(&[]));
        check(r#"{"dangling":["true"]}"#, &["a:1"], None);
        check(r#"{"dangling":["false"]}"#, &["a:1"], Some(&["a:1"]));
        check(r#"{"reference":["a"]}"#, &["a:1", "b:1"], Some(&["a:1"]));
        check(r#"{"reference":["a"]}"#, &["b:1"], None);
        check(r#"{"id":["ab"]}"#, &["b:1"], Some(&["b:1"]));
        check(r#"{"id":["sha256:b"]}"#, &["b:1"], None);
    }
}
