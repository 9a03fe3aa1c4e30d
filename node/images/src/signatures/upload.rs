//! Pushes the signatures of an image as cosign does, and keeps those that the registry has.

use bytes::Bytes;
use futures::future::FutureExt as _;
use futures::stream::{self, StreamExt as _};
use serde_json::{Value, json};
use swarm_signature::image::{BUNDLE_TYPE, PAYLOAD_TYPE};

use super::artifact::{PREDICATE, tag_for};
use super::registry::{LISTINGS, download};
use super::set::{Format, Signature};
use crate::manifest::{OCI_CONFIG, OCI_INDEX, OCI_MANIFEST};
use crate::pull::blocking;
use crate::registry::Session;
use crate::{Digest, Error, Images};

const EMPTY_CONFIG: &str = "application/vnd.oci.empty.v1+json";

fn descriptor(kind: &str, bytes: &[u8]) -> Value {
    json!({"mediaType": kind, "digest": Digest::of(bytes), "size": bytes.len()})
}

async fn put_blob(to: &Session, kind: &str, bytes: &[u8]) -> Result<Value, Error> {
    let content = Bytes::copy_from_slice(bytes);
    let read = move || stream::iter([Ok::<_, std::io::Error>(content.clone())]).boxed();
    to.upload(Digest::of(bytes), bytes.len() as u64, &read).await?;
    Ok(descriptor(kind, bytes))
}

/// The list `field` of the document with this tag.
async fn entries(to: &Session, tag: &str, field: &str) -> Result<Vec<Value>, Error> {
    let bytes = to.tagged(tag).await?.unwrap_or_default();
    let document: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    Ok(document[field].as_array().cloned().unwrap_or_default())
}

async fn put_payload(to: &Session, image: Digest, one: &Signature) -> Result<(), Error> {
    let mut layer = put_blob(to, PAYLOAD_TYPE, one.content.as_slice()).await?;
    layer["annotations"] = json!(one.annotations);
    let tag = tag_for(image, Format::Payload);
    let mut layers = entries(to, &tag, "layers").await?;
    layers.push(layer);
    let ids: Vec<Value> = layers.iter().map(|it| it["digest"].clone()).collect();
    let config =
        json!({"architecture": "", "os": "", "rootfs": {"type": "layers", "diff_ids": ids}});
    let config = put_blob(to, OCI_CONFIG, config.to_string().as_bytes()).await?;
    let manifest =
        json!({"schemaVersion": 2, "mediaType": OCI_MANIFEST, "config": config, "layers": layers});
    to.put_manifest(&tag, OCI_MANIFEST, manifest.to_string().as_bytes()).await
}

/// `subject` is the manifest or index of the image.
async fn put_bundle(to: &Session, subject: &[u8], one: &Signature) -> Result<(), Error> {
    let layer = put_blob(to, BUNDLE_TYPE, one.content.as_slice()).await?;
    let config = put_blob(to, EMPTY_CONFIG, b"{}").await?;
    let fields: Value = serde_json::from_slice(subject).unwrap_or_default();
    let usual = if fields["manifests"].is_array() { OCI_INDEX } else { OCI_MANIFEST };
    let manifest = json!({
        "schemaVersion": 2, "mediaType": OCI_MANIFEST, "artifactType": BUNDLE_TYPE,
        "config": config, "layers": [layer],
        "subject": descriptor(fields["mediaType"].as_str().unwrap_or(usual), subject),
        "annotations": {"dev.sigstore.bundle.content": "dsse-envelope", (PREDICATE.0): PREDICATE.1},
    });
    let (manifest, image) = (manifest.to_string().into_bytes(), Digest::of(subject));
    to.put_manifest(&Digest::of(&manifest).to_string(), OCI_MANIFEST, &manifest).await?;
    if !to.referrers(image).await?.is_empty() {
        return Ok(());
    }
    let (tag, mut entry) = (tag_for(image, Format::Bundle), descriptor(OCI_MANIFEST, &manifest));
    entry["artifactType"] = json!(BUNDLE_TYPE);
    let mut manifests = entries(to, &tag, "manifests").await?;
    manifests.push(entry);
    let index = json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": manifests});
    to.put_manifest(&tag, OCI_INDEX, index.to_string().as_bytes()).await
}

impl Images {
    /// Pushes those signatures of `image` that the registry lacks.
    pub(crate) async fn push_signatures(&self, to: &Session, image: Digest) -> Result<(), Error> {
        let images = self.clone();
        let read = move || {
            Ok((images.stored_signatures(image), images.blobs().document("manifest", image)?))
        };
        let (mut missing, subject) = blocking(read).await?;
        for listing in LISTINGS {
            if !missing.is_empty() {
                let there = download(to, image, listing, &[]).boxed().await.signatures;
                missing.retain(|it| !there.contains(it));
            }
        }
        for one in &missing {
            match one.format {
                Format::Payload => put_payload(to, image, one).boxed().await?,
                Format::Bundle => put_bundle(to, &subject, one).boxed().await?,
            }
        }
        Ok(())
    }
}
