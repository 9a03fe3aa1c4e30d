//! Sockets, connections and the parts of requests and responses that all routes share.

pub(crate) mod answer;
pub(crate) mod archives;
pub(crate) mod audit;
pub(crate) mod call;
pub(crate) mod change;
pub(crate) mod connection;
pub(crate) mod consistency;
pub(crate) mod dialect;
pub(crate) mod filters;
#[cfg(test)]
pub(crate) mod guards;
pub(crate) mod headers;
mod locked;
pub(crate) mod request;
pub(crate) mod resolve;
pub(crate) mod route;
pub(crate) mod server;
pub(crate) mod shutdown;
pub(crate) mod write_response;
