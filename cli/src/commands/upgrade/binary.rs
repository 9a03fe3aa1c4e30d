//! The programs that `swarm upgrade --all` sends. This module also picks the program that matches a node's
//! architecture.

use std::fs::File;
use std::io::Read as _;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use swarm_gate::remote::request::ProgramFile;
use swarm_node::remote::upgrade::digest;
use tempfile::{Builder, TempPath};

use crate::exit::Failure;

/// The supported architectures. Each entry has the machine number in ELF files, the name that nodes report, and
/// the suffix of the release's files.
const ARCHITECTURES: [(u16, &str, &str); 3] =
    [(62, "x86_64", "x86_64"), (183, "aarch64", "arm64"), (40, "arm", "armv7")];

/// If one of `paths` is `-`, stores stdin in a temporary file, and puts that file's path in its place. The file
/// exists until the result is dropped.
///
/// # Errors
/// When stdin cannot be read or stored.
pub(super) fn store_stdin(paths: &mut [PathBuf]) -> Result<Option<TempPath>, Failure> {
    let Some(path) = paths.iter_mut().find(|path| path.as_os_str() == "-") else { return Ok(None) };
    let store = || -> std::io::Result<TempPath> {
        let mut file = Builder::new().permissions(PermissionsExt::from_mode(0o700)).tempfile()?;
        std::io::copy(&mut std::io::stdin().lock(), &mut file)?;
        Ok(file.into_temp_path())
    };
    let stored =
        store().map_err(|error| Failure::failed(format!("cannot store stdin: {error}")))?;
    *path = stored.to_path_buf();
    Ok(Some(stored))
}

/// A program to send.
#[derive(Debug)]
pub(crate) struct Binary {
    /// The path that the user gave.
    path: PathBuf,
    /// The file is kept open, since upgrading this machine may put another program at the same path.
    open: File,
    /// The architecture of the nodes that can run the program; `None` for a script.
    pub(crate) arch: Option<&'static str>,
    /// The program's length and digest.
    pub(crate) file: ProgramFile,
}

impl Binary {
    /// Reads all files.
    ///
    /// # Errors
    /// When a file cannot be read or is not a program, or when two programs have the same architecture.
    pub(crate) fn read_all(paths: &[PathBuf]) -> Result<Vec<Self>, Failure> {
        let mut all: Vec<Self> = Vec::with_capacity(paths.len());
        for path in paths {
            let binary = Self::read(path)?;
            if let Some(other) = all.iter().find(|other| other.arch == binary.arch) {
                let (one, other) = (other.path.display(), path.display());
                let message = format!("{one} and {other} are for the same architecture: name one");
                return Err(Failure::usage(message));
            }
            all.push(binary);
        }
        Ok(all)
    }

    fn read(path: &Path) -> Result<Self, Failure> {
        let failed = |error: std::io::Error| {
            Failure::failed(format!("cannot read {}: {error}", path.display()))
        };
        let mut head = Vec::new();
        let mut file = File::open(path).map_err(failed)?;
        let size = file.metadata().map_err(failed)?.len();
        file.by_ref().take(20).read_to_end(&mut head).map_err(failed)?;
        let arch = architecture(&head).map_err(|reason| {
            Failure::usage(format!(
                "{} is not a valid program for a node: {reason}",
                path.display()
            ))
        })?;
        let sha256 = digest(&path_of(&file)).map_err(failed)?;
        Ok(Self { path: path.to_owned(), open: file, arch, file: ProgramFile { size, sha256 } })
    }

    /// A path to the program that works even if its file was replaced.
    pub(crate) fn content(&self) -> PathBuf {
        path_of(&self.open)
    }

    /// The program for a node with this architecture.
    pub(super) fn choose<'a>(all: &'a [Self], arch: &str) -> Option<&'a Self> {
        // `uname` says armv7l.
        let arch = if arch.starts_with("armv") { "arm" } else { arch };
        let exact = all.iter().find(|binary| binary.arch == Some(arch));
        exact.or_else(|| all.iter().find(|binary| binary.arch.is_none()))
    }
}

fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// The suffix of the release's file for this architecture.
pub(super) fn release_name(arch: &str) -> &str {
    let known = ARCHITECTURES.iter().find(|(_, name, _)| *name == arch);
    known.map_or(arch, |(_, _, release)| release)
}

/// The architecture of a program, from its first 20 bytes; `None` for a script.
fn architecture(head: &[u8]) -> Result<Option<&'static str>, String> {
    if head.starts_with(b"#!") {
        return Ok(None);
    }
    let Some(b"\x7fELF") = head.get(..4) else { return Err("it is not an ELF file".to_owned()) };
    // All known architectures are little-endian.
    let machine = match head.get(5..20) {
        Some([1, .., low, high]) => u16::from_le_bytes([*low, *high]),
        _ => return Err("its byte order is not supported".to_owned()),
    };
    let known = ARCHITECTURES.iter().find(|(number, ..)| *number == machine);
    let (_, name, _) =
        known.ok_or_else(|| format!("it is built for ELF machine type {machine}"))?;
    Ok(Some(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_tells_which_nodes_can_run_it() {
        let elf = |order: u8, machine: u16| {
            let mut head = b"\x7fELF\x02\x01".to_vec();
            head[5] = order;
            head.resize(18, 0);
            head.extend(machine.to_le_bytes());
            architecture(&head)
        };
        assert_eq!(elf(1, 62), Ok(Some("x86_64")));
        assert_eq!(elf(1, 183), Ok(Some("aarch64")));
        assert_eq!(elf(1, 40), Ok(Some("arm")));
        assert!(elf(1, 2).is_err() && elf(2, 62).is_err());
        assert_eq!(architecture(b"#!/bin/sh\n"), Ok(None));
        assert!(architecture(b"swarm").is_err() && architecture(b"\x7fELF").is_err());
        assert_eq!((release_name("arm"), release_name("riscv64")), ("armv7", "riscv64"));
        let own = Binary::read(Path::new("/proc/self/exe")).expect("a program");
        assert_eq!(own.arch, Some(std::env::consts::ARCH));
        let all = [own];
        assert!(Binary::choose(&all, std::env::consts::ARCH).is_some());
        assert!(Binary::choose(&all, "riscv64").is_none());
    }

    #[test]
    fn one_program_for_each_architecture_is_enough() {
        let own = PathBuf::from("/proc/self/exe");
        let refused = Binary::read_all(&[own.clone(), own]).expect_err("same architecture");
        assert!(refused.message.contains("the same architecture"), "{refused}");
    }

    #[test]
    fn a_program_stays_the_same_when_its_file_is_replaced() {
        let home = tempfile::tempdir().expect("temp dir");
        let path = home.path().join("swarm.old");
        std::fs::write(&path, "#!one").expect("written");
        let binary = Binary::read(&path).expect("a script");
        std::fs::remove_file(&path).expect("removed");
        std::fs::write(&path, "#!another").expect("written");
        for _node in 0..2 {
            assert_eq!(std::fs::read_to_string(binary.content()).expect("is open"), "#!one");
        }
    }
}
