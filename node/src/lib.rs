//! One running node: leader loop, dispatch, agent, runtimes and API.

pub mod agent;
pub mod api;
pub mod assembly;
pub mod backup;
pub mod clock;
pub mod config;
pub mod core;
pub mod daemon;
pub mod disk;
pub mod dispatch;
pub mod doctor;
pub mod fuzz;
pub mod images;
mod kept_files;
pub mod leader;
mod life;
pub mod membership;
pub mod network;
pub mod node;
mod propose;
pub mod reach;
pub mod recovery;
mod router;
mod session;
pub mod setup;
pub mod standalone;
mod volumes;
