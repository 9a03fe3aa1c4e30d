//! Replaces the image names of a service by digests.

use std::time::Duration;

use futures::future::join_all;
use swarm_distribution::pull_policy::pull_policy_of;
use swarm_distribution::{NodeImages, Running, not_provided};
use swarm_images::{Credentials, Digest, Error, Login, Reference};
use swarm_model::amendment::Amendment;
use swarm_model::history::SpecRecord;
use swarm_model::id::TaskId;
use swarm_model::inputs::PullPolicy;
use swarm_model::meta::Version;
use swarm_model::namespace::Namespace;
use swarm_model::secret::{ANY_REGISTRY, SecretSpec};
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::view::View;
use tokio::time::timeout;

use super::image_names::{failed, images};
use super::image_transfers::pull_settings;
use super::registry_access::Access;
use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::state::Api;
use crate::types::{ImageName, ImageRequest};

/// Time limit for resolving a name. The limit must stay below 20 s, because the CLI reports after 20 s that the
/// node does not respond.
pub(crate) const PATIENCE: Duration = Duration::from_secs(12);

/// Replaces the image names of a service by their current digests, so that all nodes run the same images. The
/// registries are asked with the logins the caller may use. `before` is the service that is being updated. Also
/// returns a warning for each name that its registry failed to resolve.
///
/// # Errors
/// When a name is invalid, the registry refuses the lookup, or neither a node nor the registry has the image.
pub(crate) async fn pin(
    api: &Api,
    spec: ServiceSpec,
    before: Option<&Service>,
) -> Result<(ServiceSpec, Vec<String>), ApiError> {
    pin_with(api, spec, before, &[], true).await
}

/// The namespace in which `spec` is stored, or will be.
pub(crate) fn namespace_of(api: &Api, spec: &ServiceSpec) -> Namespace {
    let of_request = api.backend.selection().namespace().filter(|_| spec.namespace.is_default());
    of_request.unwrap_or_else(|| spec.namespace.clone())
}

/// The login for `image` among the `secrets` of a request, which are not stored yet.
fn declared_login(
    secrets: &[SecretSpec],
    namespace: &Namespace,
    image: &Reference,
) -> Option<Credentials> {
    let logins = secrets
        .iter()
        .filter(|it| it.namespace == *namespace && it.registry.as_deref() == Some(ANY_REGISTRY));
    let mut texts = logins.map(|it| String::from_utf8_lossy(it.data.as_slice()));
    texts.find_map(|text| Credentials::in_docker(&text, image.registry()).ok()?)
}

