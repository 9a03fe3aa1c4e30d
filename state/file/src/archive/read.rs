//! Reads the members of a tar stream in any format: ustar, GNU and PAX.
//!
//! The `tar` crate parses the fields of a header. This module reads the extensions between headers itself, for two
//! reasons. First, the crate splits PAX records at line feeds, although a file capability may contain a line feed.
//! Second, the crate accepts names of any length.

use std::io::{self, Read};

use tar::{EntryType, Header};

use super::extents::{self, Extents};

pub(super) const BLOCK: u64 = 512;
/// Maximum size of the long names and attributes of one member.
const EXTENSIONS_MAX: u64 = 1 << 20;
/// The prefix of extended attributes in PAX.
const XATTR: &[u8] = b"SCHILY.xattr.";

/// The data about a member from its header and extensions.
#[derive(Debug, Clone)]
pub struct Member {
    /// Its name, as the archive has it.
    pub path: Vec<u8>,
    /// The target of a link.
    pub link: Vec<u8>,
    /// Its type: file, directory, link and so on.
    pub kind: EntryType,
    /// Length of its content in the archive.
    pub size: u64,
    /// Permission bits; `None` if the field is blank.
    pub mode: Option<u32>,
    /// Owner.
    pub uid: u64,
    /// Group.
    pub gid: u64,
    /// The modification time, in seconds since 1970.
    pub mtime: i64,
    /// Major and minor number of a device.
    pub device: (u32, u32),
    /// Extended attributes: names and values.
    pub xattrs: Vec<(Vec<u8>, Vec<u8>)>,
    /// Whether this is a sparse file, whose holes are omitted from the content.
    pub is_sparse: bool,
    /// The parts of a sparse file that contain data. `None` for other files, or if the list of parts has an
    /// unsupported format.
    pub extents: Option<Extents>,
}

/// The extensions before a header.
#[derive(Debug, Default)]
struct Extensions {
    path: Option<Vec<u8>>,
    link: Option<Vec<u8>>,
    size: Option<u64>,
    uid: Option<u64>,
    gid: Option<u64>,
    mtime: Option<i64>,
    xattrs: Vec<(Vec<u8>, Vec<u8>)>,
    is_sparse: bool,
    /// The real name of a sparse file; its header contains a placeholder.
    sparse_name: Option<Vec<u8>>,
    /// The real size of a sparse file. Set only if the content in the archive begins with the list of parts.
    sparse_size: Option<u64>,
}

/// Iterates over the members of an archive, and also acts as a reader for the current member's content.
#[derive(Debug)]
pub struct Members<R> {
    input: R,
    /// Number of content bytes that were not read yet.
    left: u64,
    /// Number of padding bytes after the content.
    padding: u64,
    /// Whether the input may end within the padding.
    is_verified: bool,
    has_end: bool,
}

pub(super) fn wrong(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

impl<R: Read> Read for Members<R> {
    fn read(&mut self, part: &mut [u8]) -> io::Result<usize> {
        let most = part.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        if most == 0 {
            return Ok(0);
        }
        match self.input.read(&mut part[..most])? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            count => {
                self.left -= count as u64;
                Ok(count)
            }
        }
    }
}

impl<R: Read> Members<R> {
    /// The members of a stream that is not compressed.
    pub fn new(input: R) -> Self {
        Self { input, left: 0, padding: 0, is_verified: false, has_end: false }
    }

    /// The members of a layer, whose digest shows that it is complete. Some builders omit the last padding.
    pub fn of_layer(input: R) -> Self {
        Self { is_verified: true, ..Self::new(input) }
    }

    /// Whether the mark at the end of the archive was read.
    pub fn has_end(&self) -> bool {
        self.has_end
    }

    /// The input after the last member.
    pub fn into_inner(self) -> R {
        self.input
    }

