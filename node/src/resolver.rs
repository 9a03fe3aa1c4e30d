//! Watches the host's `/etc/resolv.conf`, and passes changes on to running containers. After a boot, containers
//! often start before DHCP has filled that file.
//!
//! The file is polled, because it may be a chain of links whose targets do not exist yet.

use std::time::Duration;

use swarm_file::system_text;
use swarm_runtime::Registry;

/// The interval between two reads of the host's file.
const INTERVAL: Duration = Duration::from_secs(2);
/// The containers are updated this many intervals after a change. The later passes find containers that were still
/// starting, which can take 10 minutes.
const PASSES: [u32; 5] = [0, 2, 15, 60, 300];

/// Keeps the containers up to date. The first read counts as a change, because the file may have changed while no
/// daemon was running.
pub(crate) async fn follow(runtimes: Registry) {
    // Only root can run containers.
    let is_root = rustix::process::geteuid().is_root();
    let Some(runtime) = runtimes.find("container").filter(|_runtime| is_root) else { return };
    let (mut known, mut age) = (None::<String>, 0_u32);
    loop {
        let read = tokio::task::spawn_blocking(|| system_text::read("/etc/resolv.conf")).await;
        if let Ok(Some(text)) = read {
            age = if known.as_ref() == Some(&text) { age.saturating_add(1) } else { 0 };
            if PASSES.contains(&age)
                && let Err(error) = runtime.update_resolvers(text.clone()).await
            {
                let error = error.to_line();
                tracing::warn!(%error, "cannot pass the host's resolver settings on to containers");
            }
            known = Some(text);
        }
        swarm_net::tick::sleep(INTERVAL).await;
    }
}
