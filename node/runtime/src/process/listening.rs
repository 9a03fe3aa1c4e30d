//! Finds where a task listens: compares the sockets of its processes with the kernel's list of listening sockets.
//!
//! As a result, a connection to a task's port is made only if the task itself listens on that port. The connection
//! never reaches another program on the machine.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::iter;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use rustix::process::geteuid;
use rustix::thread::{CapabilitySet, capabilities};
use swarm_model::id::TaskId;
use swarm_model::ordering::OrderBy as _;

use super::process_table::ProcessTable;
use super::processes::{Stat, running};
use super::recent_sockets::Sockets;
use super::record::{RunDir, StartRecord};
use super::{Inner, usage};
use crate::Failure;
use crate::cgroup::Group;

/// The code for the state "listening" in the kernel's list of sockets.
const LISTENS: &str = "0A";

/// How to treat a process whose sockets the daemon is not allowed to see. For example, a daemon without root
/// privileges cannot inspect a program that has file capabilities.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hidden {
    /// Assume that the process has no listening sockets.
    HoldsNone,
    /// Assume that the process has each listening socket that is not known to be another program's.
    MayHold,
}

/// The sockets on which a task listens.
#[derive(Debug)]
pub(super) struct Place {
    /// A process in the task's network.
    pub(super) pid: i32,
    /// The addresses that reach the sockets in that network, the loopback address first.
    pub(super) at: Vec<SocketAddr>,
}

/// A listening socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Listener {
    at: SocketAddr,
    inode: u64,
    /// The user who has opened it.
    uid: u32,
}

/// Finds the sockets of a running task that listen on `port`. `port` is the port number as the task's programs see
/// it. Blocking.
///
/// # Errors
/// [`Failure::NotListening`] if the task does not listen on the port. After any other error, it is unknown whether
/// the task listens.
pub(super) fn find(
    inner: &Inner,
    task: TaskId,
    port: u16,
    hidden: Hidden,
) -> Result<Place, Failure> {
    let (start, launch) = usage::running(inner, task)?;
    let real = launch.real_port(port);
    let processes = || processes(&start, &launch.group, task);
    // The task's network is the network namespace of its main program. Other network namespaces that the task's
    // processes create are ignored.
    let pid = processes().next().unwrap_or_default();
    let recent = inner.sockets.get(task, port).filter(|_| hidden == Hidden::HoldsNone);
    if let Some(recent) = recent.filter(|it| held(processes(), &it.inodes) == it.inodes) {
        return Ok(Place { pid, at: recent.at });
    }
    let all = in_network_of(&pid.to_string());
    let there = || all.iter().filter(|it| it.at.port() == real);
    let mut own = held(processes(), &there().map(|it| it.inode).collect());
    let unowned: Vec<Listener> = there().filter(|it| !own.contains(&it.inode)).copied().collect();
    if hidden == Hidden::MayHold && !unowned.is_empty() {
        own.extend(perhaps_held(processes(), &unowned, &inner.run_dir(task)));
    }
    if !own.is_empty() {
        let at = ways(&all, &own, real);
        // Cache only IPv4 sockets. If the task has an IPv6 socket, another program could later bind the same port
        // for IPv4, and would then get the IPv4 connections.
        let is_exclusive = all.iter().all(|it| !own.contains(&it.inode) || it.at.is_ipv4());
        if is_exclusive && hidden == Hidden::HoldsNone {
            inner.sockets.insert(task, port, Sockets { inodes: own, at: at.clone() });
        }
        return Ok(Place { pid, at });
    }
    let others = all.iter().map(|it| it.inode).collect();
    let own = held(processes(), &others);
    let own = all.iter().filter(|it| own.contains(&it.inode));
    let ports = own.map(|it| launch.known_port(it.at.port())).collect();
    Err(Failure::NotListening { task, port, ports })
}

