//! One running node: leader loop, dispatch, agent and runtimes.

#[cfg(test)]
#[macro_use]
extern crate swarm_testing;
#[cfg(test)]
use swarm_testing::main;

mod admission;
pub mod agent;
pub mod alerts;
pub mod api_socket;
pub mod assembly;
pub mod audit;
pub mod autolock;
pub mod backend;
pub mod backup;
pub mod clock;
pub mod config;
mod container_cleanup;
pub mod core;
pub mod daemon;
pub mod data;
pub mod disk;
pub mod dispatch;
pub mod doctor;
mod encryption;
mod error_text;
pub mod federation;
pub mod frontend;
pub mod fuzz;
pub mod gate;
pub mod identity;
pub mod images;
pub mod leader;
mod lifecycle;
pub mod membership;
pub mod metrics;
pub mod network;
pub mod node;
mod pid_file;
mod propose;
pub mod proxy;
pub mod pull_policy;
pub mod recovery;
pub mod remote;
mod resolver;
mod router;
mod session;
pub mod setup;
mod shipping;
mod sockets;
pub mod standalone;
pub mod standalone_addresses;
pub mod standalone_options;
mod status_gossip;
mod unlocking;