    /// The next member; `None` at the end of the archive. The archive's closing zero blocks may be missing.
    ///
    /// # Errors
    /// When the archive is damaged, or cannot be read.
    pub fn advance(&mut self) -> io::Result<Option<Member>> {
        let mut extensions = Extensions::default();
        let mut room = EXTENSIONS_MAX;
        loop {
            io::copy(self, &mut io::sink())?;
            let padding = std::mem::take(&mut self.padding);
            if io::copy(&mut self.input.by_ref().take(padding), &mut io::sink())? < padding {
                let cut = io::Error::from(io::ErrorKind::UnexpectedEof);
                return if self.is_verified { Ok(None) } else { Err(cut) };
            }
            let Some(header) = self.header()? else { return Ok(None) };
            let size = field(&header.as_old().size, "size")?;
            self.enter(size);
            match header.entry_type() {
                EntryType::GNULongName => extensions.path = Some(self.name(&mut room)?),
                EntryType::GNULongLink => extensions.link = Some(self.name(&mut room)?),
                EntryType::XHeader => extensions.read(&self.bytes(&mut room)?)?,
                EntryType::XGlobalHeader => {}
                kind => return self.member(&header, kind, extensions).map(Some),
            }
        }
    }

    fn enter(&mut self, size: u64) {
        self.left = size;
        self.padding = size.wrapping_neg() % BLOCK;
    }

    fn header(&mut self) -> io::Result<Option<Header>> {
        let mut header = Header::new_old();
        let block = header.as_mut_bytes();
        let mut filled = 0;
        while filled < block.len() {
            match self.input.read(&mut block[filled..])? {
                0 if filled == 0 => return Ok(None),
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => filled += count,
            }
        }
        if block.iter().all(|byte| *byte == 0) {
            self.has_end = true;
            return Ok(None);
        }
        // The checksum is computed as if the checksum field contained spaces.
        let sum = |bytes: &[u8]| bytes.iter().map(|byte| u32::from(*byte)).sum::<u32>();
        let sum = sum(&block[..148]) + 8 * u32::from(b' ') + sum(&block[156..]);
        if header.cksum().ok() != Some(sum) {
            return Err(wrong(
                "it is not a tar archive, or is damaged: the checksum of a header is wrong",
            ));
        }
        Ok(Some(header))
    }

    fn bytes(&mut self, room: &mut u64) -> io::Result<Vec<u8>> {
        *room = room
            .checked_sub(self.left)
            .ok_or_else(|| wrong("the names and attributes of one file take more than 1 MiB"))?;
        let mut bytes = Vec::new();
        self.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn name(&mut self, room: &mut u64) -> io::Result<Vec<u8>> {
        let mut name = self.bytes(room)?;
        let end = name.iter().position(|byte| *byte == 0).unwrap_or(name.len());
        name.truncate(end);
        Ok(name)
    }

    fn member(&mut self, header: &Header, kind: EntryType, more: Extensions) -> io::Result<Member> {
        let old = header.as_old();
        let or_field = |told: Option<u64>, bytes, name| told.map_or_else(|| field(bytes, name), Ok);
        let size = or_field(more.size, &old.size, "size")?;
        // The header of a link may state the size of the link's target, but only regular files have content.
        let has_content =
            matches!(kind, EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse);
        let extents = match kind {
            EntryType::GNUSparse => extents::of_header(header, &mut self.input)?,
            _ => None,
        };
        self.enter(if has_content { size } else { 0 });
        let extents = match more.sparse_size {
            Some(size) if has_content => Some(extents::of_content(size, self)?),
            _ => extents,
        };
        let link = || header.link_name_bytes().map(|link| link.into_owned()).unwrap_or_default();
        let device = |number: io::Result<Option<u32>>| number.ok().flatten().unwrap_or_default();
        let path =
            more.sparse_name.or(more.path).unwrap_or_else(|| header.path_bytes().into_owned());
        // Before 1988, a directory was stored as a file whose name ends with a slash.
        let is_old = old.linkflag == [0];
        let kind = if is_old && path.ends_with(b"/") { EntryType::Directory } else { kind };
        Ok(Member {
            path,
            link: more.link.unwrap_or_else(link),
            kind,
            size: self.left,
            mode: u32::try_from(field(&old.mode, "mode")? & 0o7777)
                .ok()
                .filter(|_| old.mode.iter().any(|it| *it > b' ')),
            uid: or_field(more.uid, &old.uid, "owner")?,
            gid: or_field(more.gid, &old.gid, "group")?,
            mtime: more.mtime.or_else(|| numeric(&old.mtime)).unwrap_or_default(),
            device: (device(header.device_major()), device(header.device_minor())),
            xattrs: more.xattrs,
            is_sparse: more.is_sparse || kind == EntryType::GNUSparse,
            extents,
        })
    }
}

impl Extensions {
    /// Parses records of the form `LENGTH KEY=VALUE\n`, in which the value may have any bytes.
    fn read(&mut self, mut records: &[u8]) -> io::Result<()> {
        let damaged = || wrong("a PAX header in it is damaged");
        while !records.is_empty() {
            let blank = records.iter().position(|byte| *byte == b' ').ok_or_else(damaged)?;
            let length: usize = number(&records[..blank]).ok_or_else(damaged)?;
            let (record, rest) = records.split_at_checked(length).ok_or_else(damaged)?;
            let text = record.get(blank + 1..).and_then(|text| text.strip_suffix(b"\n"));
            let text = text.ok_or_else(damaged)?;
            let equals = text.iter().position(|byte| *byte == b'=').ok_or_else(damaged)?;
            self.record(&text[..equals], &text[equals + 1..]).ok_or_else(damaged)?;
            records = rest;
        }
        Ok(())
    }

