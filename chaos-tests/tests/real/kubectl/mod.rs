//! The Kubernetes API with the real kubectl and helm: how objects are stored, translated and shown.
//!
//! Related checks share a node, because starting one costs CPU time. `.ci/kubectl-streams` checks the details of
//! `exec`, `attach` and `port-forward`.

mod access;
mod api;
mod bad_input;
mod claims;
mod events;
mod helm;
mod identity;
mod jobs;
mod lifecycle;
mod lists;
mod login;
mod manifests;
mod native;
mod node;
mod pods;
mod readiness;
mod resources;
mod revisions;
mod rollouts;
mod shell;
mod tenant_net;
mod tenant_tasks;
mod verbs;
mod writes;
