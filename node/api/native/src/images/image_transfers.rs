//! Transfers of images: from and to registries, and as archives.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use axum::body::Body;
use futures::{FutureExt as _, stream};
use swarm_distribution::NodeImages;
use swarm_images::{
    Credentials, Digest, ImageConfig, Login, Progress, Pull, Push, Reference, Report,
};
use tokio::sync::mpsc;

use super::image_names::{failed, images, named, transferring, with_images};
use super::registries::credentials;
use super::registry_access::Access;
use crate::errors::ApiError;
use crate::serving::answer::Lines;
use crate::serving::archives::{BodyReader, written};
use crate::serving::call::Call;
use crate::serving::request::Params;
use crate::types::{ImageLine, ImageName, ImageProgress, ImageRequest};

/// Maximum number of progress lines that are queued for a client. While the queue is full, progress is not
/// reported.
const LINES: usize = 256;

fn image(name: Option<&Reference>, digest: Digest) -> ImageName {
    ImageName { name: name.map(Reference::familiar), id: digest.to_string(), warning: None }
}

/// Pulls an image to this node, from its registry or from other nodes that have it.
///
/// The pull is cancelled when the client disconnects; the next pull reuses the downloaded parts.
#[cfg_attr(test, utoipa::path(post, path = "/v1/images/pull", tag = "images", request_body = ImageRequest,
    params(("fresh" = Option<bool>, Query,
        description = "if the registry does not provide the image, fail instead of using \
            an image that was loaded on this node")),
    responses((status = 200, description = "progress; the last line is the image, or an error",
            body = ImageLine, content_type = "application/x-ndjson"))))]
pub(crate) async fn pull(
    api: &Call,
    is_fresh: bool,
    wanted: ImageRequest,
) -> Result<Lines<ImageLine>, ApiError> {
    let access = Access::of(api);
    let (images, name) = (images(api)?, parse(&wanted.name)?);
    Ok(with_progress(api, move |report| async move {
        let _permit = images.transfer_permit().await;
        let how = pull_settings(&images, access, wanted, &name).await;
        let how = Pull { progress: Some(report), ..how };
        let pulled = images.fetch(&name, &how, is_fresh).await;
        let digest = pulled.map_err(|error| access.failed(&name, error))?;
        Ok(image(Some(&name), digest))
    }))
}

/// Pushes an image from this node to the registry that the image's name specifies.
#[cfg_attr(test, utoipa::path(post, path = "/v1/images/push", tag = "images", request_body = ImageRequest,
    responses((status = 200, description = "progress; the last line is the image, or an error",
            body = ImageLine, content_type = "application/x-ndjson"))))]
pub(crate) async fn push(api: &Call, wanted: ImageRequest) -> Result<Lines<ImageLine>, ApiError> {
    let (images, name) = (images(api)?, parse(&wanted.name)?);
    Ok(with_progress(api, |report| async move {
        let _permit = images.transfer_permit().await;
        let login = match own_login(wanted, &name) {
            Some(login) => Login::Given(login),
            None => images.login(&name).await.into(),
        };
        let source = images.pull(&images.here().source_of(&name)).await;
        let how = Push { login, progress: Some(report), source };
        let pushed = images.here().push(&name, &how).await.map_err(failed)?;
        Ok(ImageName { warning: pushed.warning, ..image(Some(&name), pushed.digest) })
    }))
}

/// The settings for reading the image `name` from its registry on behalf of `request`.
pub(crate) async fn pull_settings(
    images: &NodeImages,
    access: Access,
    request: ImageRequest,
    name: &Reference,
) -> Pull {
    // A pull with the request's own login would also use this machine's logins for mirrors. The request's login is
    // therefore accepted only from callers who may use the machine's logins.
    match own_login(request, name).filter(|_login| access == Access::Logins) {
        Some(login) => images.pull_as(name, Login::Given(login)),
        None => access.pull(images, name).await,
    }
}

/// The login in a request, if that login is for the registry of `name`.
fn own_login(request: ImageRequest, name: &Reference) -> Option<Credentials> {
    request.login.filter(|login| login.registry == name.registry()).map(credentials)
}

fn parse(name: &str) -> Result<Reference, ApiError> {
    name.parse().map_err(failed)
}

/// Runs `work` while the client is connected, and sends the client the progress and the result.
fn with_progress<F>(api: &Call, work: impl FnOnce(Report) -> F) -> Lines<ImageLine>
where
    F: Future<Output = Result<ImageName, ApiError>> + Send + 'static,
{
    let (lines, progress) = mpsc::channel(LINES);
    let work = work(report(lines.clone())).boxed();
    // The transfer runs in its own task, so that a slow client does not delay other pulls that wait for the same
    // layers.
    api.tasks.spawn("image transfer", async move {
        let done = tokio::select! {
            done = work => done,
            () = lines.closed() => return,
        };
        // The client may be gone.
        let _unheard = lines.send(done.map(ImageLine::Done)).await;
    });
    let lines =
        stream::unfold(progress, |mut progress| async { Some((progress.recv().await?, progress)) });
    api.lines(lines)
}

