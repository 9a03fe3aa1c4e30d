//! Traffic through the networks of a real cluster, for scenarios and benchmarks.
//!
//! The servers are tasks that run the test program itself; see [`run_if_asked`]. The clients are threads that
//! enter network namespaces.

mod clients;
mod figures;
mod namespace;
mod server;
mod shop;

pub(crate) use clients::{Clients, Connection, Tally, look_up, question, request};
pub(crate) use figures::{machine_dies, new_task, updates};
pub(crate) use namespace::Namespace;
pub(crate) use server::ARGUMENT;
pub use server::run_if_asked;
pub(crate) use shop::{MACHINES, PATIENCE, Shop, can_run};
