//! The data types of a cluster: ids, specs, states, commands, events and views.
//!
//! Pure: no I/O, no async, no clock, no randomness. ARCHITECTURE.md's glossary explains the types. The API uses
//! their JSON form (serde, `PascalCase`). Their binary form is defined by [`encoding`], which does not support
//! serde's flattened fields or internally tagged enums. Fields may be skipped only in declarations, which are the
//! types that users write, such as `ServiceSpec`.

pub mod access;
pub mod actor;
pub mod address;
pub mod anchor;
pub mod assignment;
pub mod authority;
pub mod autoscale;
pub mod clock;
pub mod cluster;
pub mod command;
pub mod companion;
pub mod container;
pub mod edit;
pub mod encoding;
pub mod endpoint;
pub mod epoch;
pub mod event;
pub mod explanation;
pub mod failover;
pub mod file_system;
pub mod fnv;
pub mod forecast;
pub mod fuzz;
pub mod history;
pub mod id;
pub mod image_copies;
pub mod image_name;
pub mod ingress;
pub mod job;
pub mod kind;
pub mod labels;
pub mod lifecycle;
pub mod lineage;
pub mod listen;
pub mod meta;
mod missing_files;
pub mod mount;
pub mod name;
pub mod namespace;
pub mod new_node;
pub mod node;
pub mod node_index;
pub mod node_name;
pub mod nodes;
pub mod normalization;
pub mod object;
pub mod outcome;
pub mod percent;
pub mod placement;
pub mod plan;
pub mod port;
pub mod probe;
pub mod public_key;
pub mod ranges;
pub mod reference;
pub mod release;
pub mod resources;
pub mod restart;
pub mod runtime;
pub mod schedule;
mod seccomp;
pub mod service;
pub mod share;
pub mod similar;
pub mod slot;
pub mod spec_error;
pub mod standalone;
pub mod subnet;
pub mod task;
pub mod task_state;
pub mod task_template;
pub mod template;
pub mod timing;
pub mod units;
pub mod unknown_variant;
pub mod update;
pub mod view;
pub mod volume_apart;
pub mod volume_data;

pub use kind::{balancer, config, network, secret, volume};
