//! The library as a leader uses it: against a mock CA, and against Pebble and Knot in a network without a way out.

#![cfg(test)]

#[macro_use]
extern crate swarm_testing;
use swarm_testing::main;

mod cloudflare;
mod lab;
mod leader;
mod local;
mod mock;
mod orders;
mod real;
mod schedule;
mod server;
