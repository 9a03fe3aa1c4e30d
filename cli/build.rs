//! Passes linker options that make the binary smaller. Packed relocations save a megabyte and speed up the start.
//! Identical code folding removes duplicate functions. A release never unwinds, so it needs no unwind tables.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// The oldest glibc that supports packed relocations.
const GLIBC: (u32, u32) = (2, 36);
/// The linker option that merges identical functions. Duplicates arise because each crate has its own copy of
/// generic functions.
const FOLD: &str = "-Wl,--icf=all";
/// A linker script that drops the unwind tables which the compiler emits even with `force-unwind-tables=no`.
const NO_UNWINDING: &str =
    "SECTIONS { /DISCARD/ : { *(.eh_frame) *(.eh_frame_hdr) } } INSERT AFTER .text;";
/// Some static C libraries abort if a program without unwind tables asks for a backtrace.
const PROBE: &str = "fn main() { drop(std::backtrace::Backtrace::force_capture()) }";

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    let is_native =
        env::var("HOST").is_ok_and(|host| env::var("TARGET").is_ok_and(|target| host == target));
    if is_native && glibc().is_some_and(|version| version >= GLIBC) {
        println!("cargo:rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
    if env::var("PROFILE").is_ok_and(|it| it == "release") && links_with(FOLD) == Some(true) {
        println!("cargo:rustc-link-arg-bins={FOLD}");
        // Profiles with debug information unwind, or serve profilers.
        if env::var("DEBUG").is_ok_and(|it| it == "false")
            && let Some(option) = no_unwinding()
        {
            println!("cargo:rustc-link-arg-bins={option}");
        }
    }
}

/// The linker option for [`NO_UNWINDING`], if a program that is linked with it runs.
fn no_unwinding() -> Option<String> {
    let out = PathBuf::from(env::var_os("OUT_DIR")?);
    let script = out.join("no-unwinding.ld");
    fs::write(&script, NO_UNWINDING).ok()?;
    let option = format!("-T{}", script.to_str()?);
    let runs =
        links_with(&option)? && Command::new(out.join("probe")).output().ok()?.status.success();
    runs.then_some(option)
}

/// The version of this machine's glibc; `None` if the machine has another C library.
fn glibc() -> Option<(u32, u32)> {
    let output = Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let (major, rest) = text.trim().strip_prefix("glibc ")?.split_once('.')?;
    let minor = rest.split('.').next()?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// Whether the linker of this build accepts `option`. LLVM's linker accepts `--icf`, and GNU ld does not.
fn links_with(option: &str) -> Option<bool> {
    let out = env::var_os("OUT_DIR")?;
    let source = Path::new(&out).join("probe.rs");
    fs::write(&source, PROBE).ok()?;
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(&source).arg("--out-dir").arg(&out).arg("--target").arg(env::var_os("TARGET")?);
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    Some(rustc.arg(format!("-Clink-arg={option}")).output().ok()?.status.success())
}
