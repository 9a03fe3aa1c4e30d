//! Measures the duration of a pull, compared with the minimum work that any pull must do.
//!
//! `pull_speed REGISTRY DIR [ROUNDS]` builds an image of about 100 MB from this machine's libraries, pushes it to
//! a registry on a loopback address, and pulls it into new folders below DIR. Between the pulls, as a baseline,
//! one thread decompresses the same blob, computes its digest and writes it to a file. The pull syncs only the
//! pulled blob to disk, and the baseline syncs nothing.
#![expect(
    clippy::print_stdout,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "a measuring tool: it prints, reads the clock, and stops at the first surprise"
)]

use std::fs::{self, File};
use std::io::{BufReader, Read as _, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use ring::digest::{Context, SHA256};
use swarm_images::{ImageConfig, Images, Pull, Push, Reference, Settings};

/// Size of the image in bytes.
const SIZE: u64 = 100 << 20;
const LIBRARIES: &str = "/usr/lib/x86_64-linux-gnu";

/// A layer of real files.
fn layer(path: &Path) {
    let mut tar =
        tar::Builder::new(GzEncoder::new(File::create(path).unwrap(), Compression::fast()));
    let mut size = 0;
    let mut names: Vec<_> =
        fs::read_dir(LIBRARIES).unwrap().map(|entry| entry.unwrap().path()).collect();
    names.sort();
    for path in names.iter().filter(|path| path.symlink_metadata().unwrap().is_file()) {
        if size < SIZE {
            size += path.metadata().unwrap().len();
            tar.append_path_with_name(path, path.strip_prefix("/").unwrap()).unwrap();
        }
    }
    tar.into_inner().unwrap().finish().unwrap();
}

/// The baseline: the minimum work that any pull must do.
fn least(blob: &Path, to: &Path) -> Duration {
    let begun = Instant::now();
    let mut input = GzDecoder::new(BufReader::new(File::open(blob).unwrap()));
    let (mut output, mut digest) = (File::create(to).unwrap(), Context::new(&SHA256));
    let mut part = vec![0; 256 << 10];
    loop {
        let count = input.read(&mut part).unwrap();
        if count == 0 {
            break;
        }
        digest.update(&part[..count]);
        output.write_all(&part[..count]).unwrap();
    }
    digest.finish();
    begun.elapsed()
}

#[tokio::main]
async fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let (registry, dir) = (&arguments[1], Path::new(&arguments[2]));
    let rounds = arguments.get(3).map_or(5, |rounds| rounds.parse().unwrap());
    fs::create_dir_all(dir).unwrap();
    let blob = dir.join("layer");
    layer(&blob);
    let name: Reference = format!("{registry}/speed:1").parse().unwrap();
    let open = |at: &str| Images::open(&dir.join(at), Settings::default()).unwrap();
    let images = open("made");
    images.import(File::open(&blob).unwrap(), &name, ImageConfig::default()).unwrap();
    images.push(&name, &Push::default()).await.unwrap();
    let packed = fs::metadata(&blob).unwrap().len() as f64 / 1e6;
    println!("layer of {} MB, {packed:.0} MB packed", SIZE >> 20);
    let mut ratios = Vec::new();
    for round in 0..rounds {
        let (fresh, copy) = (format!("pulled-{round}"), dir.join("copy"));
        let least = least(&blob, &copy);
        fs::remove_file(copy).unwrap();
        let images = open(&fresh);
        let begun = Instant::now();
        images.pull(&name, &Pull::default()).await.unwrap();
        let pulled = begun.elapsed();
        drop(images);
        fs::remove_dir_all(dir.join(fresh)).unwrap();
        ratios.push(pulled.as_secs_f64() / least.as_secs_f64());
        println!(
            "pull {pulled:.2?}, inflate + hash + write {least:.2?}, ratio {:.2}",
            ratios[round]
        );
    }
    ratios.sort_by(f64::total_cmp);
    println!("median ratio {:.2}", ratios[rounds / 2]);
}
