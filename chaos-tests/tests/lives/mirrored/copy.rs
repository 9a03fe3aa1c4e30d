//! A copy of a simulated volume: the product's replica, on a disk whose only block counts the rows.

use swarm_data::mirror_duty::LocalCopy;
use swarm_mirror::protocol::{Answer, CopyId, Digest, Effects, Fault, Order, Replica, Stored};

pub(super) struct Copy {
    pub(super) local: LocalCopy,
    pub(super) disk: Disk,
    /// `None` while the copy is not open.
    pub(super) replica: Option<Replica>,
    /// The term, the number and the row of the flush that the database waits for.
    pub(super) pending: Option<(u64, u64, u64)>,
    /// The tick at which it last had a session with its primary.
    pub(super) heard_at: u64,
}

pub(super) struct Disk {
    pub(super) stored: Stored,
    pub(super) durable: u64,
    pub(super) cached: u64,
    pub(super) orders: Vec<(CopyId, Order)>,
    pub(super) answers: Vec<Answer>,
}

impl Copy {
    pub(super) fn new(local: LocalCopy, stored: Stored) -> Self {
        let disk = Disk { stored, durable: 0, cached: 0, orders: Vec::new(), answers: Vec::new() };
        Self { local, disk, replica: None, pending: None, heard_at: 0 }
    }

    pub(super) fn lose_power(&mut self, keeps_cache: bool) {
        let disk = &mut self.disk;
        let kept = if keeps_cache { disk.cached } else { disk.durable };
        (disk.durable, disk.cached, self.replica, self.pending) = (kept, kept, None, None);
    }
}

impl Effects for Disk {
    fn store(&mut self, stored: &Stored) -> Result<(), Fault> {
        self.stored = stored.clone();
        Ok(())
    }

    fn reserve(&mut self, _size: u64) -> Result<(), Fault> {
        Ok(())
    }

    fn write(&mut self, _offset: u64, data: &[u8]) -> Result<(), Fault> {
        self.cached = u64::from_le_bytes(data.try_into().expect("a block is a number"));
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Fault> {
        self.durable = self.cached;
        Ok(())
    }

    fn read_block(&mut self, _offset: u64) -> Result<bytes::Bytes, Fault> {
        Ok(self.cached.to_le_bytes().to_vec().into())
    }

    fn digests(&mut self, region: u64) -> Result<Vec<Digest>, Fault> {
        let mut digest = Digest::default();
        digest[..8].copy_from_slice(&self.cached.to_le_bytes());
        Ok(Vec::from_iter((region == 0).then_some(digest)))
    }

    fn set_aside(&mut self, _offset: u64) -> Result<(), Fault> {
        Err(Fault)
    }

    fn order(&mut self, secondary: CopyId, order: &Order) {
        self.orders.push((secondary, order.clone()));
    }

    fn answer(&mut self, answer: Answer) {
        self.answers.push(answer);
    }
}
