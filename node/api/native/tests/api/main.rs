//! The API from its clients' perspective. The tests use real HTTP over a real Unix socket, backed by the real
//! state machine without peers.
#![expect(clippy::unwrap_used, clippy::panic, reason = "a test ends with a panic")]

mod access;
mod apply;
mod client;
mod events;
mod fake;
mod folders;
mod gate;
mod idle_containers;
mod images;
mod input;
mod logs;
mod migration;
mod new_ports;
mod new_subnets;
mod nodes;
mod plan;
mod progress;
mod quorum;
mod rebalance;
mod replace;
mod runs;
mod services;
mod shutdown;
mod updates;
mod watchdog;
mod writes;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use swarm_native::{SOCKET_NAME, Server, Shutdown};
use swarm_net::task::TaskGroup;

use self::client::Client;
use self::fake::Fake;

#[global_allocator]
static METER: swarm_testing::meter::Meter = swarm_testing::meter::Meter;

/// Longer than any step here takes, even on a busy machine.
const DEADLINE: Duration = Duration::from_secs(20);

/// A node's API on its own socket.
struct Fixture {
    backend: Arc<Fake>,
    client: Client,
    socket: PathBuf,
    closing: Shutdown,
    tasks: TaskGroup,
    _home: tempfile::TempDir,
}

impl Fixture {
    /// An API for a cluster of `nodes` managers called n1, n2, …. n1 serves the API and is the leader.
    fn new(nodes: u128) -> Self {
        let home = tempfile::tempdir().unwrap();
        let socket = home.path().join(SOCKET_NAME);
        let (backend, tasks) = (Arc::new(Fake::new(nodes)), TaskGroup::new());
        let server = Server::bind(&socket).unwrap();
        let closing = server.closing();
        tasks.spawn("api", server.run(backend.clone(), tasks.clone()));
        let client = Client::new(socket.clone(), tasks.clone());
        Self { backend, client, socket, closing, tasks, _home: home }
    }
}
