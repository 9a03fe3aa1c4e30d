//! Encryption of frames, the datagrams that the data planes of two nodes exchange.
//!
//! A receiver issues a ticket to each sender: a secret, and a number that identifies the sender's frames. The
//! ticket travels over the mesh. Both sides derive the key from the secret and the sender's [`Start`]. Each frame
//! has a counter value, which is never used twice with the same key. If the sender restarts, its new `Start`
//! changes the key. If a ticket is delivered twice, the counter is not reset, because all frames to a node share
//! one counter.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use ring::aead::{AES_128_GCM, Aad, Algorithm, CHACHA20_POLY1305, Nonce};
use serde::{Deserialize, Serialize};

use super::key::Keys;
use super::replay::Window;

/// The first byte of a frame. The second highest bit of this byte is set in QUIC packets and clear in frames, so
/// frames and QUIC can share a port.
const KIND: u8 = 1;
/// Length of the unencrypted header: kind, ticket number, counter.
const HEAD: usize = 12;
/// Length of the authentication tag at the end.
const TAG: usize = 16;
/// Length of everything in a frame besides its content.
pub(crate) const OVERHEAD: usize = HEAD + TAG;

/// The cipher of frames. The receiver chooses the cipher that is faster on its processor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cipher {
    /// AES-128-GCM.
    Aes,
    /// ChaCha20-Poly1305, for processors without instructions for AES.
    ChaCha,
}

impl Cipher {
    /// The cipher that is faster on this machine.
    pub(crate) fn here() -> Self {
        #[cfg(any(target_arch = "x86_64", target_arch = "x86"))]
        let has_aes = std::arch::is_x86_feature_detected!("aes");
        #[cfg(target_arch = "aarch64")]
        let has_aes = std::arch::is_aarch64_feature_detected!("aes");
        #[cfg(not(any(target_arch = "x86_64", target_arch = "x86", target_arch = "aarch64")))]
        let has_aes = false;
        if has_aes { Self::Aes } else { Self::ChaCha }
    }

    fn algorithm(self) -> &'static Algorithm {
        match self {
            Self::Aes => &AES_128_GCM,
            Self::ChaCha => &CHACHA20_POLY1305,
        }
    }
}

/// A random number that identifies one data plane process. It is the salt for the keys of the frames that the
/// process sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start(pub [u8; 16]);

/// Allows one node to send frames to another.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The number by which the receiver recognizes the frames; 24 bits.
    pub number: u32,
    /// The cipher.
    pub cipher: Cipher,
    /// The random secret from which the key is derived.
    pub secret: [u8; 32],
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ticket({}, {:?})", self.number, self.cipher)
    }
}

impl Ticket {
    /// The keys for frames from the process that `sender` identifies.
    fn keys(&self, sender: Start) -> Keys {
        Keys::new(&self.secret, &sender.0, self.cipher.algorithm())
    }
}

