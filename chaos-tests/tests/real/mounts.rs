//! Mounts whose source the node chooses or mounts itself: the socket of Docker's API, and volumes with options.

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, busybox};

use crate::volumes::says;

/// Runs its arguments with an empty `/run`. An empty file hides the program of an installed engine.
const WITHOUT_DOCKER: &str = r#"mount -t tmpfs none /run &&
    for engine in /usr/bin/dockerd /usr/sbin/dockerd /usr/local/bin/dockerd; do
        ! test -e $engine || mount --bind /dev/null $engine
    done && exec "$@""#;

/// A node with the image `app:1`. The daemon sees neither the sockets nor the engine of this machine.
async fn node_with_own_run() -> Result<Cluster> {
    let mut cluster = Cluster::start(1, 0).await?;
    let words = ["unshare", "-m", "sh", "-c", WITHOUT_DOCKER, "sh"];
    cluster.node(0).wrap(words.map(str::to_owned).into());
    cluster.node(0).stop().await?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    let image = busybox(cluster.scratch(), "app", "exec sleep 86400")?;
    let image = image.to_string_lossy();
    let import = ["image", "import", &image, "app:1"];
    Swarm::at(&cluster.nodes()[0].dir, &import).run().await?.ok()?;
    Ok(cluster)
}

#[test(needs(CONTAINERS))]
async fn usual_path_of_dockers_socket_leads_to_the_node_also_after_a_restart() -> Result<()> {
    let mut cluster = node_with_own_run().await?;
    let dir = cluster.nodes()[0].dir.clone();
    let mount = "/var/run/docker.sock:/api.sock:ro";
    let create = ["service", "create", "--name", "proxy", "-v", mount, "app:1", "/bin/app"];
    let created = Swarm::at(&dir, &create).run().await?;
    ensure!(created.code == 0 && created.stderr.contains("root access"), "{created:?}");
    let has_socket = async || {
        let inode = std::os::unix::fs::MetadataExt::ino(&dir.join("docker.sock").metadata()?);
        let stat = ["exec", "proxy", "busybox", "stat", "-c", "%i %h %F", "/api.sock"];
        says(&dir, &stat, &format!("{inode} 1 socket")).await
    };
    has_socket().await?;
    cluster.node(0).kill()?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    has_socket().await
}