/// Like [`pin`], for a request that also declares `secrets`. Without `is_fresh`, a pod takes the images that the
/// cluster has.
pub(crate) async fn pin_with(
    api: &Api,
    mut spec: ServiceSpec,
    before: Option<&Service>,
    secrets: &[SecretSpec],
    is_fresh: bool,
) -> Result<(ServiceSpec, Vec<String>), ApiError> {
    let namespace = before.map_or_else(|| namespace_of(api, &spec), |it| it.spec.namespace.clone());
    if let Some(old) = before.map(|it| &it.spec) {
        // A new image in the template ends its replacement.
        spec.task_metadata.images.retain(|name, image| {
            old.task_metadata.images.get(name) != Some(image)
                || old.task_template.image_of(name) == spec.task_template.image_of(name)
        });
    }
    for (name, image) in &mut spec.task_metadata.images {
        if before.is_none_or(|it| it.spec.task_metadata.images.get(name) != Some(image)) {
            Box::pin(pin_one(
                api,
                &namespace,
                image,
                pull_policy_of(&spec.task_template, name),
                None,
                is_fresh,
            ))
            .await?;
        }
    }
    if spec.task_template.inputs().is_some() {
        Box::pin(pin_at_best(api, &namespace, &mut spec, before, is_fresh)).await?;
        return Ok((spec, Vec::new()));
    }
    let mut warnings = Vec::new();
    let container = spec.task_template.runtime.container();
    let is_standalone = container.is_some_and(|container| container.standalone.is_some());
    for image in spec.task_template.runtime.images_mut() {
        let name: Reference = image.parse().map_err(failed)?;
        if name.digest().is_none() {
            let (images, access) = Access::for_lookup(api, &namespace)?;
            let running = before.and_then(|before| running_in(&api.backend.view(), before, &name));
            let resolve = async {
                let how = match images
                    .tenant()
                    .and_then(|_| declared_login(secrets, &namespace, &name))
                {
                    Some(login) => images.pull_as(&name, Login::Given(login)),
                    None => access.pull(&images, &name).await,
                };
                images.resolve(&name, &how, running).await
            };
            let resolved = timeout(PATIENCE, Box::pin(resolve)).await;
            let (digest, warning) = match resolved.unwrap_or(Err(silent(&name))) {
                Ok(resolved) => resolved,
                Err(error) => match images.here().find(&name) {
                    // `docker run` sends no login. It runs what `docker pull` has fetched with the client's.
                    Ok(digest) if is_standalone && error.is_refusal() => {
                        let name = name.familiar();
                        (digest, Some(format!("using this node's copy of {name}: {error}")))
                    }
                    here => {
                        let at_hand = running.map(|running| running.digest).or(here.ok());
                        return Err(Box::pin(refusal(&images, access, &name, error, at_hand)).await);
                    }
                },
            };
            *image = name.pinned(digest).familiar();
            warnings.extend(warning);
        }
    }
    Ok((spec, warnings))
}

/// Pins the images of a pod that can be found at once. Its nodes look for the others, and its tasks wait.
async fn pin_at_best(
    api: &Api,
    namespace: &Namespace,
    spec: &mut ServiceSpec,
    before: Option<&Service>,
    is_fresh: bool,
) -> Result<(), ApiError> {
    let policies = spec.task_template.inputs().map(|it| it.pull.clone()).unwrap_or_default();
    let mut lookups = Vec::new();
    for image in spec.task_template.runtime.images_mut() {
        // A later digest would replace the tasks.
        let is_kept =
            before.is_some_and(|it| it.spec.task_template.runtime.images().any(|it| it == image));
        if !is_kept {
            let policy = policies.get(image).copied().unwrap_or_default();
            lookups.push(Box::pin(pin_one(api, namespace, image, policy, before, is_fresh)));
        }
    }
    join_all(lookups).await.into_iter().collect()
}

/// Pins the images that an amendment adds to a running pod.
pub(crate) async fn pin_amendment(
    api: &Api,
    id: TaskId,
    new: &mut Amendment,
) -> Result<(), ApiError> {
    let view = api.backend.view();
    let found = view.tasks.get(&id).and_then(|it| Some((it, view.services.get(&it.service)?)));
    let Some((task, service)) = found else { return Ok(()) };
    let (old, mut added) = (task.amendment.clone().unwrap_or_default(), Vec::new());
    for (name, image) in &mut new.images {
        if old.images.get(name) != Some(image) {
            added.push((image, pull_policy_of(&task.template, name)));
        }
    }
    added.extend(
        new.guests.iter_mut().skip(old.guests.len()).map(|it| (&mut it.image, PullPolicy::Missing)),
    );
    for (image, policy) in added {
        pin_one(api, &service.spec.namespace, image, policy, None, false).await?;
    }
    Ok(())
}

