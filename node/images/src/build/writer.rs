//! Stores a tar stream as a compressed layer.

use std::io::{self, Write};
use std::sync::{Mutex, PoisonError};

use flate2::Compression;
use flate2::write::GzEncoder;

use super::draft::Layer;
use crate::Error;
use crate::digest::Hasher;
use crate::manifest::{Descriptor, OCI_LAYER};
use crate::store::{BlobWriter, Blobs, Lease};

/// A layer that is being written. It is discarded unless it is finished.
#[derive(Debug)]
pub struct LayerWriter<'a> {
    packer: GzEncoder<BlobWriter<'a>>,
    hasher: Hasher,
    lease: &'a Mutex<Lease>,
}

impl<'a> LayerWriter<'a> {
    pub(super) fn new(blobs: &'a Blobs, lease: &'a Mutex<Lease>) -> Result<Self, Error> {
        // Use fast compression. The default level is much slower, and makes the layer only slightly smaller.
        let packer = GzEncoder::new(blobs.writer()?, Compression::fast());
        Ok(Self { packer, hasher: Hasher::new(), lease })
    }

    /// Completes the layer.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn finish(self) -> Result<Layer, Error> {
        let path = self.packer.get_ref().path.clone();
        let writer = self.packer.finish().map_err(Error::io("write", &path))?;
        let (digest, size) = writer.finish("layer", None)?;
        let blob = Descriptor::new(&format!("{OCI_LAYER}+gzip"), digest, size);
        let layer = Layer { diff_id: self.hasher.finish(), blob };
        layer.keep(&mut self.lease.lock().unwrap_or_else(PoisonError::into_inner));
        Ok(layer)
    }
}

impl Write for LayerWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.packer.write(bytes)?;
        self.hasher.update(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
