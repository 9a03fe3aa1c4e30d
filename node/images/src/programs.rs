//! Finds out whether unpacked layers have programs for a processor.
//!
//! Cross-compiling tools often label an image with the architecture of the machine that built it. Docker runs
//! such an image. So does this node, but only if the image has a program for it: otherwise the label gives a
//! better message than the kernel.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// Maximum number of directory entries that are examined in each layer.
const ENTRIES_MAX: usize = 20_000;

/// The number of each architecture in the field `e_machine` of an ELF header.
const MACHINES: [(&str, u16); 7] = [
    ("386", 3),
    ("ppc64le", 21),
    ("s390x", 22),
    ("arm", 40),
    ("amd64", 62),
    ("arm64", 183),
    ("riscv64", 243),
];

/// Whether the topmost layer with programs has one for `architecture`. `layers` begins with the top one.
pub(crate) fn are_for(layers: &[PathBuf], architecture: &str) -> bool {
    let own = MACHINES.iter().find(|(name, _number)| *name == architecture);
    own.and_then(|(_name, own)| layers.iter().find_map(|layer| has_program(layer, *own)))
        .unwrap_or(false)
}

/// Whether a layer has a program for the processor `own`; `None` if it has no programs. Follows no links.
fn has_program(layer: &Path, own: u16) -> Option<bool> {
    let (mut folders, mut left, mut found) = (vec![layer.to_owned()], ENTRIES_MAX, None);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten().take(left) {
            left -= 1;
            let Ok(data) = entry.metadata() else { continue };
            if data.is_dir() {
                folders.push(entry.path());
            } else if data.is_file() && data.permissions().mode() & 0o111 != 0 {
                match machine(&entry.path()) {
                    Some(machine) if machine == own => return Some(true),
                    Some(_other) => found = Some(false),
                    None => {}
                }
            }
        }
    }
    found
}

/// The processor of an ELF file.
fn machine(path: &Path) -> Option<u16> {
    let mut header = [0; 20];
    File::open(path).ok()?.read_exact(&mut header).ok()?;
    let (number, is_big_endian) = ([header[18], header[19]], header[5] == 2);
    let machine =
        if is_big_endian { u16::from_be_bytes(number) } else { u16::from_le_bytes(number) };
    header.starts_with(b"\x7fELF").then_some(machine)
}
