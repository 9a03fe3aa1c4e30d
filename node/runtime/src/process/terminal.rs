//! A pseudo-terminal for one program. The module `relay` forwards the terminal's input and output.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{Gid, Uid, fchown};
use rustix::pty::{OpenptFlags, grantpt, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use super::launch_record::Account;
use crate::chunk::Size;

/// Both ends of a terminal.
#[derive(Debug)]
pub(super) struct Terminal {
    /// The user's end.
    pub(super) master: OwnedFd,
    /// The program's end.
    pub(super) slave: OwnedFd,
}

const FLAGS: OpenptFlags = OpenptFlags::RDWR.union(OpenptFlags::NOCTTY).union(OpenptFlags::CLOEXEC);

/// Creates a terminal of the host. If an `account` is given, it owns the program's end.
pub(super) fn open(size: Size, account: Option<&Account>) -> io::Result<Terminal> {
    complete(openpt(FLAGS)?, size, account)
}

/// Opens the program's end of a new terminal. The end is not looked up by name, so it cannot be another file.
pub(super) fn complete(
    master: OwnedFd,
    size: Size,
    account: Option<&Account>,
) -> io::Result<Terminal> {
    grantpt(&master)?;
    unlockpt(&master)?;
    let slave = ioctl_tiocgptpeer(&master, FLAGS)?;
    if let Some(account) = account {
        // Programs may open the terminal again by its name.
        fchown(&slave, Some(Uid::from_raw(account.uid)), None::<Gid>)?;
    }
    resize(&master, size)?;
    Ok(Terminal { master, slave })
}

/// Changes the terminal's size. The programs on the terminal are notified.
pub(super) fn resize(master: impl AsFd, Size { rows, columns }: Size) -> io::Result<()> {
    Ok(tcsetwinsize(master, Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 })?)
}
