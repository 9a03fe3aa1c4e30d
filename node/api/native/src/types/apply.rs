//! The request and the response of `/v1/apply` as JSON.

use serde::{Deserialize, Serialize};

use swarm_manifest::native::Declared;
use swarm_model::balancer::BalancerSpec;
use swarm_model::config::ConfigSpec;
use swarm_model::forecast::Forecast;
use swarm_model::kind::{Declaration, ObjectSpec};
use swarm_model::meta::{Revision, Version};
use swarm_model::network::NetworkSpec;
use swarm_model::secret::SecretSpec;
use swarm_model::service::ServiceSpec;
use swarm_model::volume::VolumeSpec;

use super::Difference;

/// The declared objects. Services may refer to configs and secrets by name.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct ApplyRequest {
    /// Configs.
    pub configs: Vec<ConfigSpec>,
    /// Secrets.
    pub secrets: Vec<SecretSpec>,
    /// Volumes.
    pub volumes: Vec<VolumeSpec>,
    /// Networks.
    pub networks: Vec<NetworkSpec>,
    /// Services.
    pub services: Vec<ServiceSpec>,
    /// Balancers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub balancers: Vec<BalancerSpec>,
    /// Objects to remove if they exist, like `config/web.conf`. Volumes are never removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<String>,
}

impl ApplyRequest {
    /// A request with objects of several kinds.
    ///
    /// # Panics
    /// When the request has no list for the kind of an object.
    pub fn new(objects: Vec<ObjectSpec>, services: Vec<ServiceSpec>) -> Self {
        let request = Self {
            configs: of_kind(&objects),
            secrets: of_kind(&objects),
            volumes: of_kind(&objects),
            networks: of_kind(&objects),
            services,
            balancers: of_kind(&objects),
            removed: Vec::new(),
        };
        let Self { configs, secrets, volumes, networks, balancers, .. } = &request;
        let listed =
            configs.len() + secrets.len() + volumes.len() + networks.len() + balancers.len();
        assert_eq!(listed, objects.len(), "an object has a kind that `apply` does not support");
        request
    }
}

impl From<Declared> for ApplyRequest {
    fn from(Declared { configs, secrets, volumes, networks, services }: Declared) -> Self {
        Self { configs, secrets, volumes, networks, services, ..Self::default() }
    }
}

/// The specs of the kind `S` among `objects`.
fn of_kind<S: Declaration>(objects: &[ObjectSpec]) -> Vec<S> {
    objects.iter().filter_map(S::of).cloned().collect()
}

/// The changes that were made, or that a dry run would make.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ApplyAnswer {
    /// The revision of the change. If nothing changed, this is the revision of the state that the request was
    /// compared with.
    pub revision: Revision,
    /// All objects of the request, plus the objects that were removed.
    pub objects: Vec<AppliedObject>,
    /// Warnings, such as why no task runs yet.
    pub warnings: Vec<String>,
    /// The plan; only for `dry-run`.
    pub plan: Option<Forecast>,
}

/// The result for one object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct AppliedObject {
    /// `service`, `config` and so on.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// Its id.
    #[serde(rename = "ID")]
    pub id: String,
    /// The object's current version; `None` if the object was removed, or if the change is only part of a dry run.
    pub version: Option<Version>,
    /// The change.
    pub change: ObjectChange,
    /// The fields of a service that differed.
    pub differences: Vec<Difference>,
}

/// The change of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum ObjectChange {
    /// The object did not exist.
    Created,
    /// The object differed from the declaration.
    Updated,
    /// The request lists the object in `Removed`, or no longer declares the object as part of its set or stack.
    Removed,
    /// The object already matched the declaration.
    Unchanged,
    /// The object is no longer declared, but is still used by tasks that have not ended yet. Repeat the request to
    /// remove the object.
    Ending,
}

/// Kubernetes manifests to apply or delete.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct ManifestRequest {
    /// The files.
    pub files: Vec<ManifestFile>,
    /// The namespace of the objects that name none.
    pub namespace: Option<String>,
    /// Whether the objects are deleted.
    pub delete: bool,
}

/// A file of Kubernetes objects.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ManifestFile {
    /// The name for messages.
    pub name: String,
    /// YAML or JSON.
    pub text: String,
}

impl std::fmt::Debug for ManifestFile {
    // The text may hold Secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}
