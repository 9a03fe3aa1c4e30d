//! quinn's runtime: tokio, with timers that wake an idle process less often.
//!
//! tokio still wakes at the old deadline of a timer that was postponed, as QUIC's timer for lost packets is by
//! every acknowledgement. A distant deadline therefore gets a new timer, on the grid of [`tick`].

use std::io;
use std::net::UdpSocket;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use tokio::time::{Sleep, sleep_until};

use crate::tick;

/// Later deadlines need no precision. They are those of keep-alives and idle timeouts.
const DISTANT: Duration = Duration::from_secs(3);
/// A timer is replaced at most this often. Postponing is cheaper for a busy connection.
const BUSY: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct QuietRuntime;

impl Runtime for QuietRuntime {
    fn new_timer(&self, deadline: Instant) -> Pin<Box<dyn AsyncTimer>> {
        Box::pin(Timer { sleep: Box::pin(sleep_until(deadline.into())), replaced: self.now() })
    }

    fn spawn(&self, future: BoxFuture<'static, ()>) {
        TokioRuntime.spawn(future);
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        TokioRuntime.wrap_udp_socket(socket)
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}

#[derive(Debug)]
struct Timer {
    sleep: Pin<Box<Sleep>>,
    replaced: Instant,
}

impl AsyncTimer for Timer {
    fn reset(mut self: Pin<&mut Self>, deadline: Instant) {
        let now = TokioRuntime.now();
        if deadline > now + DISTANT && now > self.replaced + BUSY {
            self.replaced = now;
            self.sleep.set(sleep_until(tick::not_before(deadline.into())));
        } else {
            Sleep::reset(self.sleep.as_mut(), deadline.into());
        }
    }

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        Future::poll(self.sleep.as_mut(), context)
    }
}
