//! A proxy between real sockets. Clients and tasks write raw bytes wherever the bytes matter.

#![cfg(test)]

mod balancing;
mod bypass;
mod certificates;
mod filters;
mod http2;
mod logins;
mod rig;
mod routing;
mod slow_clients;
mod smuggling;
mod streams;
mod wire;