/// The processes of a task, its program first. The other processes are looked up only on demand, because usually
/// the program itself listens, and because the lookup has to scan all processes if the task has no cgroup.
fn processes(start: &StartRecord, group: &Group, task: TaskId) -> impl Iterator<Item = i32> {
    let program = start.program.open().map(|_runs| start.program.pid);
    let all = move || {
        group.members().unwrap_or_else(|| ProcessTable::default().related_processes(start, task))
    };
    let others = iter::once_with(all).flatten().filter(move |pid| Some(*pid) != program);
    program.into_iter().chain(others)
}

/// Finds the sockets in `among` that these processes have open. The search stops as early as possible. A server
/// may have thousands of connections, but its listening sockets were opened first, so they are found first.
fn held(processes: impl Iterator<Item = i32>, among: &BTreeSet<u64>) -> BTreeSet<u64> {
    let mut found = BTreeSet::new();
    if among.is_empty() {
        return found;
    }
    for inode in processes.flat_map(sockets).filter(|inode| among.contains(inode)) {
        found.insert(inode);
        if found.len() == among.len() {
            break;
        }
    }
    found
}

/// The sockets in `among` that a hidden process of a task may have. A socket is another program's if it is older
/// than the task, if a visible process has it, or if an unrelated user has opened it.
fn perhaps_held(
    processes: impl Iterator<Item = i32>,
    among: &[Listener],
    dir: &RunDir,
) -> BTreeSet<u64> {
    let mut users: Vec<u32> = processes.filter(|pid| is_hidden(*pid)).flat_map(users_of).collect();
    if users.is_empty() {
        return BTreeSet::new();
    }
    // A program may change its user after it has opened its socket.
    users.extend([0, geteuid().as_raw()]);
    let earlier = dir.earlier_listeners().unwrap_or_default();
    let possible =
        among.iter().filter(|it| users.contains(&it.uid) && !earlier.contains(&it.inode));
    let possible = possible.map(|it| it.inode).collect();
    let everyone = iter::once_with(running).flatten().map(|it| it.pid);
    &possible - &held(everyone, &possible)
}

/// Records the listening sockets of the node before a task starts, unless the daemon sees all processes. Blocking.
pub(super) fn note_earlier(dir: &RunDir) {
    if !capabilities(None).is_ok_and(|it| it.effective.contains(CapabilitySet::SYS_PTRACE)) {
        let inodes = in_network_of("self").iter().map(|it| it.inode).collect();
        // A task must start on a full disk.
        dir.write_earlier_listeners(&inodes).ok();
    }
}

/// Whether access to a running process is denied. The error alone is ambiguous, because an exiting process causes
/// the same error once its memory has been freed.
fn is_hidden(pid: i32) -> bool {
    let refusal = fs::read_link(format!("/proc/{pid}/exe")).err();
    refusal.is_some_and(|it| it.kind() == io::ErrorKind::PermissionDenied)
        && Stat::read(pid).is_some_and(|stat| stat.resident_pages > 0)
}

/// The real, effective, saved and file system user of a process.
fn users_of(pid: i32) -> Vec<u32> {
    let status = fs::read(format!("/proc/{pid}/status")).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let ids = status.lines().find_map(|line| line.strip_prefix("Uid:")).unwrap_or_default();
    ids.split_whitespace().filter_map(|id| id.parse().ok()).collect()
}

/// The inodes of a process's sockets, oldest first. A process that is hidden or has exited has none.
fn sockets(pid: i32) -> impl Iterator<Item = u64> {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let links = files.filter_map(|file| fs::read_link(file.path()).ok());
    links
        .filter_map(|link| link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok())
}

/// The listening sockets in the network of `process`, which is a name in `/proc`.
fn in_network_of(process: &str) -> Vec<Listener> {
    ["tcp", "tcp6"].iter().flat_map(|it| listeners(&format!("/proc/{process}/net/{it}"))).collect()
}

