//! Finds the SSH connection that a client of the dashboard's port comes through.
//!
//! An SSH server has a process for each connection, and that process opens the sockets of `ssh -L`.

use std::fs;
use std::io::ErrorKind;
use std::net::SocketAddr;

use swarm_file::system_text::{process_name, read};
use swarm_gate::SessionPort;

/// The beginnings of the process names of SSH servers.
const SERVERS: [&str; 2] = ["sshd", "dropbear"];
/// A listing of the sockets can skip one while others close.
const LISTINGS: usize = 3;

/// The way of the connection from `client` to `server`, which are both on this machine. Blocking.
pub(super) fn find(client: SocketAddr, server: SocketAddr) -> SessionPort {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let all: Vec<u32> = entries.filter_map(|it| it.file_name().to_str()?.parse().ok()).collect();
    let is_server = |id: &u32| {
        process_name(*id).is_some_and(|name| SERVERS.iter().any(|it| name.starts_with(it)))
    };
    let servers: Vec<u32> = all.iter().copied().filter(is_server).collect();
    let listings = if servers.is_empty() { 0 } else { LISTINGS };
    let Some((user, socket)) = (0..listings).find_map(|_| socket(client, server)) else {
        return SessionPort::Loopback;
    };

    let having =
        |wanted| servers.iter().copied().filter(|id| has_open(*id, &socket) == wanted).collect();
    let mut owners: Vec<u32> = having(Some(true));
    if owners.is_empty() {
        // Without root, a server's sockets are hidden. The user's newest connection then stands for the tunnel,
        // because a later tunnel cannot have the same one.
        owners = having(None);
        owners.retain(|id| user_of(*id).as_ref() == Some(&user));
        if !owners.is_empty() && all.iter().any(|id| has_open(*id, &socket) == Some(true)) {
            owners.clear();
        }
    }
    let tunnel = |process| Some(SessionPort::Tunnel { started: started(process)?, process });
    owners.into_iter().filter_map(tunnel).max().unwrap_or(SessionPort::Loopback)
}

/// The user of the client's socket, and the socket's name in `/proc/PID/fd`.
fn socket(client: SocketAddr, server: SocketAddr) -> Option<(String, String)> {
    let listed = |at: SocketAddr| match at {
        SocketAddr::V4(at) => {
            Some(format!("{:08X}:{:04X}", u32::from_ne_bytes(at.ip().octets()), at.port()))
        }
        SocketAddr::V6(_) => None,
    };
    let (ends, table) = ([listed(client)?, listed(server)?], read("/proc/self/net/tcp")?);
    table.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let (user, inode) = (fields.get(7)?, fields.get(9).filter(|it| **it != "0")?);
        (fields[1..3] == ends).then(|| ((*user).to_owned(), format!("socket:[{inode}]")))
    })
}

/// Whether a process has `socket` open; `None` if its files are hidden.
fn has_open(process: u32, socket: &str) -> Option<bool> {
    for file in fs::read_dir(format!("/proc/{process}/fd")).ok()?.flatten() {
        match fs::read_link(file.path()) {
            Ok(target) if target.as_os_str() == socket => return Some(true),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => return None,
            Ok(_) | Err(_) => {}
        }
    }
    Some(false)
}

fn user_of(process: u32) -> Option<String> {
    let status = read(format!("/proc/{process}/status"))?;
    let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
    ids.split_whitespace().next().map(str::to_owned)
}

/// Field 22 of `stat`. The name, which is field 2, may contain spaces.
fn started(process: u32) -> Option<u64> {
    let stat = read(format!("/proc/{process}/stat"))?;
    stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()
}
