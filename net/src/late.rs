//! Late binding: a reference to a part of the node that is created after the parts that use it.
//!
//! The parts of a node depend on each other. For example, the transport needs a handler, and the handler needs the
//! transport. A [`Late`] breaks such a cycle. Its value is set while the node is being assembled.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};

use crate::rpc::{Method, Refusal, RefusalCode};
use crate::stream::MessageStream;
use crate::transport::{Caller, Handler, Peer};

/// A value that is set once, after its users were created. Clones share the value.
pub struct Late<T>(Arc<OnceLock<T>>);

impl<T> Late<T> {
    /// Starts without a value.
    pub fn new() -> Self {
        Self(Arc::default())
    }

    /// Sets the value. Returns true for the first call; later calls have no effect.
    pub fn set(&self, value: T) -> bool {
        self.0.set(value).is_ok()
    }

    /// The value, if it is set.
    pub fn get(&self) -> Option<&T> {
        self.0.get()
    }
}

impl<T> Default for Late<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Clone for Late<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> fmt::Debug for Late<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Late").field("set", &self.get().is_some()).finish()
    }
}

/// A handler that is set after the transport has started. Until then, every call is refused, and the caller is
/// told to retry.
pub type LateHandler = Late<Arc<dyn Handler>>;

impl Handler for LateHandler {
    fn call(
        &self,
        from: Caller,
        method: Method,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Refusal>> {
        match self.get() {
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
        match self.get() {
            Some(handler) => handler.stream(from, method, hello, stream),
            None => ready(()).boxed(),
        }
    }

    fn datagram(&self, from: Peer, payload: Bytes) {
        if let Some(handler) = self.get() {
            handler.datagram(from, payload);
        }
    }

    fn overlay_datagram(&self, from: Peer, payload: Bytes) {
        if let Some(handler) = self.get() {
            handler.overlay_datagram(from, payload);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clones_share_the_first_value() {
        let late = Late::new();
        let clone = late.clone();
        assert_eq!(clone.get(), None);
        assert!(late.set(1));
        assert!(!clone.set(2));
        assert_eq!(clone.get(), Some(&1));
    }
}
