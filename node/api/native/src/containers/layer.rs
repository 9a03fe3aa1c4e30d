//! The routes that read the writable layer of a standalone container. They list the container's changes, report
//! the size of the changes, export all files as an archive, and create a new image. The container may be running.

use axum::body::Body;
use swarm_access::Action;
use swarm_access::resources::{CREATE, IMAGES};
use swarm_build::{Commit, ContainerFiles, Error};
use swarm_images::{Images, Reference};
use swarm_runtime::blocking::Blocking;
use swarm_runtime::process::allocator::Allocator;
use tokio::sync::oneshot;

use super::target::Target;
use crate::budget;
use crate::errors::ApiError;
use crate::images::image_names::{self, images_in};
use crate::monitoring::disk_usage;
use crate::serving::archives::written;
use crate::serving::call::Call;
use crate::types::{CommitRequest, FileChange, ImageName};

fn failed(error: Error) -> ApiError {
    match error {
        Error::Invalid(why) => ApiError::invalid(why),
        Error::Failed(_) | Error::OverQuota(_) | Error::Cancelled => {
            ApiError::internal(error.to_string())
        }
    }
}

/// Returns a blocking function that opens the files of a container and passes them to its argument `work`. `verb`
/// names the operation in the error for a container that is not standalone. The function is one of a tenant's
/// transfers until it has run, even if the client leaves.
async fn with_files<T, W>(
    target: &Target,
    verb: &str,
) -> Result<impl FnOnce(W) -> Result<T, Error> + use<T, W>, ApiError>
where
    W: FnOnce(&ContainerFiles, &Images) -> Result<T, Error>,
{
    target.found.check_standalone(verb)?;
    let (local, images) =
        (target.local()?, images_in(&target.api, &target.found.service.spec.namespace)?);
    let (service, permit) = (target.found.service.clone(), images.transfer_permit().await);
    Ok(move |work: W| {
        let _permit = permit;
        let (images, runtime) = (images.here(), &service.template.runtime);
        let name = runtime.container().map_or("", |container| &container.image);
        let image = images.image(images.find(&name.parse()?)?)?;
        let layer = local.layer(service.id).map_err(Error::Failed)?;
        let mounts = runtime.program().mounts.iter().map(|it| it.target.clone()).collect();
        let files = ContainerFiles { image, layer: layer.as_ref().map(|it| it.path()), mounts };
        let (_memory, done) = (images.memory().enter(), work(&files, images));
        Allocator::trim();
        done
    })
}

/// Lists the files of a standalone container that differ from its image.
#[cfg_attr(test, utoipa::path(get, path = "/v1/containers/{ref}/changes", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 200, description = "the changes; a directory is listed before its entries",
            body = [FileChange]))))]
pub(crate) async fn changes(api: &Call, reference: &str) -> Result<Vec<FileChange>, ApiError> {
    let target = Target::find(api, reference).await?;
    let open = with_files(&target, "compare the files of").await?;
    let list = move || open(|files: &ContainerFiles, _: &Images| files.changes());
    let changes = Blocking::Threads.run(list).await.map_err(failed)?.into_iter();
    let changes = changes.map(|(path, kind)| FileChange { path: path.display().to_string(), kind });
    Ok(changes.collect::<Vec<_>>())
}

/// Adds up the sizes of the files that a container has added or modified.
#[cfg_attr(test, utoipa::path(get, path = "/v1/containers/{ref}/size", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 200, description = "bytes", body = u64))))]
pub(crate) async fn size(api: &Call, reference: &str) -> Result<u64, ApiError> {
    let target = Target::find(api, reference).await?;
    if let Some(task) = target.found.of_service().map(|task| task.id) {
        let dir = target.api.backend.facts().data_dir;
        let measure = move || disk_usage::of_layer(&dir, task);
        return Ok(budget::blocking(&target.api.backend, measure).await);
    }
    let open = with_files(&target, "measure the files of").await?;
    let measure = move || open(|files: &ContainerFiles, _: &Images| files.size());
    Blocking::Threads.run(measure).await.map_err(failed)
}

/// Returns all files of a standalone container as an archive. The files of mounts are not included.
#[cfg_attr(test, utoipa::path(get, path = "/v1/containers/{ref}/export", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 200, description = "the archive", body = Vec<u8>, content_type = "application/x-tar"))))]
pub(crate) async fn export(api: &Call, reference: &str) -> Result<Body, ApiError> {
    let target = Target::find(api, reference).await?;
    let open = with_files(&target, "export").await?;
    let archive = written(&target.api.tasks, move |mut to| {
        open(move |files: &ContainerFiles, _: &Images| files.export(&mut to))
    });
    archive.await.map_err(failed)
}

/// Creates an image from the files of a standalone container. The files of mounts are not included.
#[cfg_attr(test, utoipa::path(post, path = "/v1/containers/{ref}/commit", tag = "containers",
    request_body = CommitRequest,
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 201, description = "the image", body = ImageName))))]
pub(crate) async fn commit(
    api: &Call,
    reference: &str,
    request: Box<CommitRequest>,
) -> Result<ImageName, ApiError> {
    let target = Target::find(api, reference).await?;
    target.api.backend.rights().check(&Action::new(
        CREATE,
        IMAGES,
        Some(&target.found.service.spec.namespace),
    ))?;
    let CommitRequest { name, config, changes, author, comment, pause } = *request;
    let name =
        name.map(|name| name.parse::<Reference>().map_err(image_names::failed)).transpose()?;
    if name.as_ref().is_some_and(|name| name.digest().is_some()) {
        return Err(ApiError::invalid("the name of a new image cannot contain a digest"));
    }
    let config = config.map(serde_json::from_value).transpose();
    let config = config.map_err(|error| ApiError::invalid(format!("Config: {error}")))?;
    let (shown, now) = (name.as_ref().map(Reference::familiar), target.api.backend.now());
    let commit = Box::new(Commit { name, config, changes, author, comment, now });
    let open = with_files(&target, "commit").await?;
    let store =
        move || open(|files: &ContainerFiles, images: &Images| files.commit(images, *commit));
    let (local, task) = (target.local()?, target.running().ok().filter(|_task| pause));
    let (done, stored) = oneshot::channel();
    let commits = target.api.commits.clone();
    // Run the commit in its own task, so that the container is unpaused even if the client disconnects.
    target.api.tasks.spawn("container commit", async move {
        let result = async {
            let Some(task) = task else { return Blocking::Threads.run(store).await };
            // Run one commit at a time, so that an earlier commit cannot unpause the container during this commit.
            let _turn = commits.acquire().await.expect("the semaphore is never closed");
            let was_running = local.pause_for_commit(task).await.map_err(Error::Failed)?;
            let stored = Blocking::Threads.run(store).await;
            if was_running {
                local.end_commit().await;
            }
            stored
        };
        drop(done.send(result.await));
    });
    let digest = stored.await.map_err(|_panic| ApiError::internal("the commit has crashed"))?;
    let id = digest.map_err(failed)?.to_string();
    Ok(ImageName { name: shown, id, warning: None })
}
