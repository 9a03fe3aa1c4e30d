//! Measures a pull of 100 MB from a registry on a loopback address. The time limit is a multiple of a baseline.
//! The baseline is the minimum work of any pull: one thread decompresses the same layer, computes its digest and
//! writes it to disk.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use flate2::bufread::GzDecoder;
use ring::digest::{Context, SHA256};

use super::report::{Report, Row};
use super::samples::Samples;
use crate::real::{Cluster, Registry, Stopwatch, Swarm};

/// Size of the layer in bytes.
const SIZE: u64 = 100_000_000;
/// Directory of real files that exists on every machine.
const FILES: &str = "/usr";
/// Maximum time of a pull, as a multiple of the baseline.
const RATIO: f64 = 1.3;
/// Number of bytes per read.
const PART: usize = 256 << 10;

/// Measures `runs` pulls, and adds a row with their median time to the report.
pub(super) async fn run(runs: usize, report: &mut Report) -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        report.note("pull: skipped, layers need root");
        return Ok(());
    }
    let cluster = Cluster::start(1, 0).await?;
    let (packed, archive) = layer(cluster.scratch(), SIZE)?;
    let registry = Registry::start()?;
    let name = registry.packed_image(packed.clone().into(), &archive);
    drop(archive);
    let dir = cluster.nodes()[0].dir.clone();
    let (mut pulls, mut least) = (Samples::new(), Samples::new());
    for _ in 0..runs {
        least.push(bare(&packed, &cluster.scratch().join("copy"))?);
        let watch = Stopwatch::start();
        Swarm::at(&dir, &["image", "pull", "-q", &name]).run().await?.ok()?;
        pulls.push(watch.elapsed());
        Swarm::at(&dir, &["image", "rm", &name]).run().await?.ok()?;
    }
    let limit = ("inflate, hash, write", least.median());
    let target = least.median().mul_f64(RATIO);
    report.add(Row::span("pull of 100 MB from loopback", pulls.median(), limit, target));
    Ok(())
}

/// Builds a layer of real files, and returns it compressed and uncompressed.
pub(super) fn layer(scratch: &Path, size: u64) -> Result<(Vec<u8>, Vec<u8>)> {
    let (archive, packed) = (scratch.join("layer"), scratch.join("layer.gz"));
    let script = format!(
        "find {FILES} -xdev -type f -size +8k -size -4000k -printf '%s %p\\n' | sort -k 2 | \
         awk '{{ sum += $1; if (sum > {size}) exit; sub(/^[0-9]+ /, \"\"); print }}' | \
         tar -c -f {0} -T - 2>/dev/null; gzip -1 -k {0}",
        archive.display()
    );
    ensure!(Command::new("sh").args(["-c", &script]).status()?.success(), "cannot pack a layer");
    let read = |path: &Path| fs::read(path).with_context(|| format!("read {}", path.display()));
    Ok((read(&packed)?, read(&archive)?))
}

/// Measures the work that every pull has to do.
fn bare(packed: &[u8], to: &Path) -> Result<Duration> {
    let watch = Stopwatch::start();
    let (mut input, mut output) = (GzDecoder::new(packed), File::create(to)?);
    let (mut digest, mut part) = (Context::new(&SHA256), vec![0; PART]);
    loop {
        let count = input.read(&mut part)?;
        if count == 0 {
            break;
        }
        digest.update(&part[..count]);
        output.write_all(&part[..count])?;
    }
    digest.finish();
    let took = watch.elapsed();
    fs::remove_file(to)?;
    Ok(took)
}
