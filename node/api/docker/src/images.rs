//! `/images`: lists, inspects, tags and removes the images of this node. Pull and push are in `transfers`.

use std::collections::{BTreeMap, BTreeSet};

use http::StatusCode;
use serde_json::{Value, json};
use swarm_images::Reference;
use swarm_model::clock::Clock as _;
use swarm_model::ordering::OrderBy as _;
use swarm_model::service::Service;
use swarm_native::types::{ImageDetails, ImageEntry, ImagesRemoved, TagRequest};
use swarm_net::clock::SystemClock;

use super::call::Call;
use super::error::Error;
use super::events::journal;
use super::filters::Filters;
use super::in_use;
use super::node::Node;
use super::reply::{self, Reply};
use super::version::Version;

/// The first version of Docker's API without `VirtualSize`.
const WITHOUT_VIRTUAL_SIZE: Version = Version(1, 44);
/// The first version of Docker's API without `Container` and `ContainerConfig`.
const WITHOUT_CONTAINER: Version = Version(1, 45);

/// Rewords the error for a missing image, because clients start a pull only if they recognize Docker's wording.
pub(crate) fn missing(name: &str) -> impl Fn(Error) -> Error {
    move |error| match error.is_not_found() {
        true => Error::not_found(format!("No such image: {name}")),
        false => error,
    }
}

/// Reads an image of this node.
///
/// # Errors
/// When no image has this name or id.
pub(crate) async fn find(node: &Node, name: &str) -> Result<ImageDetails, Error> {
    node.ask().image(name).await.map_err(missing(name))
}

/// The name of an image without its tag and digest.
fn repository(name: &str) -> &str {
    Reference::split(name).0
}

/// The name of an image without the default registry.
pub(crate) fn familiar(name: &str) -> String {
    name.parse::<Reference>().map_or_else(|_invalid| name.to_owned(), |it| it.familiar())
}

/// The digests of an image in Docker's form, which has no tag.
fn repo_digests(image: &ImageEntry) -> Vec<String> {
    let shown = |name: &String| match Reference::split(name) {
        (repository, _tag, Some(digest)) => format!("{repository}@{digest}"),
        (_, _, None) => name.clone(),
    };
    image.repo_digests.iter().map(shown).collect()
}

/// An entry of the image list.
pub(crate) fn to_docker(image: &ImageEntry) -> Value {
    json!({
        "Id": image.id,
        "ParentId": "",
        "RepoTags": image.repo_tags,
        "RepoDigests": repo_digests(image),
        "Created": image.created_at.map_or(0, |at| at.as_millis() / 1000),
        "Size": image.size,
        "SharedSize": -1,
        "Labels": {},
        "Containers": -1,
    })
}

/// Repeats the `Size` of an image as `VirtualSize`, if the API of this `version` has that field.
pub(crate) fn add_virtual_size(version: Version, shown: &mut Value) {
    if version < WITHOUT_VIRTUAL_SIZE {
        shown["VirtualSize"] = shown["Size"].clone();
    }
}

/// The images that pass the filters, each with its labels.
async fn filtered(
    node: &Node,
    mut filters: Filters,
) -> Result<Vec<(ImageEntry, BTreeMap<String, String>)>, Error> {
    let until = filters.take_until(SystemClock.now())?;
    let (mut before, mut since) = (Vec::from_iter(until), Vec::new());
    for (key, times) in [("before", &mut before), ("since", &mut since)] {
        for name in filters.take(key) {
            times.push(find(node, &name).await?.image.created_at.unwrap_or_default());
        }
    }
    let mut native = filters.clone();
    native.take("label");
    native.take("label!");
    let mut found = Vec::new();
    for image in node.ask().images(Some(&native.to_text())).await? {
        // An image from `swarm image import` has no date. Such an image may be new, so `prune` must not treat it
        // as old.
        if until.is_some() && image.created_at.is_none() {
            continue;
        }
        let created = image.created_at.unwrap_or_default();
        if before.iter().any(|time| created >= *time) || since.iter().any(|time| created <= *time) {
            continue;
        }
        // The lookup fails if the image was just removed, or has no variant for this node. The image then counts
        // as having no labels.
        let labels = find(node, &image.id).await.map(|it| it.config.labels).unwrap_or_default();
        if filters.admits_labels(&labels) {
            found.push((image, labels));
        }
    }
    Ok(found)
}

/// Removes the digests of the repositories in which `image` has no tag.
fn keep_tagged_digests(image: &mut ImageEntry) {
    let tags = &image.repo_tags;
    image.repo_digests.retain(|name| tags.iter().any(|tag| repository(tag) == repository(name)));
}

