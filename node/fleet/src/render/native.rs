//! Renders files for `swarm apply`.

use std::path::Path;

use swarm_manifest::compose::Host as _;
use swarm_manifest::native;
use swarm_manifest::tree::{Fault, Node, Value};

use super::overlay::{Schema, merge};
use super::reader::Reader;
use super::rendered::{Objects, Rendered};

/// A line of the merged tree also tells its file, as a multiple of this number.
const LINES: usize = 1 << 20;

pub(super) fn render(reader: &Reader<'_>, files: &[&str]) -> Result<Rendered, String> {
    let mistake =
        |file: &str, it: Fault| format!("{file}, line {}: {}", it.line % LINES, it.reason);
    let mut all = Node { line: 1, value: Value::Nothing };
    for (at, file) in files.iter().enumerate() {
        let path = Path::new(file);
        let tree = native::tree(&reader.text(path)?, path.extension().and_then(|it| it.to_str()));
        let mut tree = tree.map_err(|it| mistake(file, it))?;
        reader.fill(&mut tree).map_err(|it| mistake(file, it))?;
        match at {
            0 => all = tree,
            _ => merge(&mut all, &tree, Schema::Native(""), &|line| at.wrapping_mul(LINES) | line),
        }
    }
    let declared = native::of_tree(&all, &|_, file| reader.bytes(file));
    let declared = declared.map_err(|it| mistake(files.get(it.line / LINES).unwrap_or(&""), it))?;
    Ok(Rendered::new(Objects::Native(declared), Vec::new()))
}
