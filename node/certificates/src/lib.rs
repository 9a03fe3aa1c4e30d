//! The certificates of HTTP routes.
//!
//! A [`Record`] holds all that is known about one host, and [`Record::due`] says what to do next. [`LocalCa`] and
//! [`Acme`] do it, and return the next record. The caller makes each record durable before it asks again. This
//! crate does not know the cluster, stores nothing and has no timer. See docs/design/certificates.md.

mod acme;
mod certificate;
pub mod dns;
mod error;
mod host;
mod local;
mod problem;
mod promise;
mod record;
mod schedule;
mod secret;
mod settings;

pub use acme::{Account, Acme};
pub use certificate::{Certificate, Identity};
pub use error::Error;
pub use host::Host;
pub use local::LocalCa;
pub use problem::{Failures, Problem};
pub use promise::Promise;
pub use record::{Challenge, Issued, Leftover, Method, Order, Record, Source, Stage, Txt, Window};
pub use schedule::{Due, Step};
pub use secret::Secret;
pub use settings::{Binding, Demand, Settings};
