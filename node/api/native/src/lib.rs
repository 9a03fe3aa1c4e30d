//! The REST API on the local socket.
//!
//! [`Server`] accepts connections, `routes` lists all routes, and each subject has a folder. The API accesses the
//! node only through [`swarm_gate::Pass`].

mod access;
mod admission;
mod cluster;
mod containers;
mod data;
mod declarations;
mod errors;
mod federation;
pub mod fuzz;
mod images;
pub mod json;
mod metrics;
mod monitoring;
mod networks;
mod objects;
mod openapi;
mod port;
mod replica;
mod routes;
mod services;
mod serving;
mod sites;
mod state;
mod tasks;
mod translator;
pub mod types;
mod warnings;
pub mod websocket;

pub use self::cluster::autolock::UnlockBody;
pub use self::declarations::manifest_review::{Reviewed, Reviewer};
pub use self::declarations::pasted_trial::run_if_asked;
pub use self::networks::addresses::AddressEntry;
pub use self::networks::ingress_ports::NUMBERS as CHOSEN_PORTS;
pub use self::networks::paths::{PathEntry, PathState, PathVia};
pub use self::serving::dialect::Dialect;
pub use self::serving::server::{Apis, Server};
pub use self::serving::shutdown::Shutdown;
pub use self::tasks::exec::ExecSpec;
pub use self::tasks::session::PROTOCOL;
pub use self::tasks::top::{TopEntry, TopProcess};
pub use errors::OUTDATED;
pub use federation::kinds::HubKind;
pub use last_line::{LINES_READ, LastLine};
pub use port::{ViaKubeconfig, browser};
pub use replica::{Reading, Refusal, Replica};
pub use routes::needs;
use swarm_alerts::last_line;
pub use swarm_gate::api_socket::{BindError, SOCKET_NAME, spare_socket};
pub use translator::{Body, BodyError, Native, Translator};
