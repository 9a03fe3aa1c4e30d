//! All limits of the mesh, and the QUIC configurations that apply these limits.
//!
//! A *lane* is a class of traffic that has its own connections. The accepting side of a connection checks the
//! dialing peer after the TLS handshake. If the peer passes, it is *admitted*, and the accepting side confirms
//! this with a first message, the *hello*.

use std::sync::Arc;
use std::time::Duration;

use quinn::{AckFrequencyConfig, IdleTimeout, MtuDiscoveryConfig, TransportConfig, VarInt};

use crate::allowance;
use crate::rpc::Lane;

/// Maximum number of bytes that a peer can send on one stream before this node reads them.
pub(crate) const STREAM_WINDOW: u32 = 256 << 10;
/// Maximum number of bytes that an admitted peer can send on one connection before this node reads them.
pub(crate) const CONNECTION_WINDOW: u32 = 4 << 20;
/// Writers wait once this many bytes on one connection are unsent or unacknowledged.
const SEND_WINDOW: u64 = 4 << 20;
/// Concurrent streams of a peer that is not admitted yet or has no certificate (join lane).
pub(crate) const STRANGER_STREAMS: u32 = 4;
/// Concurrent streams of a member on the raft, gossip and bulk lanes.
const MEMBER_STREAMS: u32 = 32;
/// Concurrent streams of a member on the rpc lane. Each waiting API client of the member uses one stream.
const RPC_STREAMS: u32 = 1024;
/// Concurrent streams of a member on the proxy lane. Each proxied TCP connection uses one stream.
pub(crate) const PROXY_STREAMS: u32 = 1024;
/// Maximum total size of the requests and messages that are being read or processed, for one member on one lane.
pub(crate) const MEMBER_BYTES: usize = 8 << 20;
/// The same limit for one connection without a certificate.
pub(crate) const STRANGER_BYTES: usize = 256 << 10;
/// Requests and messages up to this size do not count against [`MEMBER_BYTES`] or [`STRANGER_BYTES`], because the
/// limit on streams already bounds their memory use.
pub(crate) const FREE_BYTES: usize = 8 << 10;
/// Bytes of unread datagrams on one connection; the oldest are dropped.
const DATAGRAM_BUFFER: usize = 128 << 10;
/// The same limit for connections on which nobody reads datagrams.
const UNASKED_DATAGRAMS: usize = 2 << 10;
/// Bytes of unsent datagrams on one connection; the oldest are dropped.
const UNSENT_DATAGRAMS: usize = 256 << 10;
/// The same limit on the relay lane, where datagrams wait in a fair queue instead.
const UNSENT_ENVELOPES: usize = 8 << 10;
/// Size limit of the contact that may follow a hello.
pub(crate) const CONTACT_SIZE: usize = 512;
/// Maximum number of datagrams that are queued while a connection is being dialed. The oldest datagrams are
/// dropped.
pub(crate) const WAITING_DATAGRAMS: usize = 16;
/// Size limit of the accepting side's hello.
pub(crate) const HELLO_SIZE: usize = 256;

/// Packets with records that a follower may acknowledge with its answer. Fewer than QUIC's initial window.
const UNACKNOWLEDGED_RECORDS: u32 = 7;

/// Concurrent handshakes; more are refused.
pub(crate) const HANDSHAKES: usize = 256;
/// Once this many handshakes are pending, an unknown sender must first validate its address with a retry token.
pub(crate) const HANDSHAKES_UNPROVEN: usize = 16;
/// Initial packets that wait to be checked.
pub(crate) const WAITING_INITIALS: usize = 256;
/// Bytes that are stored for one handshake while it waits.
pub(crate) const INITIAL_BYTES: u64 = 16 << 10;
/// Bytes that are stored for all waiting handshakes together.
pub(crate) const ALL_INITIAL_BYTES: u64 = 2 << 20;
/// Concurrent connections without a certificate.
pub(crate) const STRANGERS: usize = 32;
/// Concurrent connections of one member; beyond the limit the oldest is closed.
pub(crate) const CONNECTIONS_PER_MEMBER: usize = 16;