/// Lists images.
pub(crate) async fn list(call: &Call) -> Result<Reply, Error> {
    let mut filters = Filters::of(&call.query)?;
    // Clients before API 1.41 send the image name in the parameter `filter`.
    if let Some(name) = call.query.text("filter") {
        filters.add("reference", name);
    }
    let is_by_name = !filters.clone().take("reference").is_empty();
    let mut found = filtered(&call.node, filters).await?;
    if is_by_name {
        // The native API filters only the tags, but clients also print a row for the repository of each digest.
        for (image, _labels) in &mut found {
            keep_tagged_digests(image);
        }
    }
    found.order_by_key(|(image, _)| std::cmp::Reverse(image.created_at));
    let shown = found.iter().map(|(image, labels)| {
        let mut shown = to_docker(image);
        shown["Labels"] = json!(labels);
        add_virtual_size(call.version, &mut shown);
        shown
    });
    reply::ok(&shown.collect::<Vec<_>>())
}

/// Lists the steps that built an image, the newest one first.
pub(crate) async fn history(call: &Call, name: &str) -> Result<Reply, Error> {
    let image = find(&call.node, name).await?.image;
    let steps = call.node.ask().image_history(&image.id).await?;
    let shown = steps.iter().rev().enumerate().map(|(age, step)| {
        // Only the newest step has an image id, because swarm keeps no intermediate images.
        let (id, tags) =
            if age == 0 { (&*image.id, Some(&image.repo_tags)) } else { ("<missing>", None) };
        json!({
            "Id": id,
            "Tags": tags,
            "Created": step.created_at.map_or(0, |at| at.as_millis() / 1000),
            "CreatedBy": step.created_by,
            "Size": step.size,
            "Comment": step.comment,
        })
    });
    reply::ok(&shown.collect::<Vec<_>>())
}

/// Shows one image.
pub(crate) async fn inspect(call: &Call, name: &str) -> Result<Reply, Error> {
    let ImageDetails { image, config, layers, parent, author, comment } =
        find(&call.node, name).await?;
    let own = format!("linux/{}", super::system::architecture());
    let platform =
        image.platforms.iter().find(|it| it.starts_with(&own)).or(image.platforms.first());
    let mut platform = platform.map_or("", String::as_str).split('/');
    let mut shown = json!({
        "Cmd": null,
        "Entrypoint": null,
        "Env": null,
        "Labels": null,
        "Volumes": null,
        "User": "",
        "WorkingDir": "",
        "OnBuild": null,
        "Hostname": "", "Domainname": "", "Image": "",
        "AttachStdin": false, "AttachStdout": false, "AttachStderr": false,
        "Tty": false, "OpenStdin": false, "StdinOnce": false,
    });
    for (name, value) in json!(config).as_object().into_iter().flatten() {
        shown[name] = value.clone();
    }
    let mut whole = json!({
        "Id": image.id,
        "RepoTags": image.repo_tags,
        "RepoDigests": repo_digests(&image),
        "Parent": parent,
        "Comment": comment,
        "Author": author,
        "DockerVersion": "",
        "Created": image.created_at.unwrap_or_default(),
        "Os": platform.next(),
        "Architecture": platform.next(),
        "Size": image.size,
        "Config": shown,
        "GraphDriver": { "Name": "swarm", "Data": null },
        "RootFS": { "Type": "layers", "Layers": layers },
        // The node does not record when an image was tagged. Compose shows this time as the creation time.
        "Metadata": { "LastTagTime": image.created_at.unwrap_or_default() },
    });
    add_virtual_size(call.version, &mut whole);
    if call.version < WITHOUT_CONTAINER {
        // Compose 1 reads the image's volumes from this field when it recreates a container.
        whole["ContainerConfig"] = shown;
        whole["Container"] = json!("");
    }
    reply::ok(&whole)
}

fn removals(removed: &ImagesRemoved) -> Vec<Value> {
    let untagged = removed.untagged.iter().map(|name| json!({ "Untagged": name }));
    untagged.chain(removed.deleted.iter().map(|id| json!({ "Deleted": id }))).collect()
}

/// Removes a tag or an image, and records the events.
async fn delete(node: &Node, name: &str) -> Result<ImagesRemoved, Error> {
    let id = find(node, name).await.map_or_else(|_unknown| name.to_owned(), |it| it.image.id);
    let removed = node.ask().remove_image(name).await?;
    for _name in &removed.untagged {
        journal::image(node, "untag", &id, &id).await;
    }
    for id in &removed.deleted {
        journal::image(node, "delete", id, id).await;
    }
    Ok(removed)
}

