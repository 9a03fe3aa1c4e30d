//! One running node: leader loop, dispatch, agent and runtimes.

#[cfg(test)]
#[macro_use]
extern crate swarm_testing;
#[cfg(test)]
use swarm_testing::main;

pub mod alerts;
pub mod assembly;
pub mod autolock;
pub mod backup;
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
mod federation;
pub mod fuzz;
pub mod identity;
mod images;
pub mod leader;
mod lifecycle;
pub mod membership;
pub mod metrics;
pub mod network;
pub mod node;
mod pid_file;
mod propose;
pub mod proxy;
pub mod recovery;
pub mod remote;
mod resolver;
mod router;
mod session;
pub mod setup;
mod shipping;
pub mod standalone;
mod status_gossip;
mod unlocking;
