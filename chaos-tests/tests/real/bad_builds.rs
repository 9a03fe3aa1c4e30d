//! Builds that are interrupted, fill the disk, or point at files outside of their context and stages.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Disk, processes, wait_until};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;
use tokio::time::timeout;

use crate::builds::{Site, is_empty};
use crate::support::{LONG, fails};

/// Waits until no process and no temporary file of a build exists.
async fn nothing_is_left(site: &Site) -> Result<()> {
    let dirs = ["builds/work", "builds/tasks", "builds/logs", "images/partial"];
    wait_until("the build is removed", LONG, async || {
        let all = processes::of_node(&site.dir.join("builds")).ok()?;
        let has_ended = all.iter().all(processes::Process::is_zygote);
        (has_ended && dirs.iter().all(|dir| is_empty(&site.dir.join(dir)))).then_some(())
    })
    .await
}

/// Starts a build that never ends, and waits until its program runs.
async fn endless(site: &Site) -> Result<Child> {
    begun(site, "FROM base:1\nRUN echo begun; sleep 86400", &[]).await
}

/// Starts a build, and waits until its second instruction prints `begun`.
async fn begun(site: &Site, text: &str, options: &[&str]) -> Result<Child> {
    let mut child = site.command(text, options)?.start()?;
    let mut lines = BufReader::new(child.stderr.as_mut().context("no stderr")?).lines();
    while timeout(LONG, lines.next_line()).await??.context("the build ended")? != "[2] | begun" {}
    ensure!(
        !processes::of_node(&site.dir.join("builds"))?.is_empty(),
        "no process of the build was found"
    );
    Ok(child)
}

#[test(needs(CONTAINERS))]
async fn an_interrupted_build_leaves_nothing() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let site = Site::of(&cluster).await?;
    endless(&site).await?.kill().await?;
    nothing_is_left(&site).await?;

    let text = "FROM base:1\nRUN sleep 86400\nFROM base:1\nRUN exit 3\nCOPY --from=0 /version /";
    fails(&site.build(text, &[]).await?, 1, "Dockerfile:4: RUN exit 3: exit code 3")?;
    nothing_is_left(&site).await?;

    let client = endless(&site).await?;
    cluster.node(0).kill()?;
    assert_eq!(timeout(LONG, client.wait_with_output()).await??.status.code(), Some(5));
    wait_until("the step ends with its daemon", LONG, async || {
        let all = processes::of_node(&site.dir.join("builds")).ok()?;
        all.iter().all(processes::Process::is_zygote).then_some(())
    })
    .await?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    nothing_is_left(&site).await?;
    site.progress("FROM base:1\nRUN >/works", &[]).await.map(drop)
}

#[test(needs(CONTAINERS))]
async fn a_secret_in_a_variable_is_not_written_to_the_disk() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let (site, file) = (Site::of(&cluster).await?, cluster.scratch().join("key"));
    let secret = format!("id=key,src={}", file.display());
    let options = ["--secret", secret.as_str()];
    let step = "FROM base:1\nRUN --mount=type=secret,id=key,env=KEY [ ${#KEY} = 9 ] &&";
    fs::write(&file, "swordfish")?;

    let mut build = begun(&site, &format!("{step} echo begun && sleep 86400"), &options).await?;
    let run = fs::read_dir(site.dir.join("builds/tasks"))?.flatten().find(|it| it.path().is_dir());
    let record = fs::read_to_string(run.context("no step runs")?.path().join("launch"))?;
    ensure!(!record.contains("swordfish"), "{record}");
    build.kill().await?;

    site.progress(&format!("{step} >/made\nRUN [ -e /made -a ! -e /.swarm ]"), &options).await?;
    fs::write(&file, "sword\0fish")?;
    let refused = site.build(&format!("{step} true"), &options).await?;
    ensure!(refused.code != 0 && refused.stderr.contains("NUL byte"), "{refused:?}");
    Ok(())
}

