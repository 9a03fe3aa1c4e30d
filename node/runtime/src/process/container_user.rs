//! The user of a program in a container. Runs in the process that will execute the program.

use std::os::fd::OwnedFd;

use rustix::fs::{Gid, Uid, fchown};
use rustix::termios::isatty;

use super::account::{self, Found};
use super::launch_record::{Account, Inside};
use super::pipe_owner;
use super::report::StartError;
use crate::container::{self, Part};
use crate::{Failure, Sandbox};

/// The user of the container, if the sandbox accepts that user. A copy of files may run as root in any sandbox.
pub(super) fn find(inside: &Inside, is_own_code: bool) -> Result<Found, StartError> {
    let found = whom(inside.user.as_deref(), &inside.groups)?;
    let (Account { uid, gid, groups }, sandbox) = (&found.account, &inside.spec.sandbox);
    let part = if *uid == 0 && sandbox.refuses_root && !is_own_code {
        Part::RootUser
    } else if !groups.iter().chain([uid, gid]).all(|id| sandbox.has_id(*id)) {
        Part::Ids
    } else {
        return Ok(found);
    };
    Err(container::SetupError { part, errno: libc::EPERM }.into())
}

/// The user of the program, according to the image's own `/etc/passwd` and `/etc/group`.
fn whom(user: Option<&str>, groups: &[String]) -> Result<Found, StartError> {
    let read = |path| without_numbers(&container::read(path));
    let (passwd, group) = (read("/etc/passwd"), read("/etc/group"));
    let user = account::completed(user.unwrap_or_default());
    // As in Docker, a uid that the image does not list gets the root group.
    let is_unknown = user.parse().is_ok_and(|uid| account::name_of(uid, &passwd) == user);
    let user = if is_unknown { format!("{user}:0") } else { user };
    let found = account::look_up(&user, groups, &passwd, &group);
    // Refuse the highest id, because the kernel treats it as "leave the id unchanged".
    let is_id = |id: &u32| *id != u32::MAX;
    let found = found.and_then(|found| match &found.account {
        Account { uid, gid, groups } if is_id(uid) && is_id(gid) && groups.iter().all(is_id) => {
            Ok(found)
        }
        _ => Err(Failure::NoSuchUser { kind: "user", name: user }),
    });
    found.map_err(|failure| {
        let part = match failure {
            Failure::NoSuchUser { kind: "user", .. } => Part::User,
            _ => Part::Group,
        };
        container::SetupError { part, errno: libc::ENOENT }.into()
    })
}

/// The user id and the group id of a user of the image.
pub(super) fn ids_of(user: &str) -> Option<(u32, u32)> {
    whom(Some(user), &[]).ok().map(|found| (found.account.uid, found.account.gid))
}

/// Drops the entries with numeric names from a list of users or groups. Otherwise an image could define a user
/// with the name "1000" and the uid of root.
fn without_numbers(list: &[u8]) -> Vec<u8> {
    let is_number = |line: &&[u8]| {
        let name = line.split(|byte| *byte == b':').next().unwrap_or_default();
        name.iter().all(u8::is_ascii_digit)
    };
    let lines = list.split(|byte| *byte == b'\n').filter(|line| !is_number(line));
    lines.collect::<Vec<_>>().join(&b'\n')
}

/// Gives this process's pipes or its terminal to the user `uid`, because programs may open them again by name.
pub(super) fn give_streams(uid: u32, terminal: bool) {
    let input = rustix::stdio::stdin();
    if terminal {
        fchown(input, Some(Uid::from_raw(uid)), None).ok();
    }
    pipe_owner::set([input, rustix::stdio::stdout(), rustix::stdio::stderr()], uid);
}

/// Gives pipes or a terminal to root of the user namespace, who cannot take them from the host's root.
pub(super) fn lend_streams(sandbox: &Sandbox, streams: [&OwnedFd; 3]) {
    let Some(root) = sandbox.first_id else { return };
    for stream in streams.into_iter().filter(|it| isatty(it) || pipe_owner::is_pipe(it)) {
        // The program can still use the descriptors that it inherits.
        fchown(stream, Some(Uid::from_raw(root)), Some(Gid::from_raw(root))).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_are_numbers_are_ignored() {
        let list = b"root:x:0:0\n1000:x:0:0\nweb1:x:1:1\n:x:0:0";
        assert_eq!(without_numbers(list), b"root:x:0:0\nweb1:x:1:1");
    }
}
