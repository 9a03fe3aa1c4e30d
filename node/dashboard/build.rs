//! Compresses the committed bundle in `dist/`, and writes the table of its files. It runs no JavaScript tool.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::{env, fs};

use flate2::write::GzEncoder;
use flate2::{Compression, Crc};

fn main() -> io::Result<()> {
    writeln!(io::stdout(), "cargo::rerun-if-changed=dist")?;
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets it"));
    let mut rows = Vec::new();
    for entry in fs::read_dir("dist")? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let media = match name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("txt") => "text/plain; charset=utf-8",
            Some("svg") => "image/svg+xml",
            Some("woff2") => "font/woff2",
            _ => continue,
        };
        let (content, mut sum) = (fs::read(entry.path())?, Crc::new());
        sum.update(&content);
        let (tag, path) = (format!("W/\"{:x}-{:08x}\"", content.len(), sum.sum()), out.join(&name));
        let mut gzip = GzEncoder::new(fs::File::create(&path)?, Compression::best());
        gzip.write_all(&content)?;
        gzip.finish()?;
        let gzip = format!("include_bytes!({path:?})");
        rows.push(format!(
            "File {{ name: {name:?}, media: {media:?}, tag: {tag:?}, gzip: {gzip} }}"
        ));
    }
    rows.sort();
    fs::write(out.join("files.rs"), format!("&[{}]", rows.join(",\n")))
}
