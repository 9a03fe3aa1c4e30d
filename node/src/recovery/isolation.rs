//! A transport without connections, for a node that must not participate in anything.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _, ready};
use swarm_model::id::NodeId;
use swarm_net::rpc::Method;
use swarm_net::transport::{CallError, MessageStream, Transport};

/// A transport that neither reaches other nodes nor can be reached.
#[derive(Debug)]
pub(crate) struct Isolation;

impl Transport for Isolation {
    fn call(
        &self,
        node: NodeId,
        _method: Method,
        _body: Bytes,
        _deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        ready(Err(CallError::UnknownAddress { node })).boxed()
    }

    fn open(
        &self,
        node: NodeId,
        _method: Method,
        _hello: Bytes,
        _deadline: Duration,
    ) -> BoxFuture<'static, Result<MessageStream, CallError>> {
        ready(Err(CallError::UnknownAddress { node })).boxed()
    }

    fn datagram(&self, node: NodeId, _payload: Bytes) -> Result<(), CallError> {
        Err(CallError::UnknownAddress { node })
    }

    fn overlay_datagram(&self, node: NodeId, _payload: Bytes) -> Result<(), CallError> {
        Err(CallError::UnknownAddress { node })
    }

    fn set_address(&self, _node: NodeId, _addr: SocketAddr) {}

    fn address(&self, _node: NodeId) -> Option<SocketAddr> {
        None
    }

    fn disconnect(&self, _node: NodeId) {}

    fn tell_epoch(&self, _node: NodeId, _addr: SocketAddr) {}

    fn round_trip(&self, _node: NodeId) -> Option<Duration> {
        None
    }
}
