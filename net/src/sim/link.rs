//! Delay and loss in one direction between two nodes. `Network::cut` simulates links that block all traffic.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

/// The delay before a lost packet is sent again. The delay doubles each time, like QUIC's probe timeout.
const RETRANSMIT: Duration = Duration::from_millis(30);
/// After this many losses in a row, the next retransmission of a packet always succeeds.
const MAX_RETRANSMITS: u32 = 8;

/// Delay and loss of one direction.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Link {
    /// The minimum transit time of a packet.
    pub delay: Duration,
    /// The largest additional delay, chosen uniformly at random for each packet; it lets datagrams overtake each
    /// other.
    pub jitter: Duration,
    /// The fraction of packets that are lost, 0.0 to 1.0. A loss drops a datagram, but only delays a call or a
    /// stream.
    pub loss: f64,
    /// The fraction of datagrams that arrive a second time, 0.0 to 1.0.
    pub replay: f64,
}

impl Link {
    /// A quiet local network.
    pub const LAN: Self = Self {
        delay: Duration::from_micros(200),
        jitter: Duration::from_micros(300),
        loss: 0.0,
        replay: 0.0,
    };

    /// The mean transit time of a packet.
    pub(crate) fn mean(&self) -> Duration {
        self.delay + self.jitter / 2
    }

    fn transit(&self, rng: &mut StdRng) -> Duration {
        self.delay + self.jitter.mul_f64(rng.random_range(0.0..=1.0))
    }

    /// The transit time of a datagram, or `None` if it is lost.
    pub(crate) fn datagram(&self, rng: &mut StdRng) -> Option<Duration> {
        let transit = self.transit(rng);
        (!self.loses(rng)).then_some(transit)
    }

    /// The delay between sending a datagram and the arrival of its duplicate; `None` if it is not duplicated.
    pub(crate) fn echo(&self, rng: &mut StdRng) -> Option<Duration> {
        let again = self.replay > 0.0 && rng.random_range(0.0..1.0) < self.replay;
        again.then(|| self.transit(rng))
    }

    /// The transit time of a message that is retransmitted until it arrives.
    pub(crate) fn message(&self, rng: &mut StdRng) -> Duration {
        let mut late = Duration::ZERO;
        for attempt in 0..MAX_RETRANSMITS {
            if !self.loses(rng) {
                break;
            }
            late += RETRANSMIT * (1 << attempt) + self.delay;
        }
        late + self.transit(rng)
    }

    fn loses(&self, rng: &mut StdRng) -> bool {
        self.loss > 0.0 && rng.random_range(0.0..1.0) < self.loss
    }
}

impl Default for Link {
    fn default() -> Self {
        Self::LAN
    }
}