/// Time limit for dialing a near node; the next call dials again.
pub(crate) const DIAL_DEADLINE: Duration = Duration::from_secs(3);
/// Delay between dialing a node's first address and dialing its other addresses.
pub(crate) const HEAD_START: Duration = Duration::from_millis(100);
/// A dial without an answer searches for a relay after this time.
pub(crate) const RELAY_HEAD_START: Duration = Duration::from_millis(250);
/// With a metered end: the maximum wait after a failed dial, and the silence before a keep-alive.
pub(crate) const METERED_PAUSE: Duration = Duration::from_secs(30);
/// With a metered end, a connection without calls for this time ends with its last stream.
pub(crate) const METERED_UNUSED: Duration = Duration::from_secs(120);
/// The same for other connections without an open stream. It outlasts the minute between two comparisons of logs.
pub(crate) const UNUSED: Duration = Duration::from_secs(65);
/// Interval at which a connection is checked for calls.
pub(crate) const UNUSED_CHECK: Duration = Duration::from_secs(10);
/// The pause between searches for a larger MTU on accepted connections, whose peer may be metered.
const MTU_SEARCH: Duration = Duration::from_secs(6 * 3600);
/// The age at which a pending dial is stale. A stale dial restarts when its peer shows that it is alive, for
/// example by connecting to this node.
pub(crate) const STALE_DIAL: Duration = Duration::from_millis(250);
/// The initial and the maximum wait after a failed dial. The wait doubles with each failure.
pub(crate) const BACK_OFF: (Duration, Duration) =
    (Duration::from_millis(50), Duration::from_secs(1));
/// Time limit for an accepted handshake.
pub(crate) const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(5);
/// Time limit for receiving a request, from the start of its stream.
pub(crate) const REQUEST_DEADLINE: Duration = Duration::from_secs(10);
/// Time limit for receiving a stream message, measured from its first byte. Long messages get more time.
pub(crate) const MESSAGE_DEADLINE: Duration = Duration::from_secs(20);
/// Interval at which the certificates of live connections are checked.
pub(crate) const EXPIRY_CHECK: Duration = Duration::from_secs(10);
/// Maximum number of beacons that wait for a reply. Further beacons are dropped. A *beacon* is a packet that
/// announces a node's address, so that nodes can find each other again.
pub(crate) const WAITING_BEACONS: usize = 16;
/// Minimum time between two replies to beacons.
pub(crate) const BEACON_PAUSE: Duration = Duration::from_millis(100);
/// Minimum time between two beacons to the same node with an expired certificate. Two nodes that refuse each other
/// would otherwise exchange beacons forever.
pub(crate) const BEACON_ECHO_PAUSE: Duration = Duration::from_secs(4);
/// Time limit for the peer to read a response.
pub(crate) const ANSWER_DEADLINE: Duration = Duration::from_secs(30);
/// The longest run time of a call, regardless of the caller's deadline.
pub(crate) const LONGEST_CALL: Duration = Duration::from_secs(600);
/// The lifetime of a connection without a certificate.
pub(crate) const STRANGER_LIFETIME: Duration = Duration::from_secs(30);
/// How long a close waits for the peers' acknowledgement.
pub(crate) const CLOSE_DEADLINE: Duration = Duration::from_millis(500);

/// The initial round-trip estimate. The estimate sets the interval between the first retransmissions of a
/// handshake, so a low estimate speeds up dialing a node that is just starting. On a link with a longer round
/// trip, the low estimate costs only a few duplicate packets.
const FIRST_ROUND_TRIP: Duration = Duration::from_millis(100);

/// A longer round trip affects the timing of Raft, so QUIC has to keep measuring it.
pub(crate) const NEAR: Duration = Duration::from_millis(100);
/// The number of measurements that reduce the error of the first one to a twentieth.
pub(crate) const MEASUREMENTS: usize = 24;

/// Whether `lane` has periodic messages, which may travel in bare packets.
pub(crate) const fn has_beats(lane: Lane) -> bool {
    matches!(lane, Lane::Raft | Lane::Gossip)
}

/// The idle time after which a connection is dead, and the keep-alive interval of the dialing side.
const fn silence(lane: Lane) -> (Duration, Option<Duration>) {
    match lane {
        Lane::Join => (Duration::from_secs(10), None),
        // Without a keep-alive, the connection ends soon after its traffic and costs an idle node nothing.
        Lane::Overlay => (Duration::from_secs(10), None),
        Lane::Raft | Lane::Rpc | Lane::Proxy => {
            (Duration::from_secs(10), Some(Duration::from_secs(4)))
        }
        // Gossip visits its neighbours in turn, so two visits to one peer can be far apart. The long timeout keeps
        // the connection open until the next visit.
        Lane::Gossip | Lane::Relay => (Duration::from_secs(90), None),
        // The timeout is long because this lane is often idle. For example, a node sends nothing while it waits
        // for a slow registry.
        Lane::Bulk => (Duration::from_secs(60), None),
    }
}

