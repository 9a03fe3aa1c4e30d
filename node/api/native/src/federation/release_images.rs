//! Pins the images of a release, with the store and the logins that the caller has in the fleet's namespace.

use std::collections::{BTreeMap, BTreeSet};

use futures::FutureExt as _;
use futures::future::try_join_all;
use swarm_images::Reference;
use swarm_model::namespace::Namespace;
use tokio::time::timeout;

use crate::errors::ApiError;
use crate::images::image_names::failed;
use crate::images::image_pins::{PATIENCE, refusal, silent};
use crate::images::image_trust;
use crate::images::registry_access::Access;
use crate::state::Api;

/// The most images of one release.
const IMAGES_MAX: usize = 200;

/// Each of `names` with its digest, and warnings.
pub(crate) async fn pin(
    api: &Api,
    namespace: &Namespace,
    names: BTreeSet<String>,
) -> Result<(BTreeMap<String, String>, Vec<String>), ApiError> {
    if names.len() > IMAGES_MAX {
        return Err(ApiError::invalid(format!("a release may have {IMAGES_MAX} images")));
    }
    let mut lookups = Vec::new();
    for name in &names {
        lookups.push(look_up(api, namespace, name).boxed());
    }
    let (pinned, warnings): (Vec<_>, Vec<_>) = try_join_all(lookups).await?.into_iter().unzip();
    Ok((names.into_iter().zip(pinned).collect(), warnings.into_iter().flatten().collect()))
}

async fn look_up(
    api: &Api,
    namespace: &Namespace,
    name: &str,
) -> Result<(String, Option<String>), ApiError> {
    let name: Reference = name.parse().map_err(failed)?;
    let (images, access) = Access::for_lookup(api, namespace)?;
    let resolve = async { images.resolve(&name, &access.pull(&images, &name).await, None).await };
    match timeout(PATIENCE, Box::pin(resolve)).await.unwrap_or(Err(silent(&name))) {
        Ok((digest, warning)) => {
            let (how, rules) = (access.pull(&images, &name).await, api.backend.trust(namespace));
            // Sites may have other rules. A warning means that the registry has just failed.
            if warning.is_none() {
                images.gather_signatures(&name, digest, &how).await;
            }
            let how = std::future::ready(how).boxed();
            let verdict =
                images.here().verify(&rules, (&name, digest), how, image_trust::PATIENCE).await;
            verdict.map_err(|why| image_trust::refusal(&why))?;
            Ok((name.pinned(digest).familiar(), warning))
        }
        Err(error) => {
            let at_hand = images.here().find(&name).ok();
            Err(Box::pin(refusal(&images, access, &name, error, at_hand)).await)
        }
    }
}
