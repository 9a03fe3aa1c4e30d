//! Volumes of real containers. The data in a volume survives updates, crashes and reboots, until a user removes
//! the volume.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use swarm_chaos::real::{Cluster, Swarm, busybox, wait_until};
use tokio::io::AsyncWriteExt as _;

use crate::support::{SOON, fails};

/// Repeats the `swarm` command with the arguments `words` until it succeeds and its output contains `word`.
pub(crate) async fn says(dir: &Path, words: &[&str], word: &str) -> Result<()> {
    let (mut last, what) = (None, format!("{words:?} says {word}"));
    let found = wait_until(&what, SOON, async || {
        let output = Swarm::at(dir, words).run().await.ok()?;
        let found = output.code == 0 && output.stdout.contains(word);
        last = Some(output);
        found.then_some(())
    })
    .await;
    found.map_err(|error| error.context(format!("{last:?}")))
}

#[test(needs(CONTAINERS))]
async fn data_survive_updates_crashes_and_reboots_until_their_volume_is_removed() -> Result<()> {
    let mut cluster = Cluster::start(2, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let run = async |words: &[&str]| Swarm::at(&dir, words).run().await;
    let ok = async |words: &[&str]| -> Result<String> { run(words).await?.ok() };
    let image = busybox(cluster.scratch(), "app", "echo x >>/data/log; exec sleep 86400")?;
    ok(&["image", "import", &image.to_string_lossy(), "app:1"]).await?;
    let mount = "type=volume,source=pgdata,target=/data";
    ok(&["service", "create", "--name", "db", "--mount", mount, "app:1", "/bin/app"]).await?;
    let node = ok(&["volume", "ls", "--format", "{{.Nodes}}"]).await?;
    fails(&run(&["volume", "rm", "pgdata"]).await?, 4, "in use by service db")?;

    ok(&["service", "update", "--env-add", "A=1", "db"]).await?;
    let count = async |lines: usize| {
        let lines = "x\n".repeat(lines);
        says(&dir, &["exec", "db.1", "cat", "/data/log"], &lines).await
    };
    count(2).await?;
    for at in 0..cluster.len() {
        cluster.node(at).lose_machine()?;
        cluster.node(at).restart()?;
    }
    for at in 0..cluster.len() {
        cluster.node(at).serving().await?;
    }
    count(3).await?;
    assert_eq!(ok(&["volume", "ls", "--format", "{{.Nodes}}"]).await?, node);

    let archive = cluster.scratch().join("data.tar");
    let archive = archive.to_string_lossy();
    ok(&["service", "rm", "db"]).await?;
    says(&dir, &["volume", "export", "pgdata", "-o", &archive], "").await?;
    ok(&["volume", "import", "copy", &archive]).await?;
    wait_until("the volume is unused", SOON, async || {
        (run(&["volume", "rm", "pgdata"]).await.ok()?.code == 0).then_some(())
    })
    .await?;
    let left = || -> Result<usize> {
        let mut count = 0;
        for node in cluster.nodes() {
            let volumes = node.dir.join("volumes");
            count += if volumes.exists() { std::fs::read_dir(volumes)?.count() } else { 0 };
        }
        Ok(count)
    };
    wait_until("the data are deleted", SOON, async || (left().ok()? == 1).then_some(())).await?;
    let copy = "copy:/data:ro";
    ok(&["service", "create", "--name", "copy", "-v", copy, "app:1", "sleep", "86400"]).await?;
    says(&dir, &["exec", "copy.1", "cat", "/data/log"], "x\nx\nx\n").await?;
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").context("mounts")?;
    ensure!(!mounts.contains("/volumes/"), "a mount is left on the host: {mounts}");
    Ok(())
}

/// The directories of volumes on a node, including the directories of unfinished imports.
fn volumes(dir: &Path) -> Result<Vec<String>> {
    let dir = dir.join("volumes");
    if !dir.exists() {
        return Ok(Vec::new());
    }
    let name = |entry: std::io::Result<std::fs::DirEntry>| -> Result<String> {
        Ok(entry?.file_name().to_string_lossy().into_owned())
    };
    std::fs::read_dir(dir)?.map(name).collect()
}

#[test(needs(CONTAINERS))]
async fn the_last_data_of_a_task_and_those_of_a_failed_hook_are_exported() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let ok = async |words: &[&str]| Swarm::at(&dir, words).run().await?.ok();
    let script = "trap 'sleep 1; echo last-words >/data/state; exit' TERM; echo up; \
                  while :; do sleep 0.1; done";
    let image = busybox(cluster.scratch(), "app", script)?;
    ok(&["image", "import", &image.to_string_lossy(), "app:1"]).await?;
    let create = ["service", "create", "--detach", "--name"];
    ok(&[&create[..], &["db", "-v", "db:/data", "app:1", "/bin/app"]].concat()).await?;
    let hook = ["hook", "-v", "hook:/data", "--pre", "echo prepared >/data/state; exit 1"];
    ok(&[&create[..], &hook, &["--restart-condition", "none", "app:1", "/bin/app"]].concat())
        .await?;
    says(&dir, &["service", "logs", "db"], "up").await?;
    says(&dir, &["service", "ls", "--filter", "name=db"], "1/1").await?;
    ok(&["service", "scale", "db=0"]).await?;
    ensure!(ok(&["volume", "export", "db"]).await?.contains("last-words"));
    says(&dir, &["volume", "export", "hook"], "prepared").await
}

