//! Volumes with driver options, and volumes whose names are templates. Shares of real servers need the kernel of a
//! distribution, so the guests test them.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, busybox, wait_until};

use crate::networks::run;
use crate::support::{IDLE, SOON, fails};
use crate::volumes::says;

const STACK: &str = "
services:
  writer: {image: 'app:1', command: /bin/app, stop_grace_period: 0s, network_mode: none, volumes: ['memory:/m']}
  reader:
    image: app:1
    command: /bin/app
    stop_grace_period: 0s
    network_mode: none
    deploy: {replicas: 2}
    volumes: ['memory:/m', 'own:/own']
volumes:
  memory: {driver_opts: {type: tmpfs, device: tmpfs, o: 'size=1m,uid=7'}}
  own: {name: '{{.Service.Name}}-{{.Task.Slot}}'}
";

async fn node_with_image() -> Result<Cluster> {
    let cluster = Cluster::start(1, 0).await?;
    let image = busybox(cluster.scratch(), "app", IDLE)?;
    run(&cluster.nodes()[0].dir, &format!("image import {} app:1", image.display())).await?;
    Ok(cluster)
}

/// Waits until the node has no mount of the volume `name`.
async fn unmounted(dir: &Path, name: &str) -> Result<()> {
    let id = run(dir, &format!("volume inspect {name} --format {{{{.ID}}}}")).await?;
    wait_until("the volume is unmounted", SOON, async || {
        (!fs::read_to_string("/proc/self/mounts").ok()?.contains(id.trim())).then_some(())
    })
    .await
}

#[test(needs(CONTAINERS))]
async fn tasks_share_a_volume_in_memory_across_a_restart_of_the_daemon() -> Result<()> {
    let mut cluster = node_with_image().await?;
    let (dir, file) = (cluster.nodes()[0].dir.clone(), cluster.scratch().join("compose.yaml"));
    fs::write(&file, STACK)?;
    let deploy = format!("stack deploy -c {} s", file.display());
    run(&dir, &deploy).await?;
    says(&dir, &["exec", "s_writer", "sh", "-c", "echo hello >/m/a; busybox df -k /m"], " 1024 ")
        .await?;
    run(&dir, "exec s_reader.1 busybox touch /own/first").await?;
    assert_eq!(run(&dir, "exec s_reader.2 busybox ls /own").await?, "");
    let tasks = run(&dir, "service ps -q s_reader").await?;
    run(&dir, &deploy).await?;
    assert_eq!(run(&dir, "service ps -q s_reader").await?, tasks);

    cluster.node(0).kill()?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    run(&dir, "service update --force s_reader").await?;
    says(&dir, &["exec", "s_reader.2", "cat", "/m/a"], "hello").await?;
    says(&dir, &["exec", "s_reader.1", "busybox", "ls", "/own"], "first").await?;
    let export = Swarm::at(&dir, &["volume", "export", "s_memory", "-o", "-"]).run().await?;
    fails(&export, 4, "are in tmpfs")?;

    run(&dir, "stack rm s").await?;
    unmounted(&dir, "s_memory").await?;
    // Without its options, the name would stand for a new, empty directory.
    says(&dir, &["volume", "prune", "--force"], "s_reader-slot").await?;
    run(&dir, "volume inspect s_memory").await?;
    Ok(())
}

#[test(needs(CONTAINERS))]
async fn a_volume_that_is_smaller_than_the_reserve_of_the_node_is_filled() -> Result<()> {
    let cluster = node_with_image().await?;
    let (dir, context) = (cluster.nodes()[0].dir.clone(), cluster.scratch().join("context"));
    fs::create_dir(&context)?;
    (0..100).try_for_each(|page| fs::write(context.join(page.to_string()), "page"))?;
    fs::write(context.join("Dockerfile"), "FROM app:1\nCOPY . /www\n")?;
    run(&dir, &format!("image build -t site:1 {}", context.display())).await?;
    run(&dir, "volume create -o type=tmpfs -o o=size=5m -o device=tmpfs www").await?;
    run(&dir, "service create --name a --stop-grace-period 0s -v www:/www site:1 /bin/app").await?;
    assert_eq!(run(&dir, "exec a cat /www/99").await?, "page");
    run(&dir, "service rm a").await?;
    unmounted(&dir, "www").await
}

