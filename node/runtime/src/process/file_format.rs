//! Reads the first bytes of a program's file to find out whether and how the program can be started. This module
//! has unsafe code, because the standard library cannot execute a file without the C library's fallback to a
//! shell.

use std::ffi::{CString, c_char};
use std::fs::{File, OpenOptions};
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use rustix::fs::{Mode, OFlags};
use swarm_model::ordering::IntoMap as _;

use super::launch_record::LaunchRecord;

/// Number of bytes in which the kernel looks for the interpreter of a script.
const HEAD: u64 = 256;

/// The first bytes of an executable file; empty for any other file, or if the file cannot be read.
///
/// This function runs as root on paths that a task controls. Opening a device or reading a file of `/proc` can
/// have side effects. So the file's type and mode are first checked through an `O_PATH` descriptor, which does not
/// open the file itself.
fn head(file: &Path) -> Vec<u8> {
    let read = || -> io::Result<Vec<u8>> {
        // Use rustix, because with musl the standard library would drop the flag `O_PATH`.
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let handle = File::from(rustix::fs::open(file, flags, Mode::empty())?);
        let metadata = handle.metadata()?;
        let mut bytes = Vec::new();
        if metadata.is_file() && metadata.mode() & 0o111 != 0 {
            // Without `O_NONBLOCK`, a lease on the file would delay the call.
            let mut options = OpenOptions::new();
            let same = format!("/proc/self/fd/{}", handle.as_raw_fd());
            let file = options.read(true).custom_flags(libc::O_NONBLOCK).open(same)?;
            file.take(HEAD).read_to_end(&mut bytes)?;
        }
        Ok(bytes)
    };
    read().unwrap_or_default()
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
    // Programs that are built with Cosmopolitan Libc start with `MZ`, like Windows programs. But they are also
    // shell scripts, and rely on the fallback.
    let is_for_windows = head.starts_with(b"MZ") && !head.starts_with(b"MZqFpD");
    if !head.starts_with(b"\x7fELF") && !is_for_windows {
        return Ok(());
    }
    let program = CString::new(launch.program.as_os_str().as_bytes())?;
    let arguments = launch.arguments.iter().map(|word| CString::new(word.as_str()));
    let mut arguments: Vec<CString> = arguments.collect::<Result<_, _>>()?;
    if arguments.is_empty() {
        arguments.push(program.clone());
    }
    // As with `Command::envs`, the last value of a variable wins.
    let env = launch.env.iter().map(|(name, value)| (name, value)).into_map();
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
    #[expect(unsafe_code, reason = "the call must come after input and output are redirected")]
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
        std::fs::write(file.path(), "#!/bin/sh\r\n").unwrap();
        assert_eq!(head(file.path()), b"", "a file that is not executable was read");
        assert_eq!(head(Path::new("/dev/zero")), b"", "a device was read");
        rustix::fs::chmod(file.path(), Mode::RWXU).unwrap();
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
