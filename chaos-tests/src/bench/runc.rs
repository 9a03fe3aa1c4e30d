//! Measures `runc`, which starts the containers of Docker and Kubernetes.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::containers::used;

/// The table that lists each system call and the programs that may use it.
const CALLS: &str = include_str!("../../../node/runtime/src/container/seccomp/syscalls.txt");

/// The mean CPU time to start and end a container. For a fair comparison with swarm, the container has a system
/// call filter. The container's root is the plain directory `layer`, because `runc` mounts no layers.
pub(super) fn measure(bundle: &Path, layer: &Path, starts: u32) -> Result<Duration> {
    fs::create_dir_all(bundle)?;
    let spec = Command::new("runc").args(["spec", "-b"]).arg(bundle).status()?;
    ensure!(spec.success(), "runc spec failed");
    let file = bundle.join("config.json");
    let mut config: Value = serde_json::from_slice(&fs::read(&file)?)?;
    config["root"] = json!({ "path": layer, "readonly": true });
    config["process"]["terminal"] = false.into();
    config["process"]["args"] = json!(["/bin/busybox", "true"]);
    config["linux"]["seccomp"] = filter();
    fs::write(&file, config.to_string())?;
    let before = used()?;
    for number in 0..starts {
        let name = format!("swarm-bench-{}-{number}", std::process::id());
        let mut run = Command::new("runc");
        run.arg("--root").arg(bundle.join("state")).args(["run", "-b"]).arg(bundle).arg(name);
        ensure!(run.stdin(Stdio::null()).status()?.success(), "runc run failed");
    }
    Ok((used()? - before) / starts)
}

/// The default system call filter of containers, in the notation of `runc`.
fn filter() -> Value {
    let calls = CALLS.lines().filter(|line| !line.starts_with('#'));
    let allowed = calls.filter(|line| line.ends_with(" all") || line.ends_with(" some"));
    let names: Vec<_> = allowed.filter_map(|line| line.split(' ').next()).collect();
    json!({
        "defaultAction": "SCMP_ACT_ERRNO",
        "syscalls": [{ "names": names, "action": "SCMP_ACT_ALLOW" }],
    })
}
