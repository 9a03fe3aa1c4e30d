//! A handler that is set after the transport has started. Until then, every call is refused, and the caller is
//! told to retry.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};

use crate::rpc::{Method, Refusal, RefusalCode};
use crate::stream::MessageStream;
use crate::transport::{Caller, Handler, Peer};

/// Passes everything to the handler that [`LateHandler::set`] provides.
#[derive(Clone, Default)]
pub struct LateHandler {
    handler: Arc<OnceLock<Arc<dyn Handler>>>,
}

impl LateHandler {
    /// Starts without a handler.
    pub fn new() -> Self {
        Self::default()
    }

    /// From now on `handler` answers. Only the first call has an effect.
    pub fn set(&self, handler: Arc<dyn Handler>) {
        if self.handler.set(handler).is_err() {
            tracing::warn!("a second handler was given to the transport and is not used");
        }
    }
}

impl Handler for LateHandler {
    fn call(
        &self,
        from: Caller,
        method: Method,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Refusal>> {
        match self.handler.get() {
            Some(handler) => handler.call(from, method, body),
            None => {
                let refusal = Refusal::new(RefusalCode::Unavailable, "this node is starting");
                ready(Err(refusal)).boxed()
            }
        }
    }

    fn stream(
        &self,
        from: Peer,
        method: Method,
        hello: Bytes,
        stream: MessageStream,
    ) -> BoxFuture<'static, ()> {
        match self.handler.get() {
            Some(handler) => handler.stream(from, method, hello, stream),
            None => ready(()).boxed(),
        }
    }

    fn datagram(&self, from: Peer, payload: Bytes) {
        if let Some(handler) = self.handler.get() {
            handler.datagram(from, payload);
        }
    }
}

impl fmt::Debug for LateHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LateHandler").field("set", &self.handler.get().is_some()).finish()
    }
}
