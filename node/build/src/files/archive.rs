//! Writes files into a tar stream.

use std::collections::BTreeMap;
use std::io::{Read as _, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use swarm_runtime::archive::pax;
use tar::{EntryType, Header};

use super::entry::{DiskFile, Entry, Kind};
use crate::error::Error;

const BLOCK: usize = 512;
/// The longest name that fits into a header.
const NAME_MAX: usize = 100;
/// The number of bytes that are read at once.
const BUFFER: usize = 128 << 10;

/// An archive that is being written.
pub(crate) struct Archive<'a> {
    out: &'a mut dyn Write,
    /// Maps the device and inode of each hard-linked file to the archive path that holds the file's content.
    links: BTreeMap<(u64, u64), PathBuf>,
    buffer: Vec<u8>,
}

impl<'a> Archive<'a> {
    pub(crate) fn new(out: &'a mut dyn Write) -> Self {
        Self { out, links: BTreeMap::new(), buffer: vec![0; BUFFER] }
    }

    /// Adds a file. `path` is relative; an empty path is the root.
    pub(crate) fn add(&mut self, path: &Path, entry: &Entry) -> Result<(), Error> {
        let mut header = Header::new_ustar();
        header.set_mode(entry.mode);
        header.set_uid(entry.owner.0.into());
        header.set_gid(entry.owner.1.into());
        header.set_mtime(u64::try_from(entry.mtime).unwrap_or_default());
        let mut name = path.as_os_str().as_bytes().to_vec();
        let first = self.first_name(path, entry);
        let (kind, size, link) = match (&entry.kind, &first) {
            (_, Some(first)) => (EntryType::Link, 0, first.as_path()),
            (Kind::Directory, _) => {
                name.extend(if name.is_empty() { &b"./"[..] } else { b"/" });
                (EntryType::Directory, 0, Path::new(""))
            }
            (Kind::File(stored), _) => (EntryType::Regular, stored.size, Path::new("")),
            (Kind::Text(text), _) => (EntryType::Regular, text.len() as u64, Path::new("")),
            (Kind::Link(target), _) => (EntryType::Symlink, 0, target.as_path()),
            (Kind::Special(kind, (major, minor)), _) => {
                // This cannot fail: a ustar header has both fields.
                header.set_device_major(*major).and_then(|()| header.set_device_minor(*minor)).ok();
                (*kind, 0, Path::new(""))
            }
        };
        header.set_entry_type(kind);
        header.set_size(size);
        self.head(header, [&name, link.as_os_str().as_bytes()], entry)?;
        match &entry.kind {
            Kind::File(stored) if first.is_none() => self.content(stored)?,
            Kind::Text(text) => self.write(text)?,
            Kind::File(_) | Kind::Directory | Kind::Link(_) | Kind::Special(..) => {}
        }
        self.pad(size)
    }

    /// Writes the end of the archive.
    pub(crate) fn finish(mut self) -> Result<(), Error> {
        self.write(&[0; 2 * BLOCK])?;
        self.out.flush().map_err(write_error)
    }

    /// If the same file was added before, returns the name of that earlier entry.
    fn first_name(&mut self, path: &Path, entry: &Entry) -> Option<PathBuf> {
        let Kind::File(DiskFile { inode: Some(inode), .. }) = &entry.kind else { return None };
        let first = self.links.entry(*inode).or_insert_with(|| path.to_owned());
        (first != path).then(|| first.clone())
    }

    /// Writes `header`, preceded by a PAX header if there are extended attributes or long names.
    fn head(
        &mut self,
        mut header: Header,
        [name, link]: [&[u8]; 2],
        entry: &Entry,
    ) -> Result<(), Error> {
        let (mut records, fields) = (Vec::new(), header.as_old_mut());
        for (key, text, field) in
            [("path", name, &mut fields.name), ("linkpath", link, &mut fields.linkname)]
        {
            let length = text.len().min(NAME_MAX);
            field[..length].copy_from_slice(&text[..length]);
            if text.len() > NAME_MAX {
                records.extend(pax::record(key.as_bytes(), text));
            }
        }
        for (name, value) in &entry.xattrs {
            records.extend(pax::record(&pax::xattr_key(name), value));
        }
        if !records.is_empty() {
            let mut extended = Header::new_ustar();
            extended.set_entry_type(EntryType::XHeader);
            extended.set_mode(0o644);
            extended.set_size(records.len() as u64);
            extended.as_old_mut().name[..9].copy_from_slice(b"PaxHeader");
            extended.set_cksum();
            self.write(extended.as_bytes())?;
            self.write(&records)?;
            self.pad(records.len() as u64)?;
        }
        header.set_cksum();
        self.write(header.as_bytes())
    }

    /// Writes exactly as many bytes as the header declares, even if the file grows in the meantime.
    fn content(&mut self, stored: &DiskFile) -> Result<(), Error> {
        let mut file = stored.open()?.take(stored.size);
        while file.limit() > 0 {
            let read = file.read(&mut self.buffer);
            match read.map_err(|why| Error::file("read", &stored.path, why))? {
                0 => {
                    let path = stored.path.display();
                    return Err(Error::Failed(format!("{path} became shorter while it was read")));
                }
                count => self.out.write_all(&self.buffer[..count]).map_err(write_error)?,
            }
        }
        Ok(())
    }

    fn pad(&mut self, size: u64) -> Result<(), Error> {
        let padding = usize::try_from(size.wrapping_neg() % BLOCK as u64).unwrap_or_default();
        self.write(&[0; BLOCK][..padding])
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.out.write_all(bytes).map_err(write_error)
    }
}

fn write_error(why: std::io::Error) -> Error {
    Error::file("write", Path::new("an archive"), why)
}
