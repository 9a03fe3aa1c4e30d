//! The Debian 12 image from which every guest starts. It does not contain the program under test.
//!
//! Its directory holds `kernel`, `initrd`, `disk`, the SSH key `key`, the registry's `hub.crt` and `hub.key`, and
//! the snapshots of guests that have booted.

use std::fs;
use std::path::Path;

use crate::command::{Result, ensure, run, shell};
use crate::hub::HUB;
use crate::lan::GATEWAY;

/// A finished image has a copy of its script in this file.
const BUILT_BY: &str = "script";

fn script() -> String {
    format!("GATEWAY={GATEWAY} HUB={HUB}\n{}", include_str!("image.sh"))
}

/// Builds the image in `dir`, unless the same script has already built it there.
pub(crate) fn provide(dir: &Path) -> Result {
    if fs::read(dir.join(BUILT_BY)).is_ok_and(|it| it == script().as_bytes()) {
        return Ok(());
    }
    fs::create_dir_all(dir)?;
    run(dir, "find . -xdev -mindepth 1 -delete")?;
    say!("building the image in {}", dir.display());
    let log = fs::File::create(dir.join("log"))?;
    let status = shell(dir, &script()).stdout(log.try_clone()?).stderr(log).status()?;
    ensure!(status.success(), "cannot build the image:\n{}", run(dir, "tail -n 30 log")?.text);
    Ok(fs::write(dir.join(BUILT_BY), script())?)
}