#[test(needs(CONTAINERS))]
async fn a_build_stops_before_the_disk_is_full() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let site = Site::of(&cluster).await?;
    // Builds have to leave 256 MiB of the disk free, so a build can use at most 14 MiB of this disk.
    let _disk = Disk::small(&site.dir.join("builds"), 270)?;
    let fills = "FROM base:1\nRUN busybox head -c 20000000 /dev/zero >/large; sleep 86400";
    fails(&site.build(fills, &[]).await?, 1, "Dockerfile:2: RUN busybox head")?;
    nothing_is_left(&site).await?;
    fs::File::create(site.context.join("large"))?.set_len(100 << 20)?;
    fails(&site.build("FROM base:1", &[]).await?, 1, "the context: the disk of the node is full")?;
    nothing_is_left(&site).await?;
    fs::write(site.context.join(".dockerignore"), "large")?;
    site.progress("FROM base:1\nRUN >/works", &[]).await.map(drop)
}

/// Steps that try to reach a directory of the host; the test replaces `OUT` with its path. Each step exits
/// successfully, but reaches only the files of the build.
const CONTAINED: &str = "
FROM base:1 AS links
RUN busybox ln -s / /top && busybox ln -s OUT /out
FROM links
RUN --mount=from=links,source=/top,target=/m [ -e /m/version ] && [ ! -e /mOUT ]
RUN --mount=source=../../../..,target=/m [ -e /m/Dockerfile ] && [ ! -e /m/absolute/private ]
RUN --mount=target=/m,rw busybox rm /m/file && busybox ln -s / /m/file
RUN --mount=source=file,target=/m [ -f /m ] && ! echo changed >/m
RUN --mount=type=cache,id=../../../../../../../..OUT,target=/m [ ! -e /m/private ] && >/m/new
RUN --mount=type=cache,from=links,source=/top,target=/m [ -e /m/version ] && [ ! -e /mOUT ]
RUN --mount=type=tmpfs,target=/a/empty busybox mv /a /b && busybox ln -s OUT /a
RUN --mount=type=tmpfs,target=/out/mounted [ -z \"$SWARM_SYSTEMD\" ]
COPY file /out/private
ADD links.tar /unpacked/
WORKDIR /out/work
RUN [ \"$(cat OUT/private)\" = file ] && [ -e /unpackedOUT/added ]
";

#[test(needs(CONTAINERS))]
async fn no_link_leads_out_of_a_context_or_a_stage() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let (site, out) = (Site::of(&cluster).await?, cluster.scratch().join("out"));
    fs::create_dir_all(out.join("empty"))?;
    fs::write(out.join("private"), "private")?;
    fs::write(site.context.join("file"), "file")?;
    symlink(&out, site.context.join("absolute"))?;
    symlink("../out", site.context.join("relative"))?;
    let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_size(0);
    let mut link = header.clone();
    link.set_entry_type(tar::EntryType::Symlink);
    archive.append_link(&mut link, "link", &out)?;
    archive.append_data(&mut header, "link/added", &[][..])?;
    fs::write(site.context.join("links.tar"), archive.into_inner()?)?;

    let aimed = |text: &str| text.replace("OUT", &out.to_string_lossy());
    site.progress(&aimed(CONTAINED), &[]).await?;
    for (step, code, said) in [
        ("COPY absolute/private /", 2, "which is not in the context"),
        ("COPY relative /", 2, "which is not in the context"),
        ("COPY ../out/private /", 2, "is outside of the context"),
        ("RUN --mount=source=absolute,target=/m true", 2, "which is not in the context"),
        (
            "RUN busybox ln -s OUT /l\nFROM scratch\nCOPY --from=0 /l/private /",
            2,
            "not in the stage",
        ),
        ("WORKDIR /proc/self/fd/7\nRUN cat ../../../../..OUT/private", 1, "Dockerfile:3: "),
    ] {
        fails(&site.build(&aimed(&format!("FROM base:1\n{step}")), &[]).await?, code, said)?;
    }
    assert_eq!((fs::read_dir(&out)?.count(), is_empty(&out.join("empty"))), (2, true));
    assert_eq!(fs::read_to_string(out.join("private"))?, "private");
    nothing_is_left(&site).await
}