/// Pins an image of a pod, if it can be found at once.
async fn pin_one(
    api: &Api,
    namespace: &Namespace,
    image: &mut String,
    policy: PullPolicy,
    before: Option<&Service>,
    is_fresh: bool,
) -> Result<(), ApiError> {
    const WITHIN: Duration = Duration::from_secs(3);
    let Some(name) = image.parse::<Reference>().ok().filter(|it| it.digest().is_none()) else {
        return Ok(());
    };
    let (images, access) = Access::for_lookup(api, namespace)?;
    let running = before.and_then(|it| running_in(&api.backend.view(), it, &name));
    let mut digest = images.at_hand(&name).await;
    if policy == PullPolicy::Always
        || policy == PullPolicy::Missing && (is_fresh || digest.is_none())
    {
        let how = access.pull(&images, &name).await;
        let resolved =
            timeout(if is_fresh { PATIENCE } else { WITHIN }, images.resolve(&name, &how, running))
                .await;
        digest = resolved.ok().and_then(Result::ok).map(|it| it.0).or(digest);
    }
    match (digest, access) {
        (Some(digest), _) => *image = name.pinned(digest).familiar(),
        // The node would look it up with the cluster's login.
        (None, Access::Public) if images.login(&name).await.is_some() => {
            return Err(ApiError::forbidden(format!(
                "{image} needs a login that the caller may not use"
            )));
        }
        (None, _) => {}
    }
    Ok(())
}

/// Looks up the digest that a new service would get for an image's name. Pulls no layer.
#[cfg_attr(test, utoipa::path(post, path = "/v1/images/resolve", tag = "images", request_body = ImageRequest,
    responses((status = 200, description = "the image", body = ImageName))))]
pub(crate) async fn look_up(api: &Call, wanted: ImageRequest) -> Result<ImageName, ApiError> {
    let name: Reference = wanted.name.parse().map_err(failed)?;
    let (images, access) = (images(api)?, Access::of(api));
    let resolve = async {
        let how = pull_settings(&images, access, wanted, &name).await;
        images.resolve(&name, &how, None).await
    };
    let resolved = timeout(PATIENCE, Box::pin(resolve)).await.unwrap_or(Err(silent(&name)));
    let (digest, warning) = resolved.map_err(|error| access.failed(&name, error))?;
    let image = ImageName { name: Some(name.familiar()), id: digest.to_string(), warning };
    Ok(image)
}

/// The response to a failed lookup of `name`. `at_hand` is an image that could run without the registry.
pub(crate) async fn refusal(
    images: &NodeImages,
    access: Access,
    name: &Reference,
    error: Error,
    at_hand: Option<Digest>,
) -> ApiError {
    let mut response = match error {
        Error::Unreachable { .. } => ApiError::unavailable(not_provided(name, &error)),
        error => access.failed(name, error),
    };
    let by_digest = at_hand.map(|digest| {
        let image = name.pinned(digest).familiar();
        format!("to use the image that the cluster has, which may be outdated, name it {image}")
    });
    if let Some(hint) = images.on_worker(name).await.or(by_digest) {
        response.message = format!("{}; {hint}", response.message);
    }
    response
}

/// The image that `service` runs under `name`.
fn running_in(view: &View, service: &Service, name: &Reference) -> Option<Running> {
    let digest = pinned_in(&service.spec, name)?;
    let history = view.histories.get(&service.id);
    let since = history.and_then(|history| pinned_since(history.records(), name, digest));
    // A service has no history before its first update.
    Some(Running { digest, since: since.unwrap_or(service.template_version) })
}

/// The version of the last change in `records` that gave the image `name` its current `digest`.
fn pinned_since(records: &[SpecRecord], name: &Reference, digest: Digest) -> Option<Version> {
    let same = records.iter().rev().take_while(|it| pinned_in(&it.spec, name) == Some(digest));
    same.map(|record| record.version).min()
}

/// The digest that `spec` has for the image `name`.
fn pinned_in(spec: &ServiceSpec, name: &Reference) -> Option<Digest> {
    spec.task_template.runtime.images().find_map(|image| {
        let used = image.parse::<Reference>().ok()?;
        used.digest().filter(|_| used.tagged().as_ref() == Some(name))
    })
}

/// The error for a registry that has not responded in time.
pub(crate) fn silent(name: &Reference) -> Error {
    let why = format!("no answer within {} s", PATIENCE.as_secs());
    Error::Unreachable { registry: name.registry().to_owned(), why }
}

