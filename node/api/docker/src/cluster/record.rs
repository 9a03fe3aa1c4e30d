//! The swarm settings that only Docker's API has. The cluster stores them as JSON in a config.

use std::collections::BTreeMap;

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_model::config::ConfigSpec;
use swarm_model::kind::Kind;
use swarm_model::labels::Labelled as _;
use swarm_model::meta::{Meta, Version};
use swarm_model::object::{Object, ObjectSpec};
use swarm_model::released_labels::REGISTRY_LABEL;
use swarm_native::types::ServiceEntry;

use super::pool::Pool;
use crate::error::Error;
use crate::node::Node;

/// The name of the config.
const NAME: &str = "docker-swarm-settings";
/// The label that marks the config.
pub(crate) const LABEL: &str = "swarm.docker.settings";
/// The prefix of the labels that mark Kubernetes objects.
const KUBERNETES: &str = "kubernetes.io/";

/// Whether a Docker client last ran `docker swarm init` or `docker swarm leave`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) enum Phase {
    /// Neither command was run, or the swarm became active again after `leave`. The swarm is active, but `init` is
    /// accepted anyway.
    #[default]
    Untouched,
    Initialised,
    Left,
}

/// The content of the config.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Record {
    pub(super) phase: Phase,
    /// The pool for overlay networks; `None` leaves the choice to the cluster.
    pub(crate) pool: Option<Pool>,
    pub(super) labels: BTreeMap<String, String>,
    /// Clients change this number to replace the CA.
    pub(super) force_rotate: u64,
    /// The fields of the spec that have no effect, by their paths, like `Raft.ElectionTick`.
    pub(super) unused: BTreeMap<String, Value>,
    /// The warnings about the `init` request, except for those about the fields in `unused`. They are stored
    /// because the response to `init` has no field for warnings.
    pub(super) warnings: Vec<String>,
}

/// A record, and the version of its config if the config exists.
#[derive(Debug, Default)]
pub(crate) struct Stored {
    pub(crate) record: Record,
    pub(super) version: Option<u64>,
}

impl Record {
    /// A warning for each setting that has no effect.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let unused = self.unused.keys();
        let unused =
            unused.map(|path| format!("Spec.{path} has no effect: swarm has no such setting"));
        let all = self.warnings.iter().cloned().chain(unused);
        all.map(|text| format!("WARNING: the swarm setting {text}")).collect()
    }
}

impl Stored {
    /// Reads the record. With `is_stale`, this node answers without asking the leader.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn read(node: &Node, is_stale: bool) -> Result<Self, Error> {
        if !is_stale {
            // This read fails without a quorum, and otherwise brings the replica up to date.
            node.ask().stale(false).cluster().await?;
        }
        Ok(Self::of_config(node.0.backend().settings(NAME).as_deref()))
    }

    fn of_config(config: Option<&Object>) -> Self {
        match config.map(|config| (config.meta, &config.spec)) {
            Some((meta, ObjectSpec::Config(spec))) if spec.labels.contains_key(LABEL) => {
                Self::of(meta, spec)
            }
            _ => Self::default(),
        }
    }

    fn of(meta: Meta, spec: &ConfigSpec) -> Self {
        Self {
            // Users can edit the config. Content that is not a valid record counts as the default, and the next
            // change overwrites it.
            record: serde_json::from_slice(spec.data.as_slice()).unwrap_or_default(),
            version: Some(meta.version.0),
        }
    }

    /// Replaces the record, unless another client has changed it since it was read.
    ///
    /// # Errors
    /// When the node refuses.
    pub(super) async fn replace(&self, node: &Node, record: &Record) -> Result<(), Error> {
        if *record == self.record {
            return Ok(());
        }
        let spec = ConfigSpec::new(
            NAME.parse().expect("it consists of letters and hyphens"),
            [(LABEL.to_owned(), String::new())].into(),
            json!(record).to_string().into_bytes().into(),
        );
        let written = match self.version.map(Version) {
            None => node.ask().create_object(Kind::Config, spec.into()).await,
            version => node.ask().update_object(Kind::Config, NAME, version, spec.into()).await,
        };
        written.map(drop)
    }

    /// Whether the swarm appears inactive to Docker's clients. A second node or a service makes the swarm active
    /// again, so that no running workload is hidden from these clients.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn is_inactive(&self, node: &Node) -> Result<bool, Error> {
        Ok(self.record.phase == Phase::Left
            && node.ask().info().await?.nodes == 1
            && swarm_services(node).await?.is_empty())
    }
}

/// Whether an object with these labels is part of the swarm. Registry logins, registry mirrors, Kubernetes objects
/// and this module's config are not.
pub(super) fn is_of_swarm(labels: &BTreeMap<String, String>) -> bool {
    !labels.keys().any(|key| key == LABEL || key == REGISTRY_LABEL || key.starts_with(KUBERNETES))
}

/// The services that are part of the swarm.
///
/// # Errors
/// When the node refuses.
pub(super) async fn swarm_services(node: &Node) -> Result<Vec<ServiceEntry>, Error> {
    let mut all = node.ask().services(None).await?;
    all.retain(|ServiceEntry { service, .. }| {
        service.template.standalone().is_none() && is_of_swarm(&service.spec.all_labels())
    });
    Ok(all)
}

/// Like [`Stored::is_inactive`], but sends no request to the leader if the local replica shows an active swarm.
pub(crate) async fn is_inactive(node: &Node) -> bool {
    let confirmed = async {
        let may_be = Stored::read(node, true).await?.record.phase == Phase::Left;
        Ok::<_, Error>(may_be && Stored::read(node, false).await?.is_inactive(node).await?)
    };
    // If the node does not respond, the client's own request will fail and report that.
    confirmed.await.unwrap_or(false)
}

/// Docker's error for requests that need a swarm.
pub(super) fn not_a_manager() -> Error {
    Error::unavailable("This node is not a swarm manager. Use \"docker swarm init\" and try again.")
}

/// Refuses a request that needs a swarm if `docker swarm leave` has ended the swarm. A new service makes the swarm
/// active again, and the next request other than GET stores that state in the record. If the state were not
/// stored, the swarm would become inactive as soon as `docker stack rm` removes the last service, and the
/// command's remaining requests would be refused.
///
/// # Errors
/// When the swarm is inactive.
pub(crate) async fn require_active(node: &Node, method: &Method) -> Result<(), Error> {
    if is_inactive(node).await {
        return Err(not_a_manager());
    }
    if method != Method::GET
        && let Ok(stored) = Stored::read(node, true).await
        && stored.record.phase == Phase::Left
    {
        let record = Record { phase: Phase::Untouched, ..stored.record.clone() };
        // Errors are ignored. A conflict means that another client may have stored the same record, and any other
        // error will also make the client's own request fail.
        stored.replace(node, &record).await.ok();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_and_kubernetes_objects_are_not_part_of_the_swarm() {
        let check = |key: &str| is_of_swarm(&[(key.to_owned(), String::new())].into());
        let keys = ["team", "swarm.set", REGISTRY_LABEL, "kubernetes.io/object", LABEL];
        assert_eq!(keys.map(check), [true, true, false, false, false]);
    }
}
