//! How often writes wait for a durable mark.

use bytes::Bytes;
use swarm_mirror::protocol::{
    Answer, BLOCK_BYTES, CopyId, Digest, Effects, Fault, Input, Order, REGION_BYTES, Record,
    Regions, Replica, Stored,
};

const REGIONS: u64 = 40;

/// A disk that counts its stores, and requires a stored mark for each write.
#[derive(Default)]
struct Disk {
    stores: usize,
    marks: Regions,
}

impl Effects for Disk {
    fn store(&mut self, stored: &Stored) -> Result<(), Fault> {
        (self.stores, self.marks) = (self.stores + 1, stored.marks.clone());
        Ok(())
    }

    fn reserve(&mut self, _size: u64) -> Result<(), Fault> {
        Ok(())
    }

    fn write(&mut self, offset: u64, _data: &[u8]) -> Result<(), Fault> {
        assert!(self.marks.contains(offset / REGION_BYTES));
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Fault> {
        Ok(())
    }

    fn read_block(&mut self, _offset: u64) -> Result<Bytes, Fault> {
        Err(Fault)
    }

    fn digests(&mut self, _region: u64) -> Result<Vec<Digest>, Fault> {
        Err(Fault)
    }

    fn set_aside(&mut self, _offset: u64) -> Result<(), Fault> {
        Err(Fault)
    }

    fn order(&mut self, _secondary: CopyId, _order: &Order) {}

    fn answer(&mut self, _answer: Answer) {}
}

/// The stores and the marked regions after a write of `length` bytes to each `step`th region.
fn cost(step: usize, length: u64) -> (usize, u64) {
    let mut disk = Disk::default();
    let mut replica = Replica::open(Stored::first(Record::new(REGIONS * REGION_BYTES)), &mut disk);
    let data = Bytes::from(vec![1; length.try_into().unwrap()]);
    for region in (0..REGIONS).step_by(step) {
        replica.handle(Input::Write(region * REGION_BYTES, data.clone()), &mut disk);
    }
    (disk.stores, disk.marks.count())
}

#[test]
fn only_a_sequential_writer_gets_marks_ahead_and_none_beyond_the_volume() {
    assert_eq!(cost(1, BLOCK_BYTES), (5, REGIONS));
    assert_eq!(cost(2, BLOCK_BYTES), (20, 20));
    assert_eq!(cost(1, 4096), (40, REGIONS));
}
