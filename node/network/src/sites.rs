//! The way from containers to the services of other sites: a socket on which the daemon resolves their names, and
//! a rule that leads their virtual addresses to the daemon. The data plane itself knows no site.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddrV4, TcpListener};
use std::os::fd::BorrowedFd;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::net::sockopt;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use swarm_model::subnet::mask;

use crate::kernel::{Chain, Expression, Field, Firewall, Hook, NAMES, Table, within};

/// The end of the names.
pub const SUFFIX: &str = ".sites.internal";
/// The daemon's socket in the data plane's directory. A question is the container's address and the name without
/// [`SUFFIX`]. The answer is an address, which is 0.0.0.0 for an unknown name.
pub const SOCKET: &str = "sites";
/// The first virtual address. The range is link-local, so no network has it.
pub const FIRST: Ipv4Addr = Ipv4Addr::new(169, 254, 128, 0);
/// The number of virtual addresses.
pub const ADDRESSES: u32 = 1 << (32 - PREFIX);
const PREFIX: u8 = 19;

/// Where the daemon listens in the containers' network.
const PROXY: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, 12), 1);
const PATIENCE: Duration = Duration::from_millis(1500);
/// A connection that is idle for this long is probed, since its container may be gone.
const IDLE: Duration = Duration::from_secs(60);

/// Asks the daemon for the address of `name`. Fails with `NotFound` if the cluster imports no service.
pub(crate) fn resolve(dir: &Path, asker: Ipv4Addr, name: &str) -> io::Result<Ipv4Addr> {
    let mut daemon = UnixStream::connect(dir.join(SOCKET))?;
    daemon.set_read_timeout(Some(PATIENCE))?;
    daemon.write_all(&[&asker.octets(), name.as_bytes()].concat())?;
    daemon.shutdown(Shutdown::Write)?;
    let mut address = [0; 4];
    daemon.read_exact(&mut address)?;
    Ok(address.into())
}

/// Raises this process's limit on open files, since each connection needs one.
pub fn allow_connections() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).ok();
}

fn path(network: &str) -> PathBuf {
    Path::new(NAMES).join(network)
}

/// A number that changes when the containers' network with this name is created again.
pub fn incarnation(network: &str) -> Option<u64> {
    fs::metadata(path(network)).ok().map(|it| it.ino())
}

/// Accepts the connections to all ports of all virtual addresses. Returns the listener with the [`incarnation`]
/// that it is in, which may be newer than the last one seen. The call blocks, but the listener does not.
///
/// # Errors
/// When the containers' network with this name does not exist, or the kernel refuses the rule.
pub fn listen(network: &str) -> io::Result<(u64, TcpListener)> {
    let [high, low] = PROXY.port().to_be_bytes();
    let redirect = vec![
        Expression::Read { what: Field::Destination, at: 0 },
        Expression::Mask { at: 0, mask: mask(PREFIX) },
        Expression::Is { at: 0, value: FIRST.octets().to_vec() },
        Expression::Load { value: PROXY.ip().octets(), at: 0 },
        Expression::Load { value: [high, low, 0, 0], at: 1 },
        Expression::Dnat { at: 0, has_port: true },
    ];
    let name = "sites".to_owned();
    let chain =
        Chain { name: name.clone(), hook: Some(Hook::PreroutingNat), rules: vec![redirect] };
    let network = File::open(path(network))?;
    let incarnation = network.metadata()?.ino();
    within(network, || {
        Table::here(name)?.set(Firewall { maps: [].into(), chains: vec![chain] })?;
        let listener = TcpListener::bind(PROXY)?;
        listener.set_nonblocking(true)?;
        Ok((incarnation, listener))
    })
}

/// The virtual address and port that the container has dialed.
///
/// # Errors
/// When the connection has ended.
pub fn destination(connection: BorrowedFd<'_>) -> io::Result<SocketAddrV4> {
    Ok(sockopt::ip_original_dst(connection)?)
}

/// Makes a connection fail when its container is gone, and send a reset if it is closed before [`complete`].
///
/// # Errors
/// When the connection has ended.
pub fn guard(connection: BorrowedFd<'_>) -> io::Result<()> {
    sockopt::set_socket_linger(connection, Some(Duration::ZERO))?;
    sockopt::set_tcp_nodelay(connection, true)?;
    sockopt::set_tcp_keepidle(connection, IDLE)?;
    Ok(sockopt::set_socket_keepalive(connection, true)?)
}

/// Lets a [guarded](guard) connection deliver its remaining data when it is closed.
///
/// # Errors
/// When the connection has ended.
pub fn complete(connection: BorrowedFd<'_>) -> io::Result<()> {
    Ok(sockopt::set_socket_linger(connection, None)?)
}
