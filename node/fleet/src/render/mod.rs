//! The content of a release, and what it means on one site.
//!
//! A release holds the user's files unchanged, with the files and variables that they read. The command line, the
//! hub and the site run the same parsers on them. The parsers get nothing of the node on which they run.

pub mod collect;
mod compose;
mod content;
mod inputs;
mod kubernetes;
mod native;
mod overlay;
mod reader;
mod rendered;
mod signature;
mod site;

pub use collect::{Sources, collect, format_of};
pub use content::{CONTENT_BYTES_MAX, Content, Format, Override, Program, Signature};
pub use inputs::{Inputs, Machine, Texts, Values, digest};
pub use reader::{FOLDER, project_folder};
pub use rendered::{Objects, Rendered, Workload};
pub use swarm_signature::PublicKey;
