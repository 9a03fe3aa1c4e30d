//! The Kubernetes API with the real kubectl and helm: how objects are stored, translated and shown.
//!
//! Related checks share a node, because starting one costs CPU time. `.ci/kubectl-streams` checks the details of
//! `exec`, `attach` and `port-forward`.

mod access;
mod alerts;
mod api;
mod bad_input;
mod claims;
mod containers;
mod controllers;
mod custom;
mod edge;
mod events;
mod foreign;
mod go_clients;
mod guards;
mod helm;
mod identity;
mod ingresses;
mod inputs;
mod jobs;
mod kubelet;
mod lifecycle;
mod lists;
mod login;
mod manifests;
mod native;
mod node;
mod operators;
mod original;
mod owners;
mod pods;
mod probe_server;
mod provisioners;
mod readiness;
mod reboot;
mod resources;
mod revisions;
mod rollouts;
mod samples;
mod shell;
mod stateful_sets;
mod storage;
mod tenant_net;
mod tenant_tasks;
mod tools;
mod traffic;
mod upgrade;
mod verbs;
mod watches;
mod webhook_server;
mod webhooks;
mod workloads;
mod writes;