#[test(needs(CONTAINERS))]
async fn removal_of_a_volume_or_its_node_keeps_the_files_of_its_device() -> Result<()> {
    let cluster = node_with_image().await?;
    let (dir, device) = (cluster.nodes()[0].dir.clone(), cluster.scratch().join("disk"));
    let create = "service create --name a --stop-grace-period 0s -v disk:/bin2 app:1 /bin/app";
    let declare =
        format!("volume create -o type=none -o o=bind -o device={} disk", device.display());
    run(&dir, &declare).await?;
    run(&dir, &create.replace("create", "create --detach")).await?;
    says(&dir, &["service", "ps", "--no-trunc", "a"], "this node does not have it").await?;
    fs::create_dir(&device)?;
    says(&dir, &["exec", "a", "busybox", "touch", "/bin2/kept"], "").await?;

    run(&dir, "service scale a=0").await?;
    let away = cluster.scratch().join("away");
    fs::rename(&device, &away)?;
    run(&dir, "service scale --detach a=1").await?;
    says(&dir, &["service", "ps", "--no-trunc", "a"], "mount its disk again").await?;
    fs::create_dir(&device)?;
    says(&dir, &["service", "ps", "--no-trunc", "a"], "have vanished").await?;
    fs::rename(&away, &device)?;
    says(&dir, &["exec", "a", "busybox", "ls", "/bin2"], "kept").await?;
    run(&dir, "service rm a").await?;
    unmounted(&dir, "disk").await?;
    says(&dir, &["volume", "rm", "disk"], "disk").await?;

    run(&dir, &declare).await?;
    run(&dir, create).await?;
    let id = run(&dir, "volume inspect disk --format {{.ID}}").await?;
    run(&dir, "leave --force").await?;
    ensure!(!fs::read_to_string("/proc/self/mounts")?.contains(id.trim()), "the mount stays");
    ensure!(device.join("kept").exists(), "the files are gone");
    Ok(())
}

#[test(needs(CONTAINERS))]
async fn a_shared_volume_begins_where_the_files_of_its_proxy_are() -> Result<()> {
    let mut cluster = node_with_image().await?;
    let (dir, project) = (cluster.nodes()[0].dir.clone(), cluster.scratch().join("project"));
    fs::create_dir(&project)?;
    let at = cluster.join(swarm_model::node::Role::Worker).await?;
    // The second node does not see the project.
    let hide = format!("mount -t tmpfs none {} && exec \"$@\"", project.display());
    let other = cluster.node(at);
    other.stop().await?;
    other.wrap(["unshare", "--mount", "sh", "-c", &hide, "sh"].map(str::to_owned).to_vec());
    other.restart()?;
    other.serving().await?;
    cluster.settled().await?;

    // With this task, the second node is the better place for the application.
    let id = run(&dir, "node inspect self --format {{.ID}}").await?;
    let pin = format!("--constraint node.id=={} --stop-grace-period 0s", id.trim());
    run(&dir, &format!("service create --name busy {pin} app:1 /bin/app")).await?;
    fs::write(project.join("proxy.conf"), "x")?;
    let plain = "image: 'app:1', command: /bin/app, stop_grace_period: 0s, network_mode: none";
    let stack = format!(
        "services:\n  app: {{{plain}, volumes: ['static:/s']}}\n  \
         proxy: {{{plain}, depends_on: [app], volumes: ['static:/s', './proxy.conf:/conf:ro']}}\nvolumes: {{static: }}"
    );
    fs::write(project.join("compose.yaml"), stack)?;
    run(&dir, &format!("stack deploy -c {}/compose.yaml p", project.display())).await?;
    run(&dir, "exec p_app busybox touch /s/page").await?;
    assert_eq!(run(&dir, "exec p_proxy busybox ls /s").await?, "page\n");
    Ok(())
}
