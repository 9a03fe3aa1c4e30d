//! The gate between the APIs and the node. The APIs hold a [`Gate`], never the [`Backend`], and each request
//! works through a [`Pass`] for its caller. The crate `swarm-access` makes the decisions.

#[cfg(test)]
#[macro_use]
extern crate swarm_testing;
#[cfg(test)]
use swarm_testing::main;

pub mod admission;
pub mod advice;
pub mod alerts;
pub mod api_socket;
pub mod audit;
pub mod autolock;
pub mod backend;
pub mod backup_target;
pub mod calls;
mod entrance;
pub mod federation;
pub mod frontend;
pub mod identity;
mod issuer;
pub mod kubeconfig;
mod login;
pub mod networks;
mod pass;
pub mod remote;
mod sessions;
mod window;

pub use self::calls::shares::Seat;
pub use self::calls::trust::ImageUse;
pub use self::calls::views::Views;
#[cfg(doc)]
use crate::backend::Backend;
pub use entrance::{Gate, INVITATION, Proof, digest, new_secret};
pub use issuer::Issuer;
pub use login::Confirmed;
pub use pass::Pass;
pub use sessions::SessionPort;
