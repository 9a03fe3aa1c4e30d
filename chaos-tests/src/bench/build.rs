//! Measures builds of a Dockerfile with 20 steps: a first build, compared with buildah, and a rebuild without
//! changes.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::report::{Report, Row};
use super::samples::Samples;
use crate::real::{BUSYBOX, Cluster, Stopwatch, Swarm, busybox};

/// The base image. Both swarm and buildah load it from an archive.
const BASE: &str = "localhost/base:1";
/// Time limit for a rebuild in which nothing has changed.
const UNCHANGED: Duration = Duration::from_millis(200);
/// Number of directories in the build context. Each has [`FILES`] files of 8 KiB.
const PARTS: usize = 9;
const FILES: usize = 20;

/// Runs each build `runs` times, and adds the median times to the report.
pub(super) async fn run(runs: usize, report: &mut Report) -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        report.note("build: skipped, builds need root");
        return Ok(());
    }
    let cluster = Cluster::start(1, 0).await?;
    let (dir, home) = (cluster.nodes()[0].dir.clone(), cluster.scratch());
    let swarm = async |words: &[&str]| {
        let watch = Stopwatch::start();
        Swarm::at(&dir, words).run().await?.ok().map(|_output| watch.elapsed())
    };
    let (context, archive) = (context(home)?, home.join("image.tar").display().to_string());
    swarm(&["image", "import", &busybox(home, "base", "")?.to_string_lossy(), BASE]).await?;
    swarm(&["image", "save", "-o", &archive, BASE]).await?;
    let has_buildah = buildah(home, &["pull", &format!("docker-archive:{archive}")]).is_ok();
    let bud = ["bud", "--isolation", "chroot", "--pull-never", &context];
    let [mut first, mut again, mut other] = [(); 3].map(|()| Samples::new());
    for _ in 0..runs {
        first.push(swarm(&["image", "build", &context]).await?);
        again.push(swarm(&["image", "build", &context]).await?);
        swarm(&["image", "prune"]).await?;
        if has_buildah {
            other.push(buildah(home, &bud)?);
        }
    }
    report.add(Row::alone("build of 20 steps without a change", again.median(), UNCHANGED));
    if has_buildah {
        // By default, buildah stores all steps in one layer and keeps no cache. That is its fastest mode.
        let limit = ("buildah", other.median());
        report.add(Row::span("first build of 20 steps", first.median(), limit, other.median()));
    } else {
        report.note("build: the first build is not compared, buildah is missing");
    }
    Ok(())
}

/// Writes the build context and returns its path. The files in the context are pieces of a real binary.
fn context(home: &Path) -> Result<String> {
    let (context, program) = (home.join("context"), fs::read(BUSYBOX)?);
    let mut contents = program.chunks(8 << 10).cycle();
    let mut text = format!("FROM {BASE}\nWORKDIR /app\n");
    for part in 0..PARTS {
        fs::create_dir_all(context.join(part.to_string()))?;
        for (file, content) in contents.by_ref().take(FILES).enumerate() {
            fs::write(context.join(format!("{part}/{file}")), content)?;
        }
        text += &format!("COPY {part} {part}\nRUN cat {part}/* >{part}.all\n");
    }
    fs::write(context.join("Dockerfile"), text)?;
    Ok(context.display().to_string())
}

/// Times a buildah command. The command runs in its own mount namespace, because buildah leaves its store mounted.
fn buildah(home: &Path, words: &[&str]) -> Result<Duration> {
    let mut command = Command::new("unshare");
    command.args(["-m", "buildah", "--storage-driver", "overlay"]);
    command.arg("--root").arg(home.join("storage")).arg("--runroot").arg(home.join("run"));
    let watch = Stopwatch::start();
    let output = command.args(words).output()?;
    ensure!(output.status.success(), "buildah: {}", String::from_utf8_lossy(&output.stderr));
    Ok(watch.elapsed())
}
