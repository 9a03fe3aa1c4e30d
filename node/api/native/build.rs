//! Compresses the description of the API to a sixth.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::PathBuf;

use flate2::Compression;
use flate2::write::DeflateEncoder;

const DOCUMENT: &str = "src/openapi/openapi.json";

fn main() -> io::Result<()> {
    writeln!(io::stdout(), "cargo::rerun-if-changed={DOCUMENT}")?;
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("Cargo sets it"));
    let mut packed = DeflateEncoder::new(File::create(out.join("openapi"))?, Compression::best());
    io::copy(&mut File::open(DOCUMENT)?, &mut packed)?;
    packed.finish().map(drop)
}
