//! Warns when an image declares volumes (`VOLUME`) and the service does not persist their data.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_images::Reference;
use swarm_model::actor::Actor;
use swarm_model::mount::Mount;
use swarm_model::service::ServiceSpec;

use super::image_names::images;
use super::registry_access::Access;
use super::state::Api;

/// How long a request waits for the configuration of an image that this node does not have.
const PATIENCE: Duration = Duration::from_secs(3);

/// A warning if the image declares volumes whose data would be deleted with each task. If the image's
/// configuration has to come from a registry, the request uses only logins that `caller` may use.
pub(super) async fn warning(api: &Api, caller: &Actor, spec: &ServiceSpec) -> Option<String> {
    let container = spec.task_template.runtime.container()?;
    let name: Reference = container.image.parse().ok()?;
    let images = images(api).ok()?;
    let defaults = async {
        let how = Access::of(api, caller).pull(&images, &name).await;
        images.here().defaults(&name, &how).await
    };
    let volumes = tokio::time::timeout(PATIENCE, defaults).await.ok()?.ok()?.volumes;
    let paths = unmounted(&volumes, &container.program.mounts);
    let first = paths.first()?;
    let (all, name) = (paths.join(", "), &spec.name);
    Some(format!(
        "files in {all} are lost when a task is replaced: keep them with \
         --mount type=volume,source={name},target={first}"
    ))
}

fn unmounted<'a>(volumes: &'a BTreeSet<String>, mounts: &[Mount]) -> Vec<&'a str> {
    let is_at = |mount: &Mount, path: &str| {
        mount.target.trim_end_matches('/') == path.trim_end_matches('/')
    };
    let paths = volumes.iter().map(String::as_str);
    paths.filter(|path| !mounts.iter().any(|mount| is_at(mount, path))).collect()
}
