//! An image that is being built.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::config::{ConfigFile, RootFs};
use crate::manifest::{Descriptor, Manifest, OCI_LAYER};
use crate::store::Lease;
use crate::{Digest, ImageConfig, Platform};

/// A stored layer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Layer {
    /// The digest of its uncompressed content.
    pub diff_id: Digest,
    pub(super) blob: Descriptor,
}

impl Layer {
    /// Protects both the compressed and the unpacked layer from removal.
    pub(super) fn keep(&self, lease: &mut Lease) {
        lease.add(self.diff_id);
        lease.add(self.blob.digest);
    }
}

/// The result of a step that may change files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StepResult {
    /// `None` if the step has changed nothing.
    pub layer: Option<Layer>,
    /// When the step ran, in RFC 3339.
    pub created: String,
}

/// An image that is being built. The default is the empty image.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Draft {
    /// Its platform.
    pub platform: Platform,
    /// Its defaults for containers.
    pub config: ImageConfig,
    /// The text of `MAINTAINER`.
    pub author: Option<String>,
    /// Its layers, the lowest one first.
    pub layers: Vec<Layer>,
    /// The time of the image's newest step. This time is used as the image's creation time, so that a fully cached
    /// build produces the same image again.
    created: Option<String>,
    pub(super) history: Vec<Value>,
    /// For an image that is committed from a container: the container's image, and the commit comment. Derived
    /// images inherit neither value.
    commit: Option<(Digest, String)>,
}

impl Draft {
    /// The image with this manifest and configuration. The error is a message for the user.
    pub(super) fn read(manifest: &Manifest, config: &[u8]) -> Result<Self, String> {
        let unread = |error| format!("it is not for a container image: {error}");
        let file = ConfigFile::read(config).map_err(unread)?;
        let whole: Value = serde_json::from_slice(config).map_err(unread)?;
        if file.rootfs.diff_ids.len() != manifest.layers.len() {
            return Err("its layers do not match the manifest".to_owned());
        }
        let layer = |(blob, diff_id): (&Descriptor, Digest)| {
            // The new manifest is in OCI format, which uses different media types for layers than Docker's format.
            let packing = ["gzip", "zstd"].into_iter().find(|it| blob.media_type.ends_with(it));
            let kind = packing.map_or(OCI_LAYER.to_owned(), |it| format!("{OCI_LAYER}+{it}"));
            Layer { diff_id, blob: Descriptor::new(&kind, blob.digest, blob.size) }
        };
        let layers: Vec<_> = manifest.layers.iter().zip(file.rootfs.diff_ids).map(layer).collect();
        let mut history = whole["history"].as_array().cloned().unwrap_or_default();
        // Other programs refuse an image unless its history has exactly one non-empty step for each layer.
        if history.iter().filter(|step| step["empty_layer"] != true).count() != layers.len() {
            history = vec![json!({}); layers.len()];
        }
        let author = whole["author"].as_str().map(str::to_owned);
        let ConfigFile { created, platform, config, .. } = file;
        Ok(Self { platform, config, author, layers, created, history, commit: None })
    }

    /// About the memory that a copy takes.
    pub fn weight(&self) -> usize {
        crate::weight(&self.write())
    }

    /// The image's configuration as JSON.
    pub(super) fn write(&self) -> Vec<u8> {
        let diff_ids = self.layers.iter().map(|layer| layer.diff_id).collect();
        let Self { created, platform, config, author, history, .. } = self.clone();
        let file = ConfigFile {
            created,
            platform,
            config,
            rootfs: RootFs { kind: "layers".to_owned(), diff_ids },
        };
        let mut whole = serde_json::to_value(file).expect("serializes to JSON");
        whole["history"] = history.into();
        if let Some(author) = author {
            whole["author"] = author.into();
        }
        if let Some((parent, comment)) = &self.commit {
            whole["parent"] = parent.to_string().into();
            whole["comment"] = comment.as_str().into();
        }
        whole.to_string().into_bytes()
    }

    /// Whether the image runs on `platform`.
    pub fn is_for(&self, platform: &Platform) -> bool {
        platform.suits(&self.platform).is_some()
    }

    /// Keeps the lowest layers, as many as `kept` says, and replaces all layers above them with `layer`. The steps
    /// of the replaced layers stay in the history.
    pub fn squash(&mut self, kept: usize, layer: Layer) {
        let with_layer = self.history.iter_mut().filter(|step| step["empty_layer"] != true);
        for step in with_layer.skip(kept).filter_map(Value::as_object_mut) {
            step.insert("empty_layer".to_owned(), true.into());
        }
        self.history.push(json!({ "comment": "squashed layers", "created": self.created }));
        self.layers.truncate(kept);
        self.layers.push(layer);
    }

    /// Adds the changes of a container that was created from the image `parent` and has run `command`.
    pub fn add_commit(
        &mut self,
        parent: Digest,
        (command, comment): (&str, &str),
        made: StepResult,
    ) {
        self.add(command, Some(made));
        self.history.last_mut().expect("a step was added")["comment"] = comment.into();
        self.commit = Some((parent, comment.to_owned()));
    }

    /// Adds the result of `instruction`. `made` is `None` if the instruction only changes settings.
    pub fn add(&mut self, instruction: &str, made: Option<StepResult>) {
        let mut step = json!({ "created_by": instruction });
        let layer = made.and_then(|made| {
            self.created = Some(made.created);
            made.layer
        });
        if let Some(created) = &self.created {
            step["created"] = created.as_str().into();
        }
        match layer {
            Some(layer) => self.layers.push(layer),
            None => step["empty_layer"] = true.into(),
        }
        self.history.push(step);
    }
}