/// The listening sockets in a socket table, such as `/proc/PID/net/tcp`. The kernel lists listening sockets first,
/// so reading stops at the first connected socket. This saves time, because there may be a hundred thousand
/// connected sockets.
fn listeners(table: &str) -> Vec<Listener> {
    let Ok(file) = File::open(table) else { return Vec::new() };
    let lines = BufReader::new(file).lines().map_while(Result::ok);
    lines.skip(1).map_while(|line| listener(&line)).collect()
}

/// Parses a line of the kernel's list; `None` unless the line describes a listening socket.
fn listener(line: &str) -> Option<Listener> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_number, local, _remote, state, _queues, _timer, _retries, uid, _timeout, inode, ..] =
        fields[..]
    else {
        return None;
    };
    if state != LISTENS {
        return None;
    }
    let (addr, port) = local.split_once(':')?;
    let port = u16::from_str_radix(port, 16).ok()?;
    Some(Listener {
        at: SocketAddr::new(address(addr)?, port),
        inode: inode.parse().ok()?,
        uid: uid.parse().ok()?,
    })
}

/// Parses an IP address from the kernel's list. The address consists of four-byte words, each in the machine's
/// byte order.
fn address(text: &str) -> Option<IpAddr> {
    let word = |at: usize| {
        let word = u32::from_str_radix(text.get(at * 8..at * 8 + 8)?, 16).ok()?;
        Some(word.to_ne_bytes())
    };
    match text.len() {
        8 => Some(Ipv4Addr::from(word(0)?).into()),
        32 => {
            let words = [word(0)?, word(1)?, word(2)?, word(3)?];
            let bytes: [u8; 16] = words.concat().try_into().ok()?;
            Some(Ipv6Addr::from(bytes).to_canonical())
        }
        _ => None,
    }
}

/// The addresses that a connection to `port` can use to reach one of the `own` sockets. If several sockets share
/// an address (`SO_REUSEPORT`), the kernel chooses among them, so the connection may reach a socket that is not in
/// `own`.
fn ways(all: &[Listener], own: &BTreeSet<u64>, port: u16) -> Vec<SocketAddr> {
    let there = || all.iter().filter(|it| it.at.port() == port);
    let mine = there().filter(|it| own.contains(&it.inode));
    let mut ways: Vec<_> = mine.flat_map(|it| reachable(it.at)).collect();
    ways.order_by_key(|way| (!way.ip().is_loopback(), *way));
    ways.dedup();
    // Drop the addresses that another program's socket matches better. For example, a wildcard socket for both
    // address families gets only the connections that no other socket takes.
    ways.retain(|way| {
        let closest = |mine: bool| {
            let those = there().filter(|it| own.contains(&it.inode) == mine);
            those.filter_map(|it| closeness(it.at.ip(), way.ip())).max()
        };
        closest(true) >= closest(false)
    });
    ways
}

/// The addresses for connecting to `addr`. A wildcard socket is reached at the loopback address of each family on
/// which it listens.
fn reachable(addr: SocketAddr) -> Vec<SocketAddr> {
    let (four, six) = (IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST));
    let ways = match addr.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => vec![four],
        IpAddr::V6(ip) if ip.is_unspecified() => vec![four, six],
        ip => vec![ip],
    };
    ways.into_iter().map(|ip| SocketAddr::new(ip, addr.port())).collect()
}

