//! Checksums of IP, TCP, UDP and ICMP (RFC 1071). Pure.

/// The sum of all big-endian 16-bit words. An odd last byte is padded with zero.
pub(super) fn sum(bytes: &[u8]) -> u32 {
    let pair = |pair: &[u8]| {
        let second = pair.get(1).copied().unwrap_or_default();
        u32::from(u16::from_be_bytes([pair[0], second]))
    };
    bytes.chunks(2).map(pair).sum()
}

/// Folds a sum into 16 bits. The checksum is the complement of the result.
pub(super) fn fold(mut sum: u32) -> u16 {
    while let Err(_too_large) = u16::try_from(sum) {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    u16::try_from(sum).unwrap_or_default()
}

/// Writes the checksum of `bytes` to the two bytes at `at`. Those two bytes must hold the initial value: 0, or the
/// sum of the pseudo-header.
pub(super) fn write(bytes: &mut [u8], at: usize) {
    // In UDP, a checksum of 0 means that the packet has no checksum.
    let sum = match !fold(sum(bytes)) {
        0 => u16::MAX,
        sum => sum,
    };
    bytes[at..at + 2].copy_from_slice(&sum.to_be_bytes());
}
