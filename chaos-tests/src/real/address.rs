//! Assigns loopback addresses that no other test process and no other cluster of this process uses.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Condvar, Mutex, PoisonError};

use anyhow::{Result, ensure};

/// Number of addresses in a block. The 16 blocks of a process are 127.x.y.0 to 127.x.y.255.
const BLOCK: u32 = 16;
/// The port of nodes, which is also the default of the product.
const PORT: u16 = 2377;

/// The blocks of this process.
#[derive(Debug)]
struct Blocks {
    /// The blocks in use, one bit each.
    taken: u16,
    /// The block that was taken last.
    last: u32,
}

static BLOCKS: Mutex<Blocks> = Mutex::new(Blocks { taken: 0, last: 0 });
static RETURNED: Condvar = Condvar::new();

/// A block of addresses of this process. The owner must keep the block for as long as it uses the addresses.
#[derive(Debug)]
pub struct Block {
    number: u32,
    is_reserved: bool,
}

impl Block {
    /// The number of usable addresses in a reserved block.
    pub(super) const USABLE: usize = BLOCK as usize - 1;

    /// Takes a free block. If all blocks are in use, waits until one is released.
    pub fn take() -> Self {
        let blocks = BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
        let mut blocks = RETURNED
            .wait_while(blocks, |blocks| blocks.taken == u16::MAX)
            .unwrap_or_else(PoisonError::into_inner);
        // A released block is reused as late as possible, because programs on its addresses may still be exiting.
        let after = blocks.last + 1;
        let number = (after + blocks.taken.rotate_right(after).trailing_ones()) % u16::BITS;
        blocks.taken |= 1 << number;
        blocks.last = number;
        Self { number, is_reserved: true }
    }

    /// A block for programs in other network namespaces, where its addresses cannot collide.
    pub(super) fn unreserved() -> Self {
        Self { number: 0, is_reserved: false }
    }

    /// The base address of this block. The usable addresses follow it.
    fn base(&self) -> u32 {
        let pid = std::process::id();
        // 127.0 to 127.15 are left for other uses.
        let (high, low) = (16 + (pid / 256) % 239, pid % 256);
        (127 << 24) + (high << 16) + (low << 8) + self.number * BLOCK
    }

    /// The address with this number, starting at 0.
    ///
    /// # Errors
    /// When the number is beyond the end of the block.
    pub fn ip(&self, number: usize) -> Result<Ipv4Addr> {
        let number = u32::try_from(number)?;
        // The first address of each block is skipped, because in the first block it is the network address.
        ensure!(number + 1 < BLOCK || !self.is_reserved, "a block has {} addresses", BLOCK - 1);
        Ok(Ipv4Addr::from_bits(self.base() + number + 1))
    }

    /// The address for the node with this number.
    ///
    /// # Errors
    /// When the number is beyond the end of the block.
    pub fn node(&self, number: usize) -> Result<SocketAddr> {
        Ok(SocketAddr::from((self.ip(number)?, PORT)))
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        if !self.is_reserved {
            return;
        }
        BLOCKS.lock().unwrap_or_else(PoisonError::into_inner).taken &= !(1 << self.number);
        RETURNED.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_in_use_do_not_overlap() {
        let long = Block::take();
        let all =
            |block: &Block| (0..15).map(|number| block.ip(number)).collect::<Result<Vec<_>>>();
        let first = all(&long).expect("a block has 15 addresses");
        assert!(first.iter().all(Ipv4Addr::is_loopback));
        assert!(long.ip(15).is_err());
        for _ in 0..40 {
            let short = all(&Block::take()).expect("a block has 15 addresses");
            assert!(short.iter().all(|ip| !first.contains(ip)));
        }
    }
}