/// Warnings about the image names of `spec` that another manager would resolve differently.
pub(crate) async fn warnings(api: &Api, spec: &ServiceSpec) -> Vec<String> {
    let Ok((images, _access)) = Access::for_lookup(api, &namespace_of(api, spec)) else {
        return Vec::new();
    };
    let mut asked = Vec::new();
    for image in spec.task_template.runtime.images() {
        asked.push(images.conflict(image));
    }
    join_all(asked).await.into_iter().flatten().collect()
}

/// For each image of `spec` whose name has not changed, reuses the digest from `before`.
pub(crate) fn keep_pins(spec: &mut ServiceSpec, before: &ServiceSpec) {
    let name = |text: &str| text.parse::<Reference>().ok();
    // New labels replace the tasks anyway. The digest is what they get if the registry fails later.
    let [old, new] =
        [before, &*spec].map(|it| it.task_template.runtime.container().map(|it| &it.labels));
    let policies = spec
        .task_template
        .inputs()
        .filter(|_| old != new)
        .map(|it| it.pull.clone())
        .unwrap_or_default();
    for image in spec.task_template.runtime.images_mut() {
        if policies.get(image) == Some(&PullPolicy::Always) {
            continue;
        }
        let new = name(image.as_str()).filter(|new| new.digest().is_none());
        let same =
            |old: &&String| new.is_some() && name(old.as_str()).and_then(|old| old.tagged()) == new;
        if let Some(old) = before.task_template.runtime.images().find(same) {
            image.clone_from(old);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_model::container::ContainerSpec;
    use swarm_model::fuzz::sample;
    use swarm_model::history::Cause;
    use swarm_model::runtime::RuntimeSpec;
    use swarm_model::service::ServiceMode;
    use swarm_model::units::Timestamp;

    use super::*;

    #[test]
    fn a_registry_that_hangs_is_named() {
        let name: Reference = "localhost:5000/app:1".parse().expect("a name");
        let told = not_provided(&name, &silent(&name));
        assert!(told.contains("registry localhost:5000 cannot be reached: no answer"), "{told}");
    }

    fn spec(image: &str) -> ServiceSpec {
        let mut spec = sample::service(ServiceMode::Global {});
        let container = ContainerSpec { image: image.to_owned(), ..Default::default() };
        spec.task_template.runtime = RuntimeSpec::Container(Box::new(container));
        spec
    }

    #[test]
    fn a_service_has_its_image_since_the_digest_last_changed() {
        let name: Reference = "app:1".parse().expect("a name");
        let (one, two) = (Digest::of(b"one"), Digest::of(b"two"));
        let records = [(1, one), (2, two), (3, one), (4, one)].map(|(at, digest)| SpecRecord {
            version: Version(at),
            template_version: Version(at),
            spec: Arc::new(spec(&name.pinned(digest).familiar())),
            at: Timestamp::from_millis(at),
            by: None,
            cause: Cause::Updated,
            proven: false,
        });
        assert_eq!(pinned_since(&records, &name, one), Some(Version(3)));
    }

    #[test]
    fn a_digest_stays_while_the_name_is_the_same() {
        let digest = format!("@sha256:{}", "a".repeat(64));
        let pinned = |name: &str| format!("{name}{digest}");
        for (new, before, expected) in [
            ("nginx", pinned("nginx:latest"), pinned("nginx:latest")),
            ("docker.io/library/nginx:1.27", pinned("nginx:1.27"), pinned("nginx:1.27")),
            ("nginx:1.28", pinned("nginx:1.27"), "nginx:1.28".to_owned()),
            ("nginx", pinned("nginx"), "nginx".to_owned()),
        ] {
            let mut spec_of_file = spec(new);
            let running = pinned_in(&spec(&before), &new.parse().expect("a name"));
            assert_eq!(running.is_some(), expected == before, "{new}");
            keep_pins(&mut spec_of_file, &spec(&before));
            assert_eq!(spec_of_file, spec(&expected), "{new}");
        }
    }
}