    fn record(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        match key {
            b"path" => self.path = Some(value.to_vec()),
            b"linkpath" => self.link = Some(value.to_vec()),
            b"size" => self.size = Some(number(value)?),
            b"uid" => self.uid = Some(number(value)?),
            b"gid" => self.gid = Some(number(value)?),
            b"mtime" => {
                let whole = value.split(|byte| *byte == b'.').next()?;
                self.mtime = Some(number(whole)?);
            }
            b"GNU.sparse.name" => (self.sparse_name, self.is_sparse) = (Some(value.to_vec()), true),
            // This key means that the content begins with the list of parts.
            b"GNU.sparse.realsize" => {
                (self.sparse_size, self.is_sparse) = (Some(number(value)?), true);
            }
            _ if key.starts_with(b"GNU.sparse.") => self.is_sparse = true,
            _ => {
                if let Some(name) = key.strip_prefix(XATTR) {
                    self.xattrs.push((xattr_name(name), value.to_vec()));
                }
            }
        }
        Some(())
    }
}

/// The name of an extended attribute in a PAX key. GNU tar writes `=` as `%3D`, and `%` as `%25`.
fn xattr_name(mut key: &[u8]) -> Vec<u8> {
    let mut name = Vec::with_capacity(key.len());
    loop {
        let (byte, rest) = match key {
            [b'%', b'3', b'D', rest @ ..] => (b'=', rest),
            [b'%', b'2', b'5', rest @ ..] => (b'%', rest),
            [byte, rest @ ..] => (*byte, rest),
            [] => return name,
        };
        name.push(byte);
        key = rest;
    }
}

/// Parses the header field `name`, which must not be negative.
fn field(bytes: &[u8], name: &str) -> io::Result<u64> {
    let number = numeric(bytes).and_then(|number| u64::try_from(number).ok());
    number.ok_or_else(|| wrong(&format!("the {name} of a file in it is not a number")))
}

/// Parses a numeric field: octal digits, or a binary number if the highest bit of the first byte is set. An empty
/// field is 0, as in Docker.
fn numeric(bytes: &[u8]) -> Option<i64> {
    let (first, rest) = bytes.split_first()?;
    if first & 0x80 != 0 {
        let start =
            if first & 0x40 != 0 { i64::from(*first) - 0x100 } else { i64::from(first & 0x3f) };
        let add = |sum: i64, byte: &u8| Some(sum.checked_mul(256)? | i64::from(*byte));
        return rest.iter().try_fold(start, add);
    }
    let is_blank = |byte: &u8| matches!(byte, 0 | b' ');
    let end = bytes.iter().skip_while(|byte| is_blank(byte)).take_while(|byte| !is_blank(byte));
    let digits: Vec<_> = end.copied().collect();
    if digits.is_empty() {
        Some(0)
    } else {
        i64::from_str_radix(std::str::from_utf8(&digits).ok()?, 8).ok()
    }
}

pub(super) fn number<T: std::str::FromStr>(digits: &[u8]) -> Option<T> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_in_all_their_forms() {
        for (bytes, number) in [
            (&b"0000644\0"[..], Some(0o644)),
            (b"   644 \0", Some(0o644)),
            (b"\0\0\0\0\0\0\0\0", Some(0)),
            (b"\x80\0\0\0\0\x01\0\x02", Some(0x0001_0002)),
            (b"\xff\xff\xff\xff\xff\xff\xff\xfe", Some(-2)),
            (b"\x80\x01\0\0\0\0\0\0\0\0\0\0", None),
            (b"0000649\0", None),
            (b"abc", None),
        ] {
            assert_eq!(numeric(bytes), number, "{bytes:?}");
        }
    }
}