fn nonce(counter: u64) -> Nonce {
    let mut bytes = [0; 12];
    bytes[4..].copy_from_slice(&counter.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

/// Encrypts the frames to one node.
#[derive(Debug)]
pub(crate) struct Sealer {
    ticket: Ticket,
    keys: Mutex<Keys>,
    counter: Arc<AtomicU64>,
    count: AtomicU64,
}

impl Sealer {
    /// `own` identifies this process. `counter` is shared by all frames that this process sends to the node.
    pub(crate) fn new(ticket: &Ticket, own: Start, counter: Arc<AtomicU64>) -> Self {
        let keys = Mutex::new(ticket.keys(own));
        Self { ticket: ticket.clone(), keys, counter, count: AtomicU64::new(0) }
    }

    /// Whether this sealer was created for `ticket`.
    pub(crate) fn is_for(&self, ticket: &Ticket) -> bool {
        self.ticket == *ticket
    }

    /// The number of frames that this sealer has encrypted.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Encrypts a frame and appends it to `out`. The frame's content is given in two parts.
    pub(crate) fn seal(&self, content: [&[u8]; 2], out: &mut Vec<u8>) {
        let counter = self.counter.fetch_add(1, Ordering::Relaxed);
        self.count.fetch_add(1, Ordering::Relaxed);
        let start = out.len();
        out.extend(self.ticket.number.to_be_bytes());
        out[start] = KIND;
        out.extend(counter.to_be_bytes());
        content.iter().for_each(|part| out.extend_from_slice(part));
        let (head, body) = out[start..].split_at_mut(HEAD);
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        let tag = keys.with(counter, |key| {
            key.seal_in_place_separate_tag(nonce(counter), Aad::from(head), body).ok()
        });
        match tag {
            Some(tag) => out.extend_from_slice(tag.as_ref()),
            // Encryption fails only if the content has many gigabytes.
            None => out.truncate(start),
        }
    }
}

/// Decrypts the frames from one node.
#[derive(Debug)]
pub(crate) struct Opener {
    count: AtomicU64,
    state: Mutex<(Keys, Window)>,
}

impl Opener {
    /// `sender` identifies the sending process.
    pub(crate) fn new(ticket: &Ticket, sender: Start) -> Self {
        let state = Mutex::new((ticket.keys(sender), Window::default()));
        Self { count: AtomicU64::new(0), state }
    }

    /// Whether `counter` is the highest counter of all frames that were decrypted.
    pub(crate) fn is_newest(&self, counter: u64) -> bool {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).1.is_newest(counter)
    }

    /// The number of frames that were decrypted and accepted.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// The ticket number of a frame; `None` if the datagram is not a frame.
    pub(crate) fn number(datagram: &[u8]) -> Option<u32> {
        let (head, _) = datagram.split_first_chunk::<HEAD>()?;
        let long_enough = datagram.len() > HEAD + TAG;
        let number = u32::from_be_bytes([0, head[1], head[2], head[3]]);
        (head[0] == KIND && long_enough).then_some(number)
    }

    /// Decrypts a frame in place, and returns its counter and content. `None` if the frame is not authentic or is
    /// a replay.
    pub(crate) fn open<'a>(&self, datagram: &'a mut [u8]) -> Option<(u64, &'a [u8])> {
        let (head, body) = datagram.split_at_mut_checked(HEAD)?;
        let counter = u64::from_be_bytes(*head.last_chunk()?);
        let (keys, window) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let content = keys
            .with(counter, |key| key.open_in_place(nonce(counter), Aad::from(&*head), body).ok())?;
        if !window.take(counter) {
            return None;
        }
        self.count.fetch_add(1, Ordering::Relaxed);
        Some((counter, content))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Start = Start([1; 16]);

    fn ticket(cipher: Cipher) -> Ticket {
        Ticket { number: 0x0a_0b0c, cipher, secret: [7; 32] }
    }

    #[test]
    fn a_frame_opens_only_once_unchanged_and_with_the_start_of_its_sender() {
        for cipher in [Cipher::Aes, Cipher::ChaCha] {
            let sealer = Sealer::new(&ticket(cipher), OWN, Arc::default());
            let opener = Opener::new(&ticket(cipher), OWN);
            let mut frames = [Vec::new(), Vec::new()];
            frames.iter_mut().for_each(|frame| sealer.seal([b"pa", b"cket"], frame));
            assert_ne!(frames[0][HEAD..], frames[1][HEAD..], "the counter changes the key stream");
            let [mut first, second] = frames;
            assert_eq!(Opener::number(&first), Some(0x0a_0b0c));
            let again = first.clone();
            assert_eq!(opener.open(&mut first), Some((0, &b"packet"[..])));
            assert_eq!(opener.open(&mut again.clone()), None, "a replay is refused");
            for at in 0..second.len() {
                let mut changed = second.clone();
                changed[at] ^= 1;
                assert_eq!(opener.open(&mut changed), None, "byte {at}");
            }
            let restarted = Opener::new(&ticket(cipher), Start([2; 16]));
            assert_eq!(restarted.open(&mut second.clone()), None);
            assert_eq!(opener.open(&mut second.clone()), Some((1, &b"packet"[..])));
        }
    }

    #[test]
    fn short_and_foreign_datagrams_are_no_frames() {
        let quic = [0x40; 64];
        assert_eq!(Opener::number(&quic), None);
        let mut frame = Vec::new();
        Sealer::new(&ticket(Cipher::Aes), OWN, Arc::default()).seal([b"x", b""], &mut frame);
        let opener = Opener::new(&ticket(Cipher::Aes), OWN);
        for length in 0..frame.len() {
            assert_eq!(opener.open(&mut frame[..length].to_vec()), None);
            assert_eq!(Opener::number(&frame[..length]).is_some(), length > HEAD + TAG);
        }
    }

    #[test]
    fn a_ticket_does_not_show_its_secret() {
        assert_eq!(format!("{:?}", ticket(Cipher::Aes)), "Ticket(658188, Aes)");
    }

    #[test]
    fn each_epoch_has_its_own_key_and_frames_may_overtake_each_other() {
        use super::super::key::EPOCH;
        let ticket = ticket(Cipher::Aes);
        let sealer = Sealer::new(&ticket, OWN, Arc::new(AtomicU64::new(EPOCH - 1)));
        let mut frames = [Vec::new(), Vec::new()];
        frames.iter_mut().for_each(|frame| sealer.seal([b"packet", b""], frame));
        let [mut last, mut first] = frames;
        let mut copy = first.clone();
        let (head, body) = copy.split_at_mut(HEAD);
        let with_old_key = ticket
            .keys(OWN)
            .with(0, |key| key.open_in_place(nonce(EPOCH), Aad::from(&*head), body).ok().map(drop));
        assert_eq!(with_old_key, None);
        let opener = Opener::new(&ticket, OWN);
        assert_eq!(opener.open(&mut first), Some((EPOCH, &b"packet"[..])));
        assert_eq!(opener.open(&mut last), Some((EPOCH - 1, &b"packet"[..])));
        assert!(opener.is_newest(EPOCH) && !opener.is_newest(EPOCH - 1));
    }
}