#[test(needs(CONTAINERS))]
async fn a_killed_daemon_leaves_no_part_of_an_import() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let run = async |words: &[&str]| Swarm::at(&dir, words).run().await;
    let archive = busybox(cluster.scratch(), "app", "")?;
    let file = archive.to_string_lossy();

    // A refused import creates no volume.
    let typo: [&str; 6] = ["volume", "import", "--node", "typo", "copy", &file];
    fails(&run(&typo).await?, 3, "node typo")?;
    let cut = cluster.scratch().join("cut.tar");
    let bytes = std::fs::read(&archive)?;
    std::fs::write(&cut, &bytes[..bytes.len() / 2])?;
    fails(&run(&["volume", "import", "copy", &cut.to_string_lossy()]).await?, 1, "cannot be read")?;
    ensure!(run(&["volume", "ls", "-q"]).await?.ok()?.is_empty(), "a volume is left");

    let begin = async || {
        let mut import = Swarm::at(&dir, &["volume", "import", "copy", "-"]).start()?;
        let mut input = import.stdin.take().context("stdin is not a pipe")?;
        input.write_all(&bytes[..bytes.len() / 2]).await?;
        let arrive = async || volumes(&dir).ok()?.first()?.starts_with("import-").then_some(());
        wait_until("files arrive", SOON, arrive).await?;
        anyhow::Ok((import, input))
    };
    let (import, _input) = begin().await?;
    let pid = i32::try_from(import.id().context("the import has ended")?)?;
    kill_process(Pid::from_raw(pid).context("invalid process id")?, Signal::INT)?;
    let ended = import.wait_with_output().await?;
    ensure!(ended.status.code() == Some(130), "{ended:?}");
    ensure!(
        run(&["volume", "ls", "-q"]).await?.ok()?.is_empty(),
        "an interrupted import left a volume"
    );
    wait_until("the files of the interrupted import are removed", SOON, async || {
        volumes(&dir).ok()?.is_empty().then_some(())
    })
    .await?;

    let (import, input) = begin().await?;
    cluster.node(0).kill()?;
    drop(input);
    let ended = import.wait_with_output().await?;
    ensure!(ended.status.code() == Some(5), "{ended:?}");
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    assert_eq!(volumes(&dir)?, [""; 0]);

    run(&["volume", "import", "copy", &file]).await?.ok()?;
    // Even though the volume now exists, the error must still be about the unknown node.
    fails(&run(&typo).await?, 3, "node typo")?;
    fails(&run(&["volume", "import", "copy", &file]).await?, 1, "already has data on this node")?;
    let node = run(&["volume", "ls", "--format", "{{.Nodes}}"]).await?.ok()?;
    ensure!(node.trim() != "[]" && !node.trim().is_empty(), "no node has data of the volume");
    Ok(())
}
