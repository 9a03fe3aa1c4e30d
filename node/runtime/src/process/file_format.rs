//! What the first bytes of a program's file mean for its start. This module has unsafe code, because the standard
//! library cannot execute a file without the C library's fallback to a shell.

use std::collections::BTreeMap;
use std::ffi::{CString, c_char};
use std::fs::OpenOptions;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use super::launch_record::LaunchRecord;

/// Number of bytes in which the kernel looks for the interpreter of a script.
const HEAD: u64 = 256;

/// The first bytes of a file; empty if the file cannot be read.
fn head(file: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    // The file may have been replaced by a pipe, and opening a pipe would block.
    let opened = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(file);
    opened.and_then(|file| file.take(HEAD).read_to_end(&mut bytes)).ok();
    bytes
}

/// Whether `file` is a script whose interpreter cannot be found, because a carriage return follows its name.
pub(super) fn has_windows_interpreter_line(file: &Path) -> bool {
    let head = head(file);
    let line = head.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let Some(line) = line.strip_prefix(b"#!").and_then(|line| line.strip_suffix(b"\r")) else {
        return false;
    };
    // After an option, as in `perl -w`, the interpreter may accept the carriage return.
    let line = String::from_utf8_lossy(line);
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_interpreter] => true,
        [first, _interpreter] => first.ends_with("/env"),
        _ => false,
    }
}

/// If the program of `launch` is a binary, makes `command` fail when the kernel refuses that binary. Otherwise
/// glibc would pass a binary for another architecture to `/bin/sh`, as if it were a script.
///
/// # Errors
/// When an argument or a variable contains a NUL byte.
pub(super) fn forbid_shell_fallback(
    command: &mut Command,
    launch: &LaunchRecord,
) -> io::Result<()> {
    let head = head(&launch.program);
    if !head.starts_with(b"\x7fELF") && !head.starts_with(b"MZ") {
        return Ok(());
    }
    let program = CString::new(launch.program.as_os_str().as_bytes())?;
    let arguments = launch.arguments.iter().map(|word| CString::new(word.as_str()));
    let mut arguments: Vec<CString> = arguments.collect::<Result<_, _>>()?;
    if arguments.is_empty() {
        arguments.push(program.clone());
    }
    // As with `Command::envs`, the last value of a variable wins.
    let env: BTreeMap<_, _> = launch.env.iter().map(|(name, value)| (name, value)).collect();
    let env = env.iter().map(|(name, value)| CString::new(format!("{name}={value}")));
    let env: Vec<CString> = env.collect::<Result<_, _>>()?;
    let execute = move || {
        let (arguments, env) = (pointers(&arguments), pointers(&env));
        #[expect(unsafe_code, reason = "std only offers execvp")]
        // SAFETY: both lists end with a null pointer, and the closure owns the strings that they point to.
        unsafe {
            libc::execve(program.as_ptr(), arguments.as_ptr(), env.as_ptr())
        };
        Err(io::Error::last_os_error())
    };
    #[expect(unsafe_code, reason = "the call has to follow the redirection of input and output")]
    // SAFETY: the caller uses `exec`, which does not fork, so the closure may allocate.
    unsafe {
        command.pre_exec(execute)
    };
    Ok(())
}

fn pointers(texts: &[CString]) -> Vec<*const c_char> {
    texts.iter().map(|text| text.as_ptr()).chain([std::ptr::null()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_carriage_return_only_matters_directly_after_the_interpreter() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, is_broken) in [
            ("#!/bin/sh\r\ntrue\r\n", true),
            ("#!/usr/bin/env python3\r\n", true),
            ("#!/usr/bin/perl -w\r\n", false),
            ("#!/bin/sh\ntrue\r\n", false),
            ("", false),
        ] {
            std::fs::write(file.path(), text).unwrap();
            assert_eq!(has_windows_interpreter_line(file.path()), is_broken, "{text:?}");
        }
    }
}
