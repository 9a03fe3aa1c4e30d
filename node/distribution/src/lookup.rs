//! Resolves image names to digests, and decides what happens if the registry does not cooperate.
//!
//! A site may be offline, so a registry that is unreachable is only a warning if an image is at hand. A registry
//! that refuses is an error: it may have a newer image, and waiting does not mend a login.

use std::time::Duration;

use swarm_images::{Digest, Error, Pull, Reference};
use tokio::time::{Instant, timeout, timeout_at};

use crate::messages::Named;
use crate::{NodeImages, Running};

/// How long to wait for a registry when a node already has a copy of the image.
const REGISTRY_PATIENCE: Duration = Duration::from_secs(5);
/// The time after the start of a lookup until which it waits for the image's documents.
const DOCUMENTS_WITHIN: Duration = Duration::from_secs(10);

impl NodeImages {
    /// Resolves `name` to a digest, so that all nodes run the same image. An image that was loaded from a file on
    /// this node or a manager takes precedence. Otherwise the registry is asked, with the login in `how`. If the
    /// registry fails or does not respond in time, a known image is used, and a warning is returned too.
    ///
    /// `running` is the image that the service to be updated runs under this name. If the registry fails, the
    /// service keeps that image, unless a user has set the tag on this node since the service got the image. Other
    /// tags may be outdated, because tasks pull by digest and do not move them.
    ///
    /// # Errors
    /// The registry's error, if it refuses the request or no node has the image.
    pub async fn resolve(
        &self,
        name: &Reference,
        how: &Pull,
        running: Option<Running>,
    ) -> Result<(Digest, Option<String>), Error> {
        if let Some(digest) = name.digest() {
            return Ok((digest, None));
        }
        let deadline = Instant::now() + DOCUMENTS_WITHIN;
        let known = self.known(name).await;
        if let Some(Named { digest, is_pulled: false }) = known {
            return Ok((digest, None));
        }
        let asked = Box::pin(self.here().resolve(name, how));
        let tagged_at = self.here().tagged_at(name);
        let kept = running.filter(|running| tagged_at.is_none_or(|at| running.since > at.into()));
        let fallback = kept.map(|kept| kept.digest).or(known.map(|named| named.digest));
        let own = tagged_at.and(known).map(|named| named.digest);
        let digest = match fallback.or_else(|| self.in_services(name)) {
            None => asked.await?,
            Some(at_hand) => match timeout(REGISTRY_PATIENCE, asked).await {
                Ok(Ok(digest)) => digest,
                Ok(Err(error)) if is_final(name, &error, own == Some(at_hand)) => {
                    return Err(error);
                }
                Ok(Err(error)) => return Ok(instead(name, at_hand, running, &error.to_string())),
                Err(_elapsed) => {
                    let why = format!("no answer within {} s", REGISTRY_PATIENCE.as_secs());
                    return Ok(instead(name, at_hand, running, &why));
                }
            },
        };
        if running.is_none_or(|running| running.digest != digest) {
            let pinned = name.pinned(digest);
            timeout_at(deadline, Box::pin(self.documents(&pinned, how))).await.unwrap_or(Ok(()))?;
        }
        Ok((digest, None))
    }

    /// Fetches the documents of `image` before any task exists. The leader and the tasks then get them from this
    /// node, and a pull limit fails the command instead of the tasks.
    async fn documents(&self, image: &Reference, how: &Pull) -> Result<(), Error> {
        match self.here().platforms(image, how).await {
            Ok(_platforms) => {}
            // The tasks try again.
            Err(Error::Unreachable { .. } | Error::Registry { .. }) => return Ok(()),
            Err(error) => return Err(error),
        }
        // The tasks may run on another platform, so a fault of this node's variant is no reason to fail.
        match self.here().defaults(image, how).await {
            Err(error) if error.is_refusal() => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

/// Whether `error` fails a lookup although an image is at hand. `is_own` says that a user has given that image the
/// name on this node, as after a build and a push with the client's login: the cluster then needs no login.
///
/// Docker Hub also denies access to a repository that does not exist, which is likely for a name like `app:1`.
fn is_final(name: &Reference, error: &Error, is_own: bool) -> bool {
    match error {
        Error::Login { has_login: false, .. } => !(is_own || name.is_bare()),
        Error::Forbidden { .. } => !(is_own && name.registry() == "docker.io" || name.is_bare()),
        other => other.is_refusal(),
    }
}

/// The result of a lookup that uses the image `digest` because the registry has failed.
fn instead(
    name: &Reference,
    digest: Digest,
    running: Option<Running>,
    why: &str,
) -> (Digest, Option<String>) {
    let outcome = if running.is_some_and(|running| running.digest == digest) {
        "the service keeps the image that it runs"
    } else {
        "the service uses a node's copy, which may be outdated"
    };
    tracing::warn!(image = %name, error = %why, %digest, outcome, "cannot resolve the tag");
    let warning = format!("cannot look up {} in its registry ({why}): {outcome}", name.familiar());
    (digest, Some(warning))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_final_unless_the_name_is_a_local_one() {
        let text = String::new;
        let login =
            |has_login| Error::Login { registry: text(), image: text(), has_login, why: text() };
        let busy = || Error::Busy { registry: text(), why: text(), has_login: false, pause_s: 1 };
        for (name, error, is_tagged, expected) in [
            ("host.example/app", login(false), false, true),
            ("host.example/app", login(false), true, false),
            ("host.example/app", login(true), true, true),
            ("team/app", login(false), false, true),
            ("team/app", login(false), true, false),
            ("app", login(false), false, false),
            ("app", login(true), false, true),
            ("app", busy(), true, true),
            ("team/app", Error::Unreachable { registry: text(), why: text() }, false, false),
            ("team/app", Error::NotThere { registry: text(), image: text() }, false, false),
        ] {
            let found = is_final(&name.parse().unwrap(), &error, is_tagged);
            assert_eq!(found, expected, "{name}: {error}");
        }
    }
}
