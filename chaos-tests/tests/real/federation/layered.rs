//! Images with several layers and two architectures, for tests that count what travels.

use anyhow::Result;
use serde_json::{Value, json};
use swarm_images::{Digest, Platform};

use super::lab::{Lab, Place};

pub(crate) const MIB: u64 = 1 << 20;

fn blob(lab: &Lab, kind: &str, bytes: &[u8]) -> Result<Value> {
    let digest = Digest::of(bytes);
    lab.file(&format!("layout/blobs/sha256/{}", digest.hex()), bytes)?;
    Ok(
        json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest, "size": bytes.len()}),
    )
}

/// Writes `image.tar`. All images share a base layer. Each has its own layer of `bytes`, and for s390x another of
/// 4 MiB. It prints `runs NAME`. Returns the size of the base.
pub(crate) async fn archive(lab: &Lab, name: &str, bytes: u64) -> Result<u64> {
    let base = lab.hub.cluster.scratch().join("files/base.tar");
    if !base.exists() {
        let script = "echo runs $1; exec busybox sleep 9999";
        std::fs::copy(
            swarm_chaos::real::busybox(lab.hub.cluster.scratch(), "base", script)?,
            &base,
        )?;
    }
    let mut manifests = Vec::new();
    for (architecture, bytes) in
        [(Platform::here().architecture.as_str(), bytes), ("s390x", 4 * MIB)]
    {
        lab.hub
            .run(&format!("head -c {bytes} /dev/urandom >ballast; tar cf top.tar ballast"))
            .await?;
        let layer = |file| blob(lab, "layer.v1.tar", &std::fs::read(base.with_file_name(file))?);
        let layers = [layer("base.tar")?, layer("top.tar")?];
        let config = json!({"os": "linux", "architecture": architecture, "config": {"Cmd": ["/bin/app", name]},
            "rootfs": {"type": "layers", "diff_ids": [layers[0]["digest"], layers[1]["digest"]]}});
        let config = blob(lab, "config.v1+json", config.to_string().as_bytes())?;
        let manifest = json!({"schemaVersion": 2, "config": config, "layers": layers});
        let mut entry = blob(lab, "manifest.v1+json", manifest.to_string().as_bytes())?;
        entry["platform"] = json!({"os": "linux", "architecture": architecture});
        manifests.push(entry);
    }
    let index = json!({"schemaVersion": 2, "manifests": manifests});
    let mut entry = blob(lab, "index.v1+json", index.to_string().as_bytes())?;
    entry["annotations"] = json!({"io.containerd.image.name": name});
    lab.file("layout/index.json", json!({"schemaVersion": 2, "manifests": [entry]}).to_string())?;
    lab.file("layout/oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#)?;
    lab.hub.run("tar cf image.tar -C layout oci-layout index.json blobs; rm -r layout").await?;
    Ok(base.metadata()?.len())
}

/// Loads such an image on `place`, and writes a `compose.yaml` that runs it on each node.
pub(crate) async fn release(lab: &Lab, place: &Place, name: &str, bytes: u64) -> Result<u64> {
    let base = archive(lab, name, bytes).await?;
    place.run("swarm image load -i image.tar").await?;
    let service = json!({"image": name, "stop_grace_period": "0s", "environment": {"PIN": "open-sesame"},
        "deploy": {"mode": "global", "update_config": {"monitor": "100ms"}}});
    lab.file("compose.yaml", json!({"services": {"app": service}}).to_string())?;
    Ok(base)
}