/// How well a socket that listens on `on` matches a connection to `to`, in the kernel's order of preference.
/// `None` if the socket cannot get the connection.
fn closeness(on: IpAddr, to: IpAddr) -> Option<u8> {
    match (on, to) {
        _ if on == to => Some(2),
        (IpAddr::V4(_), IpAddr::V4(_)) if on.is_unspecified() => Some(1),
        (IpAddr::V6(_), _) if on.is_unspecified() => Some(0),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_that_listen_are_read_as_the_kernel_writes_them() {
        let check = |local: &str, state: &str, expect: Option<&str>| {
            let line = format!(
                "  0: {local} 00000000:0000 {state} 00000000:00000000 00:00000000 00000000 0 0 77 1 0"
            );
            let expect = expect.map(|at| Listener { at: at.parse().unwrap(), inode: 77, uid: 0 });
            assert_eq!(listener(&line), expect, "{line}");
        };
        check("0100007F:1F90", "0A", Some("127.0.0.1:8080"));
        check("00000000:0050", "0A", Some("0.0.0.0:80"));
        check("00000000000000000000000001000000:0050", "0A", Some("[::1]:80"));
        check("0000000000000000FFFF00000100007F:0050", "0A", Some("127.0.0.1:80"));
        check("0100007F:1F90", "01", None);
        check("01:1F90", "0A", None);
        assert_eq!(listener("  sl  local_address rem_address   st tx_queue rx_queue"), None);
    }

    #[test]
    fn connected_sockets_after_the_listening_ones_are_not_read() {
        let dir = tempfile::tempdir().unwrap();
        let table = dir.path().join("tcp").display().to_string();
        let line = |port: &str, state: &str| {
            format!("  0: 0100007F:{port} 00000000:0000 {state} 0:0 00:0 0 0 0 77 1 0\n")
        };
        let text = ["sl\n".to_owned(), line("0050", "0A"), line("0051", "0A"), line("0052", "01")];
        // Reading stops at the first socket that is not listening.
        fs::write(&table, text.concat() + &line("0053", "0A")).unwrap();
        let ports: Vec<_> = listeners(&table).iter().map(|it| it.at.port()).collect();
        assert_eq!(ports, [80, 81]);
    }

    /// The addresses at which a connection to port 80 reaches the socket `first`. The sockets in `others` belong
    /// to other programs.
    fn ways_to(first: &str, others: &[&str]) -> Vec<String> {
        let all = iter::once(&first).chain(others).zip(1..);
        let all: Vec<_> =
            all.map(|(at, inode)| Listener { at: at.parse().unwrap(), inode, uid: 0 }).collect();
        ways(&all, &[1].into(), 80).iter().map(SocketAddr::to_string).collect()
    }

    #[test]
    fn a_task_is_reached_where_the_kernel_gives_the_connection_to_it() {
        assert_eq!(ways_to("0.0.0.0:80", &[]), ["127.0.0.1:80"]);
        assert_eq!(ways_to("[::]:80", &[]), ["127.0.0.1:80", "[::1]:80"]);
        assert_eq!(ways_to("10.0.0.1:80", &["10.0.0.2:80", "0.0.0.0:81"]), ["10.0.0.1:80"]);
        // Another process listens on one of the families, or on the same address.
        assert_eq!(ways_to("[::]:80", &["0.0.0.0:80"]), ["[::1]:80"]);
        assert_eq!(ways_to("0.0.0.0:80", &["[::]:80"]), ["127.0.0.1:80"]);
        assert_eq!(ways_to("0.0.0.0:80", &["127.0.0.1:80"]), [""; 0]);
        // Both processes listen on the same address with `SO_REUSEPORT`.
        assert_eq!(ways_to("0.0.0.0:80", &["0.0.0.0:80"]), ["127.0.0.1:80"]);
    }

    #[test]
    fn the_search_for_a_socket_ends_at_the_process_that_has_it() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let own = std::process::id().try_into().unwrap();
        let at = listener.local_addr().unwrap();
        let known = listeners("/proc/self/net/tcp").into_iter().find(|it| it.at == at).unwrap();
        let nobody = u64::MAX;
        let processes = |rest: i32| iter::once(own).chain(iter::once_with(move || rest));
        let held = |among: &[u64]| held(processes(i32::MAX), &among.iter().copied().collect());
        assert_eq!(held(&[known.inode, nobody]), [known.inode].into());
        assert_eq!(held(&[nobody]), [].into());
        assert!(!is_hidden(i32::MAX), "a process that has ended hides no sockets");
        let further = iter::once(own)
            .chain(iter::once_with(|| unreachable!("the listener was found already")));
        assert_eq!(super::held(further, &[known.inode].into()).len(), 1);
    }
}
