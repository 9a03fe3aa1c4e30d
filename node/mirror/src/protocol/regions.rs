//! The units in which copies remember writes and compare their content.

use serde::{Deserialize, Serialize};
pub use swarm_model::mirror::record::BLOCK_BYTES;

/// The blocks of a region. One `u64` has a bit for each.
pub const REGION_BLOCKS: u32 = u64::BITS;
/// Copies mark regions of this size. The first write to a region costs a sync, and a repair has to read all of it.
pub const REGION_BYTES: u64 = BLOCK_BYTES * REGION_BLOCKS as u64;

/// A set of regions, as a bitmap.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "Vec<u8>")]
pub struct Regions(Vec<u8>);

impl From<Vec<u8>> for Regions {
    fn from(bits: Vec<u8>) -> Self {
        let mut regions = Self(bits);
        regions.trim();
        regions
    }
}

impl Regions {
    /// All regions of a volume of `size` bytes.
    pub fn all(size: u64) -> Self {
        let mut regions = Self::default();
        regions.add_bytes(0, size);
        regions
    }

    /// Whether there is no region.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the regions that `length` bytes at `offset` touch. Returns whether any of them is new.
    pub fn add_bytes(&mut self, offset: u64, length: u64) -> bool {
        let mut has_new = false;
        for region in offset / REGION_BYTES..(offset + length).div_ceil(REGION_BYTES) {
            let (index, bit) = place(region);
            if index >= self.0.len() {
                self.0.resize(index + 1, 0);
            }
            has_new |= self.0[index] & bit == 0;
            self.0[index] |= bit;
        }
        has_new
    }

    /// Whether it has the region with this number.
    pub fn contains(&self, region: u64) -> bool {
        let (index, bit) = place(region);
        self.0.get(index).is_some_and(|it| it & bit != 0)
    }

    /// Adds the regions of `other`.
    pub fn add(&mut self, other: &Self) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        self.0.iter_mut().zip(&other.0).for_each(|(own, other)| *own |= other);
    }

    /// Keeps only the regions that `other` has too.
    pub fn retain(&mut self, other: &Self) {
        self.0.truncate(other.0.len());
        self.0.iter_mut().zip(&other.0).for_each(|(own, other)| *own &= other);
        self.trim();
    }

    /// Removes and returns the last region.
    pub fn pop(&mut self) -> Option<u64> {
        let index = self.0.len().checked_sub(1)?;
        let bit = self.0[index].ilog2();
        self.0[index] &= !(1 << bit);
        self.trim();
        Some(index as u64 * 8 + u64::from(bit))
    }

    /// The number of regions.
    pub fn count(&self) -> u64 {
        self.0.iter().map(|it| u64::from(it.count_ones())).sum()
    }

    /// Keeps the last byte from being zero, so that equal sets compare equal.
    fn trim(&mut self) {
        while self.0.pop_if(|it| *it == 0).is_some() {}
    }
}

fn place(region: u64) -> (usize, u8) {
    let index = usize::try_from(region / 8).expect("a volume has fewer than 2^35 regions");
    (index, 1 << (region % 8))
}