/// The time after which the acknowledgement of a datagram is overdue. It is shorter than gossip's suspicion, so
/// that a peer at a new address can still refute the suspicion.
pub(crate) fn acknowledgement_deadline(round_trip: Duration) -> Duration {
    Duration::from_millis(500) + round_trip * 3
}

/// The first and the longest pause between attempts to leave a relay or TCP, and the factor between two pauses.
pub(crate) const fn probe_pauses(is_metered: bool) -> (Duration, Duration, u32) {
    match is_metered {
        true => (Duration::from_secs(600), Duration::from_secs(6 * 3600), 6),
        false => (Duration::from_secs(2), Duration::from_secs(300), 2),
    }
}

/// Time limit for a message of `length` bytes, from its first byte.
pub(crate) fn message_deadline(length: usize) -> Duration {
    MESSAGE_DEADLINE + allowance::for_bytes(length)
}

/// The number of concurrent streams of an admitted member on `lane`.
pub(crate) const fn streams(lane: Lane) -> u32 {
    match lane {
        Lane::Join => STRANGER_STREAMS,
        Lane::Rpc => RPC_STREAMS,
        Lane::Proxy => PROXY_STREAMS,
        Lane::Raft | Lane::Gossip | Lane::Bulk => MEMBER_STREAMS,
        Lane::Overlay | Lane::Relay => 0,
    }
}

/// The size of a connection window that lets `streams` streams stall without blocking the other streams. quinn
/// grants new flow control credit only in steps of an eighth of the window, so the window needs more than
/// [`STREAM_WINDOW`] per stream.
pub(crate) const fn window_for(streams: u32) -> u32 {
    CONNECTION_WINDOW + streams * (STREAM_WINDOW / 4 * 5)
}

fn common(silence: Duration) -> TransportConfig {
    let mut config = TransportConfig::default();
    config
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW))
        .send_window(SEND_WINDOW)
        .max_idle_timeout(IdleTimeout::try_from(silence).ok())
        .initial_rtt(FIRST_ROUND_TRIP);
    config
}

/// The configuration for connections that other nodes open. Limits are low until the peer is admitted.
pub(crate) fn accepting() -> Arc<TransportConfig> {
    // The smaller of the two sides' idle timeouts applies, so the dialing side sets the timeout for each lane.
    let mut config = common(silence(Lane::Gossip).0);
    let mut search = MtuDiscoveryConfig::default();
    search.interval(MTU_SEARCH);
    config
        .mtu_discovery_config(Some(search))
        .receive_window(VarInt::from_u32(STREAM_WINDOW))
        .max_concurrent_bidi_streams(VarInt::from_u32(STRANGER_STREAMS))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(Some(DATAGRAM_BUFFER));
    Arc::new(config)
}

/// The configuration for connections that this node opens on `lane`. The only unrequested messages that the peer
/// may send are its hello and its contact.
pub(crate) fn dialing(lane: Lane, is_metered: bool) -> Arc<TransportConfig> {
    let (silence, keep_alive) = match is_metered {
        true => (silence(Lane::Gossip).0, silence(lane).1.and(Some(METERED_PAUSE))),
        false => silence(lane),
    };
    let mut config = common(silence);
    if is_metered || lane == Lane::Gossip {
        config.mtu_discovery_config(None);
    }
    if lane == Lane::Raft && !is_metered {
        let mut acks = AckFrequencyConfig::default();
        acks.ack_eliciting_threshold(VarInt::from_u32(UNACKNOWLEDGED_RECORDS));
        config.ack_frequency_config(Some(acks));
    }
    // Apart from the hello, the peer can send only on streams that this node has opened.
    let window = if lane == Lane::Proxy { window_for(PROXY_STREAMS) } else { CONNECTION_WINDOW };
    config
        .receive_window(VarInt::from_u32(window))
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .max_concurrent_uni_streams(VarInt::from_u32(2))
        // No datagrams are expected here, because the peer sends its datagrams on its own connection. The buffer
        // is still enabled, because `None` would also disable sending.
        .datagram_receive_buffer_size(Some(UNASKED_DATAGRAMS))
        .datagram_send_buffer_size(if lane == Lane::Relay {
            UNSENT_ENVELOPES
        } else {
            UNSENT_DATAGRAMS
        })
        .keep_alive_interval(keep_alive);
    Arc::new(config)
}
