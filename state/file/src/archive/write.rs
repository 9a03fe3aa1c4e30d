//! Writes members as ustar, with PAX headers for what does not fit. The digests of layers depend on each byte.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use rustix::fs::{FileType, major, minor};
use tar::{EntryType, Header};

use super::pax;
use super::read::Member;
use crate::tree::Entry;

const BLOCK: usize = 512;
/// Bytes that are read at once.
const BUFFER: usize = 128 << 10;

/// Why a file did not get into an archive, which is then incomplete.
#[derive(Debug)]
pub enum WriteError {
    /// The file cannot be read. The kind is `UnexpectedEof` if it has become shorter.
    Input(io::Error),
    /// The archive cannot be written.
    Output(io::Error),
}

impl Member {
    /// Describes an entry, without extended attributes and holes; `None` for a socket.
    pub fn of(entry: &Entry) -> io::Result<Option<Self>> {
        let (about, kind) = (
            &entry.about,
            match entry.kind() {
                FileType::RegularFile => EntryType::Regular,
                FileType::Directory => EntryType::Directory,
                FileType::Symlink => EntryType::Symlink,
                FileType::Fifo => EntryType::Fifo,
                FileType::CharacterDevice => EntryType::Char,
                FileType::BlockDevice => EntryType::Block,
                FileType::Socket => return Ok(None),
                FileType::Unknown => {
                    return Err(io::Error::other("it is neither file nor directory"));
                }
            },
        );
        Ok(Some(Self {
            link: entry.target()?,
            size: if about.is_file() { about.len() } else { 0 },
            device: (major(about.rdev()), minor(about.rdev())),
            ..Self::new(
                entry.path.as_os_str().as_bytes(),
                kind,
                about.mode() & 0o7777,
                (about.uid(), about.gid()),
                about.mtime(),
            )
        }))
    }

    /// A member without content.
    pub fn new(
        path: &[u8],
        kind: EntryType,
        mode: u32,
        (uid, gid): (u32, u32),
        mtime: i64,
    ) -> Self {
        let (path, uid, gid) = (path.to_vec(), uid.into(), gid.into());
        let (link, size, device, xattrs, is_sparse, extents) = Default::default();
        Self {
            path,
            link,
            kind,
            size,
            mode: Some(mode),
            uid,
            gid,
            mtime,
            device,
            xattrs,
            is_sparse,
            extents,
        }
    }
}

/// An archive that is being written. Without [`Self::finish`], it does not look complete.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
    buffer: Vec<u8>,
    has_gnu_names: bool,
}

impl<W: Write> Writer<W> {
    /// Begins an archive.
    pub fn new(out: W) -> Self {
        Self { out, buffer: vec![0; BUFFER], has_gnu_names: false }
    }

    /// Writes long names as GNU tar does. The `cp` of older versions misreads a line feed in a PAX header.
    pub fn with_gnu_names(out: W) -> Self {
        Self { has_gnu_names: true, ..Self::new(out) }
    }

    /// Adds a member whose content, if any, is in memory.
    pub fn add(&mut self, member: &Member, content: &[u8]) -> io::Result<()> {
        self.head(member, content.len() as u64)?;
        self.padded(content)
    }

    /// Adds a file: exactly the member's size or extents, even if the file grows meanwhile.
    pub fn add_file(&mut self, member: &Member, file: &File) -> Result<(), WriteError> {
        let (whole, mut list) = ([(0, member.size)], String::new());
        let parts = member.extents.as_ref().map_or(&whole[..], |it| &it.parts);
        if member.extents.is_some() {
            // In version 1.0 of GNU tar's sparse format, the content begins with the list of parts.
            list = format!("{}\n", parts.len());
            list.extend(parts.iter().map(|(offset, length)| format!("{offset}\n{length}\n")));
        }
        let size =
            list.len().next_multiple_of(BLOCK) as u64 + parts.iter().map(|it| it.1).sum::<u64>();
        self.head(member, size)
            .and_then(|()| self.padded(list.as_bytes()))
            .map_err(WriteError::Output)?;
        for &(offset, length) in parts {
            for done in (0..length).step_by(BUFFER) {
                let part = &mut self.buffer
                    [..usize::try_from(length - done).map_or(BUFFER, |it| it.min(BUFFER))];
                file.read_exact_at(part, offset + done).map_err(unreadable)?;
                self.out.write_all(part).map_err(WriteError::Output)?;
            }
        }
        self.pad(size).map_err(WriteError::Output)
    }

    /// Writes the end of the archive.
    pub fn finish(mut self) -> io::Result<()> {
        self.out.write_all(&[0; 2 * BLOCK])?;
        self.out.flush()
    }

    fn head(&mut self, member: &Member, size: u64) -> io::Result<()> {
        let mut own = header(member.kind, member.mode.unwrap_or(0), size);
        own.set_uid(member.uid);
        own.set_gid(member.gid);
        own.set_mtime(u64::try_from(member.mtime).unwrap_or_default());
        if matches!(member.kind, EntryType::Char | EntryType::Block | EntryType::Fifo) {
            own.set_device_major(member.device.0)?;
            own.set_device_minor(member.device.1)?;
        }
        let (mut records, fields, mut path) = (Vec::new(), own.as_old_mut(), member.path.clone());
        let mut record = |key: &[u8], value: &[u8]| records.extend(pax::record(key, value));
        if let Some(extents) = &member.extents {
            record(b"GNU.sparse.major", b"1");
            record(b"GNU.sparse.minor", b"0");
            record(b"GNU.sparse.name", &path);
            record(b"GNU.sparse.realsize", extents.size.to_string().as_bytes());
            path = format!("GNUSparseFile.0/{}", crc32c::crc32c(&path)).into_bytes();
        }
        for (key, text, field) in
            [("path", &path, &mut fields.name), ("linkpath", &member.link, &mut fields.linkname)]
        {
            field.iter_mut().zip(text).for_each(|(place, byte)| *place = *byte);
            if text.len() > field.len() && self.has_gnu_names {
                let kind =
                    if key == "path" { EntryType::GNULongName } else { EntryType::GNULongLink };
                self.extension(kind, b"LongLink", &[text, &[0][..]].concat())?;
            } else if text.len() > field.len() {
                record(key.as_bytes(), text);
            }
        }
        member.xattrs.iter().for_each(|(name, value)| record(&pax::xattr_key(name), value));
        if member.mtime < 0 {
            record(b"mtime", member.mtime.to_string().as_bytes());
        }
        if !records.is_empty() {
            self.extension(EntryType::XHeader, b"PaxHeader", &records)?;
        }
        own.set_cksum();
        self.out.write_all(own.as_bytes())
    }

    fn extension(&mut self, kind: EntryType, name: &[u8], content: &[u8]) -> io::Result<()> {
        let mut header = header(kind, 0o644, content.len() as u64);
        header.as_old_mut().name[..name.len()].copy_from_slice(name);
        header.set_cksum();
        self.padded(&[header.as_bytes(), content].concat())
    }

    fn padded(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.out.write_all(bytes)?;
        self.pad(bytes.len() as u64)
    }

    fn pad(&mut self, size: u64) -> io::Result<()> {
        let padding = usize::try_from(size.wrapping_neg() % BLOCK as u64).unwrap_or_default();
        self.out.write_all(&[0; BLOCK][..padding])
    }
}

fn header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_ustar();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header
}

fn unreadable(error: io::Error) -> WriteError {
    let is_short = error.kind() == io::ErrorKind::UnexpectedEof;
    WriteError::Input(if is_short {
        io::Error::new(error.kind(), "it became shorter while it was read")
    } else {
        error
    })
}
