//! Images of a node as JSON.

use std::fmt;

use serde::{Deserialize, Serialize};
use swarm_images::ImageConfig;

use swarm_model::units::Timestamp;

/// An image in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ImageEntry {
    /// `sha256:…`: the digest of the image's manifest, or of the index that contains the manifest.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its names, such as `nginx:1.27`.
    pub repo_tags: Vec<String>,
    /// The name that was used to pull or load the image, together with the image's digest.
    pub repo_digests: Vec<String>,
    /// Its platforms, such as `linux/arm64/v8`.
    pub platforms: Vec<String>,
    /// When the image was built; `None` if unknown.
    pub created_at: Option<Timestamp>,
    /// Size of its compressed data on this node in bytes.
    pub size: u64,
}

/// The details of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ImageDetails {
    /// Its entry in the list.
    #[serde(flatten)]
    pub image: ImageEntry,
    /// Its defaults for containers, in Docker's fields: `Entrypoint`, `Cmd`, `Env`, `User`, `WorkingDir`, …
    #[cfg_attr(test, schema(value_type = Object))]
    pub config: ImageConfig,
    /// Digests of its uncompressed layers, the lowest one first.
    pub layers: Vec<String>,
    /// For an image that was created from a container, the id of that container's image. Missing for other images.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub parent: String,
    /// The image's author, if the image names one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub author: String,
    /// A comment by the image's author, if there is one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
}

/// A step in the history of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ImageStep {
    /// When the step was performed; `None` if unknown.
    pub created_at: Option<Timestamp>,
    /// Its instruction.
    pub created_by: String,
    /// A comment by the step's author.
    pub comment: String,
    /// Compressed size of the step's layer in bytes; 0 if the step has no layer.
    pub size: u64,
}

/// A request with an image's name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ImageRequest {
    /// The image's name, such as `nginx:1.27` or `registry.example/team/app:2`.
    pub name: String,
    /// A login for this transfer, instead of the stored logins. A login for another registry is ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<RegistryLogin>,
}

/// A request to add a name to an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct TagRequest {
    /// The image's current name or id.
    pub source: String,
    /// The new name.
    pub name: String,
}

/// Credentials for an image registry.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct RegistryLogin {
    /// Host and port of the registry, as in the names of its images.
    pub registry: String,
    /// The user.
    #[serde(default)]
    pub username: String,
    /// The password, or an access token.
    #[serde(default)]
    pub password: String,
    /// A token that is used instead of the user name and password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity_token: Option<String>,
}

impl fmt::Debug for RegistryLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RegistryLogin({}, …)", self.registry)
    }
}

/// An image that was transferred.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ImageName {
    /// The image's name; `None` if the archive has no name for the image.
    pub name: Option<String>,
    /// Its id.
    #[serde(rename = "ID")]
    pub id: String,
    /// What a push has left out, or why a lookup may be outdated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A stored blob of an image, such as a layer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ImageBlob {
    /// The digest of its content.
    pub digest: String,
    /// Its size in bytes.
    pub size: u64,
}

/// Progress of one part of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ImageProgress {
    /// The digest of the part.
    pub part: String,
    /// Number of bytes transferred.
    pub done: u64,
    /// Total number of bytes.
    pub size: u64,
}

/// A line in the response to a transfer. Progress lines come first, and the last line names the image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(untagged)]
pub enum ImageLine {
    /// Progress of a part.
    Progress(ImageProgress),
    /// The transfer is complete. This is the last line.
    Done(ImageName),
}

/// The result of removing images.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ImagesRemoved {
    /// Removed names.
    pub untagged: Vec<String>,
    /// Ids of removed images.
    pub deleted: Vec<String>,
    /// Disk space that was freed, in bytes.
    pub space_reclaimed: u64,
}