/// Returns a callback that sends the progress of each part of the image, such as a layer, to `lines`, at most once
/// per percent.
fn report(lines: mpsc::Sender<Result<ImageLine, ApiError>>) -> Report {
    let steps = Mutex::<BTreeMap<Digest, u64>>::default();
    Arc::new(move |Progress { digest, done, size }| {
        let step = done.saturating_mul(100).checked_div(size).unwrap_or(100);
        let mut steps = steps.lock().unwrap_or_else(PoisonError::into_inner);
        if steps.insert(digest, step) != Some(step) {
            let line = ImageProgress { part: digest.to_string(), done, size };
            // A client that is too slow misses some lines.
            let _full = lines.try_send(Ok(ImageLine::Progress(line)));
        }
    })
}

/// Loads the images of an archive, as written by `docker save` or by image builders.
#[cfg_attr(test, utoipa::path(post, path = "/v1/images/load", tag = "images",
    request_body(content = Vec<u8>, description = "the archive, which may be compressed",
        content_type = "application/x-tar"),
    responses((status = 200, description = "the images", body = [ImageName]))))]
pub(crate) async fn load(api: &Call, archive: Body) -> Result<Vec<ImageName>, ApiError> {
    let tasks = api.tasks.clone();
    let load = move |images: &swarm_images::Images| {
        images.load(BodyReader::new(archive, &tasks)).map_err(failed)
    };
    let loaded = transferring(api, load).await?;
    let loaded = loaded.iter().map(|loaded| image(loaded.name.as_ref(), loaded.digest));
    Ok(loaded.collect::<Vec<_>>())
}

/// Creates an image from an archive of files in the format of `docker export`.
#[cfg_attr(test, utoipa::path(post, path = "/v1/images/import", tag = "images",
    params(("name" = String, Query, description = "the name of the image"),
        ("config" = Option<String>, Query, description = "its `Config` as JSON: `Cmd`, `Env` and so on"),
        ("dated" = Option<bool>, Query, description = "give the image the current date, and thus a new id")),
    request_body(content = Vec<u8>, description = "the archive, which may be compressed",
        content_type = "application/x-tar"),
    responses((status = 200, description = "the image", body = ImageName))))]
pub(crate) async fn import(
    api: &Call,
    name: &str,
    config: ImageConfig,
    is_dated: bool,
    archive: Body,
) -> Result<ImageName, ApiError> {
    let name = parse(name)?;
    let created = is_dated.then(|| api.backend.now().to_string());
    let tasks = api.tasks.clone();
    let import = move |images: &swarm_images::Images| {
        let archive = BodyReader::new(archive, &tasks);
        let digest = images.import_at(archive, &name, config, created).map_err(failed)?;
        Ok(image(Some(&name), digest))
    };
    transferring(api, import).await
}

/// Returns images of this node as an archive, which `load` and Docker can read.
#[cfg_attr(test, utoipa::path(get, path = "/v1/images/save", tag = "images",
    params(("name" = Vec<String>, Query,
        description = "name, id, or unique prefix of the id; may be repeated")),
    responses((status = 200, description = "the archive", body = Vec<u8>,
            content_type = "application/x-tar"))))]
pub(crate) async fn save(api: &Call, names: Vec<&str>) -> Result<Body, ApiError> {
    let names: Vec<_> = names.into_iter().map(str::to_owned).collect();
    if names.is_empty() {
        return Err(ApiError::invalid(
            "the parameter `name` is missing: give the name of an image",
        ));
    }
    let find = move |images: &swarm_images::Images| {
        names.iter().map(|name| named(images, name)).collect::<Result<Vec<_>, _>>()
    };
    let names = with_images(api, find).await?;
    let permit = images(api)?.transfer_permit().await;
    let images = images(api)?.here().clone();
    let archive = written(&api.tasks, move |to| {
        let _permit = permit;
        images.save(&names, to).map_err(Box::new)
    });
    archive.await.map_err(|error| failed(*error))
}

/// The parameter `config` of an import.
pub(crate) fn config(params: &Params) -> Result<ImageConfig, ApiError> {
    let config = serde_json::from_str(params.text("config").unwrap_or("{}"));
    config.map_err(|error| ApiError::invalid(format!("parameter config: {error}")))
}
