//! The REST API on the local socket.
//!
//! [`Server`] accepts connections, `operations` and `routes` list all routes, and each subject has a folder.
//! The API accesses the node only through [`swarm_gate::Pass`].

mod access;
mod admission;
mod budget;
mod cluster;
mod containers;
mod daemon;
mod data;
mod declarations;
mod errors;
mod federation;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
mod images;
pub mod json;
mod metrics;
mod monitoring;
mod networks;
mod objects;
mod openapi;
mod operations;
mod port;
mod readers;
mod replica;
mod routes;
mod services;
mod serving;
mod sites;
mod stacks;
mod state;
mod tasks;
mod translator;
pub mod types;
mod warnings;
pub mod websocket;

pub use self::cluster::autolock::UnlockBody;
pub use self::declarations::apply::Options as ApplyOptions;
pub use self::declarations::manifest_review::{Reviewed, Reviewer};
pub use self::declarations::pasted_trial::run_if_asked;
pub use self::monitoring::events::{Cursor, Events, Point};
pub use self::networks::addresses::AddressEntry;
pub use self::networks::http_routes::{RouteAuthority, RouteEntry};
pub use self::networks::ingress_ports::NUMBERS as CHOSEN_PORTS;
pub use self::networks::paths::{PathEntry, PathState, PathVia};
pub use self::objects::ObjectEntry;
pub use self::operations::Operations;
pub use self::serving::answer::Lines;
pub use self::serving::dialect::Dialect;
pub use self::serving::request::JsonWithFields;
pub use self::serving::server::{Apis, Server};
pub use self::serving::shutdown::Shutdown;
pub use self::tasks::exec::ExecSpec;
pub use self::tasks::replace::Replacement;
pub use self::tasks::session::{Session, SessionInput, SessionOutput};
pub use self::tasks::top::{TopEntry, TopProcess};
pub use self::tasks::upgrade::PROTOCOL;
pub use axum::body::Body as Archive;
pub use daemon::Daemon;
pub use errors::{OUTDATED, Refusal};
pub use federation::kinds::HubKind;
pub use last_line::{LINES_READ, LastLine};
pub use port::{ViaKubeconfig, browser, client_files};
pub use replica::{Reading, Replica};
pub use routes::needs;
use swarm_alerts::last_line;
pub use swarm_gate::api_socket::{BindError, SOCKET_NAME, spare_socket};
pub use swarm_manifest::weight::Weight;
pub use translator::{Body, BodyError, Native, Translator};
