//! Upgrades to a copy of the program that only has another version.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use swarm_chaos::real::{NodeProcess, swarm};

/// Writes that copy into `dir`.
pub(crate) fn other_version(dir: &Path) -> Result<PathBuf> {
    let (version, mut program) = (env!("CARGO_PKG_VERSION").as_bytes(), fs::read(swarm()?)?);
    let places = program.windows(version.len()).enumerate().filter(|it| it.1 == version);
    for last in Vec::from_iter(places.map(|it| it.0 + version.len() - 1)) {
        program[last] ^= 1;
    }
    let next = dir.join("swarm");
    swarm_testing::write_program(&next, program)?;
    Ok(next)
}

/// Restarts a daemon with `program`. `enter` is the option of `nsenter` for its machine.
pub(crate) async fn restart_as(node: &mut NodeProcess, enter: &str, program: &Path) -> Result<()> {
    let words =
        ["nsenter", enter, "sh", "-c", r#"shift; exec "$0" "$@""#, &program.to_string_lossy()];
    node.wrap(words.map(str::to_owned).into());
    node.stop().await?;
    node.restart()?;
    node.serving().await.map(drop)
}