/// Whether `name` is the id of `image`, and the image has tags in several repositories.
fn needs_force(image: &ImageEntry, name: &str) -> bool {
    let repositories: BTreeSet<_> = image.repo_tags.iter().map(|tag| repository(tag)).collect();
    let digits = image.id.trim_start_matches("sha256:");
    let is_tag = image.repo_tags.contains(&format!("{name}:latest"));
    repositories.len() > 1 && !is_tag && digits.starts_with(name.trim_start_matches("sha256:"))
}

/// Removes a tag or an image. An image that a container or service uses is kept, even with `force`.
pub(crate) async fn remove(call: &Call, name: &str) -> Result<Reply, Error> {
    if !call.query.flag("force")
        && find(&call.node, name).await.is_ok_and(|it| needs_force(&it.image, name))
    {
        return Err(Error::conflict(format!(
            "conflict: unable to delete {name} (must be forced) - image is referenced in multiple repositories"
        )));
    }
    let error = match delete(&call.node, name).await {
        Ok(removed) => return reply::ok(&removals(&removed)),
        Err(error) => missing(name)(error),
    };
    let Ok(ImageDetails { image, .. }) = find(&call.node, name).await else { return Err(error) };
    let uses =
        |service: &Service| service.template.runtime.images().any(|it| it.ends_with(&image.id));
    Err(in_use::explain(&call.node, error, &format!("image {name}"), uses).await)
}

/// Removes unused images; by default only untagged ones.
pub(crate) async fn prune(call: &Call) -> Result<Reply, Error> {
    let mut filters = Filters::of(&call.query)?;
    filters.allow(&["dangling", "label", "label!", "until"])?;
    filters.only("dangling", &["true", "1", "false", "0"])?;
    let all = filters.take("dangling").iter().any(|it| matches!(it.as_str(), "false" | "0"));
    if !all {
        filters.add("dangling", "true");
    }
    // The native route for pruning also clears the build cache, which Docker keeps.
    let removed = remove_unused(&call.node, filters).await?;
    reply::ok(
        &json!({ "ImagesDeleted": removals(&removed), "SpaceReclaimed": removed.space_reclaimed }),
    )
}

/// Removes the images that pass the filters, except those in use.
async fn remove_unused(node: &Node, filters: Filters) -> Result<ImagesRemoved, Error> {
    let mut all = ImagesRemoved::default();
    for (image, _labels) in filtered(node, filters).await? {
        match delete(node, &image.id).await {
            Ok(one) => {
                all.untagged.extend(one.untagged);
                all.deleted.extend(one.deleted);
                all.space_reclaimed += one.space_reclaimed;
            }
            Err(error) if error.status == StatusCode::CONFLICT || error.is_not_found() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(all)
}

/// Joins a repository and the parameter `tag`, which is a tag or a digest.
pub(crate) fn tagged(call: &Call, repository: &str) -> String {
    match call.query.text("tag") {
        None => repository.to_owned(),
        Some(digest) if digest.contains(':') => format!("{repository}@{digest}"),
        Some(tag) => format!("{repository}:{tag}"),
    }
}

/// Adds a tag to an image.
pub(crate) async fn tag(call: &Call, source: &str) -> Result<Reply, Error> {
    let name = tagged(call, call.query.text("repo").unwrap_or_default());
    let request = TagRequest { source: source.to_owned(), name };
    let image = call.node.ask().tag_image(request.clone()).await.map_err(missing(source))?;
    journal::image(&call.node, "tag", &image.id, &familiar(&request.name)).await;
    Ok(reply::empty(StatusCode::CREATED))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(tags: &[&str]) -> ImageEntry {
        ImageEntry {
            id: "sha256:abc1".to_owned(),
            repo_tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            repo_digests: vec!["host:5000/app:1@sha256:abc1".to_owned()],
            platforms: Vec::new(),
            created_at: None,
            size: 1,
        }
    }

    #[test]
    fn removing_several_repositories_by_id_needs_force() {
        let shared = image(&["app:1", "abc:latest"]);
        let names = ["ab", "sha256:abc1", "app:1", "abc"];
        assert_eq!(names.map(|name| needs_force(&shared, name)), [true, true, false, false]);
        assert!(!needs_force(&image(&["app:1", "app:2"]), "ab"));
    }

    #[test]
    fn a_list_by_name_has_no_digests_of_other_repositories() {
        for (tag, count) in [("host:5000/app:2", 1), ("app:1", 0)] {
            let mut found = image(&[tag]);
            keep_tagged_digests(&mut found);
            assert_eq!(found.repo_digests.len(), count, "{tag}");
        }
    }

    #[test]
    fn a_repo_digest_has_no_tag() {
        assert_eq!(to_docker(&image(&[]))["RepoDigests"], json!(["host:5000/app@sha256:abc1"]));
    }
}
