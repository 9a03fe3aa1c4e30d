//! Small files that must be read back exactly as written: keys, settings, counters.
//!
//! A file is replaced atomically and has a CRC32C. In a text file, the checksum is a final line of white space.
//! JSON and PEM ignore that line, so programs that do not verify the checksum can still read the file. A binary
//! file has no room for a checksum, so its checksum is stored in a second file. A file without a checksum is
//! accepted. One flipped bit is corrected; more damage is an error, unless the file has a second copy.
//!
//! [`DiskReserve`] keeps space on the disk free for these files. [`encoding`] decodes the text files that users
//! write, and [`system_text`] reads those of the host. [`blocking`] runs file access from async code.
//! [`vault`] encrypts the files that hold secrets. [`tree`] and [`archive`] handle the files of users.

pub mod archive;
pub mod blocking;
mod copies;
mod disk_reserve;
pub mod encoding;
mod lock;
pub mod memory;
pub mod shared;
pub mod shown;
mod spare;
pub mod system_text;
pub mod tree;
pub mod usage;
pub mod vault;

use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind::{QuotaExceeded, StorageFull};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

pub use copies::renew_copies;
pub use disk_reserve::{Budget, DiskReserve, FILES_SHARE, RESERVE_BYTES};
pub use lock::FileLock;
pub use spare::keep_spare;

/// The size limit for a file. The limit is larger than any file that this crate writes.
const BYTES_MAX: u64 = 4 << 20;
/// Maximum number of attempts to read a file that is replaced at the same time.
const READS_MAX: u32 = 100;
/// Number of bits in the checksum. The checksum line has one white-space character per bit.
const BITS: usize = 32;
/// Length of the checksum line with its two line feeds.
const LINE: usize = BITS + 2;

/// Bytes of a file; wiped from memory when dropped.
pub type Bytes = Zeroizing<Vec<u8>>;

/// The content of a file differs from what was written.
#[derive(Debug, Clone, thiserror::Error)]
#[error(
    "its content does not match its checksum: restore it from a copy, or save the node's volumes and have \
     it join the cluster again{hint}"
)]
pub struct Damaged {
    /// Advice on how to keep a change that was made to the file by hand. Empty for a binary file.
    hint: String,
}

/// Reads a text file that was written by [`write()`]. A file without a checksum is accepted, too. Blocks on the
/// disk.
///
/// # Errors
/// Errors of the disk. If the content is damaged, the kind is [`io::ErrorKind::InvalidData`] with [`Damaged`]
/// inside.
pub fn read(path: &Path) -> io::Result<Bytes> {
    Ok(checked(path, load(path)?)?.0)
}

/// Writes `text`, JSON or PEM, to `path`, readable for the owner only. After a power cut the file has either the
/// old or the new content. Blocks on the disk.
///
/// # Errors
/// Errors of the disk. The file then has either the old or the new content.
pub fn write(path: &Path, text: &[u8]) -> io::Result<()> {
    replace(path, &with_checksum(text))
}

/// Returns `text` (JSON or PEM) with its checksum appended. For callers that write the file themselves and read it
/// with [`read()`].
pub fn with_checksum(text: &[u8]) -> Bytes {
    let mut all = Zeroizing::new(Vec::with_capacity(text.len() + LINE));
    all.extend_from_slice(text);
    all.extend(line(crc32c::crc32c(text)));
    all
}

/// Reads bytes that were written by [`write_bytes`], or bytes without a checksum. Blocks on the disk.
///
/// # Errors
/// The same as for [`read()`].
pub fn read_bytes(path: &Path) -> io::Result<Bytes> {
    let bytes = load(path)?;
    let known = match sums(&beside(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(bytes),
        known => known?,
    };
    let corrected = known.into_iter().find_map(|sum| correct(&bytes, sum));
    corrected
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, Damaged { hint: String::new() }))
        .map(|(bytes, flipped)| log_correction(path, bytes, flipped))
}

/// The checksums in the checksum file `path`.
fn sums(path: &Path) -> io::Result<Vec<u32>> {
    let bytes = read(path)?;
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.lines().filter_map(|sum| u32::from_str_radix(sum, 16).ok()).collect())
}

/// Writes `bytes` to `path`, and their checksum to a second file beside it. In all other respects the same as
/// [`write()`].
///
/// # Errors
/// The same as for [`write()`].
pub fn write_bytes(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let sum = |bytes: &[u8]| format!("{:08x}\n", crc32c::crc32c(bytes));
    // The checksum file is written first, and lists the checksums of both the new and the old bytes. The checksum
    // file therefore stays valid if the power fails before the bytes are replaced.
    let old = load(path).map_or_else(|_none| String::new(), |old| sum(&old));
    write(&beside(path), (sum(bytes) + &old).as_bytes())?;
    replace(path, bytes)
}

/// Rewrites a text file if a bit had to be corrected, or if an older program wrote it without a checksum. A
/// missing file is not an error.
///
/// # Errors
/// The same as for [`read()`] and [`write()`].
pub fn renew(path: &Path) -> io::Result<()> {
    let stored = match load(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        stored => stored?,
    };
    let length = stored.len();
    let (text, flipped) = checked(path, stored)?;
    if !flipped && text.len() < length { Ok(()) } else { write(path, &text) }
}

/// Rewrites a binary file if a bit had to be corrected, or if an older program wrote it without a checksum. A
/// missing file is not an error.
///
/// # Errors
/// The same as for [`read_bytes`] and [`write_bytes`].
pub fn renew_bytes(path: &Path) -> io::Result<()> {
    let stored = match load(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        stored => stored?,
    };
    let bytes = read_bytes(path)?;
    if bytes == stored && beside(path).exists() { Ok(()) } else { write_bytes(path, &bytes) }
}

/// Removes a file and its checksum. A missing file is not an error.
///
/// # Errors
/// Errors of the disk.
pub fn remove(path: &Path) -> io::Result<()> {
    remove_if_exists(path)?;
    remove_if_exists(&beside(path))
}

/// Removes one file of any kind and its copy, but not its checksum file. A missing file is not an error.
///
/// # Errors
/// Errors of the disk.
pub fn remove_if_exists(path: &Path) -> io::Result<()> {
    if copies::is_kept(path) {
        remove_if_exists(&draft(path))?;
    }
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// The path of the checksum file for `path`.
fn beside(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".crc");
    PathBuf::from(name)
}

/// The content of `path`, or of its copy if it is damaged.
fn load(path: &Path) -> io::Result<Bytes> {
    let stored = load_one(path);
    copies::substitute(path, &stored).map_or(stored, Ok)
}

fn load_one(path: &Path) -> io::Result<Bytes> {
    for _attempt in 0..READS_MAX {
        if let Some(bytes) = load_current(File::open(path)?, path)? {
            return Ok(bytes);
        }
    }
    Err(io::Error::other("it changes all the time"))
}

/// The content of `file`; `None` if `path` was replaced since the file was opened. On a full disk, a replaced file
/// becomes the spare and is overwritten. It returns to `path` with the next replacement, but with another time.
fn load_current(file: File, path: &Path) -> io::Result<Option<Bytes>> {
    let version = |it: &fs::Metadata| (it.ino(), it.ctime(), it.ctime_nsec());
    let (before, mut bytes) = (file.metadata()?, Zeroizing::new(Vec::new()));
    file.take(BYTES_MAX).read_to_end(&mut bytes)?;
    // A pipe cannot be read again.
    let is_current = !before.is_file() || version(&before) == version(&fs::metadata(path)?);
    Ok(is_current.then_some(bytes))
}

/// The path at which the replacement of `path` is written.
pub fn draft(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    PathBuf::from(name)
}

/// The same as [`write()`], but without a checksum.
///
/// # Errors
/// The same as for [`write()`].
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let (_alone, fresh) = (copies::lock(path), draft(path));
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    match create(&fresh).and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all())) {
        Err(full) if [StorageFull, QuotaExceeded].contains(&full.kind()) => {
            fs::remove_file(&fresh).ok();
            return spare::replace(dir, path, bytes).or(Err(full));
        }
        written => written?,
    }
    fs::rename(&fresh, path)?;
    File::open(dir)?.sync_all()?;
    copies::keep(path, bytes);
    Ok(())
}

fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// The error for a damaged text file.
fn damaged(path: &Path) -> io::Error {
    let hint = format!(
        "; if it was changed by hand, `sed -i 's/[[:blank:]]*$//' {}` keeps the change",
        path.display()
    );
    io::Error::new(io::ErrorKind::InvalidData, Damaged { hint })
}

/// Returns the content, and logs the correction if a bit was corrected.
fn log_correction(path: &Path, bytes: Bytes, flipped: Option<usize>) -> Bytes {
    if let Some(byte) = flipped {
        tracing::warn!(path = %path.display(), byte, "a flipped bit was corrected");
    }
    bytes
}

/// The text of a stored file, and whether anything in the file was corrected.
fn checked(path: &Path, mut stored: Bytes) -> io::Result<(Bytes, bool)> {
    let Some(Line { sum, readable, flawed }) = stored.last_chunk().and_then(read_line) else {
        return Ok((stored, false));
    };
    let length = stored.len() - LINE;
    stored.truncate(length);
    if flawed {
        // The flipped bit is in the checksum line itself, so the text must match the remaining bits of the
        // checksum.
        let whole = (crc32c::crc32c(&stored) ^ sum) & readable == 0;
        return if whole { Ok((stored, true)) } else { Err(damaged(path)) };
    }
    let (text, flipped) = correct(&stored, sum).ok_or_else(|| damaged(path))?;
    Ok((log_correction(path, text, flipped), flipped.is_some()))
}

/// The checksum as a separate line with one character per bit: a tab for 1, a space for 0.
fn line(sum: u32) -> [u8; LINE] {
    let mut line = [b'\n'; LINE];
    for (bit, blank) in line[1..=BITS].iter_mut().enumerate() {
        *blank = if sum >> bit & 1 == 1 { b'\t' } else { b' ' };
    }
    line
}

/// The result of reading a checksum line.
struct Line {
    sum: u32,
    /// The bits of the checksum that could be read.
    readable: u32,
    /// Whether the line has an invalid byte.
    flawed: bool,
}

/// Reads a line that was made by [`line()`]. One of its bytes may be damaged.
fn read_line(line: &[u8; LINE]) -> Option<Line> {
    let (mut sum, mut readable, mut wrong) = (0, u32::MAX, 0);
    let [first, blanks @ .., last] = line;
    wrong += u32::from(*first != b'\n') + u32::from(*last != b'\n');
    for (bit, blank) in blanks.iter().enumerate() {
        match blank {
            b'\t' => sum |= 1 << bit,
            b' ' => {}
            _ => (readable, wrong) = (readable & !(1 << bit), wrong + 1),
        }
    }
    (wrong <= 1).then_some(Line { sum, readable, flawed: wrong == 1 })
}

/// Flips at most one bit of `bytes` to make the bytes match the checksum `sum`. Returns the bytes and the position
/// of the corrected byte, if any.
fn correct(bytes: &[u8], sum: u32) -> Option<(Bytes, Option<usize>)> {
    let wrong = crc32c::crc32c(bytes) ^ sum;
    let mut bytes = Zeroizing::new(bytes.to_vec());
    if wrong == 0 {
        return Some((bytes, None));
    }
    // Flipping a bit changes the checksum by a value that depends only on that bit and on the number of bytes
    // after the bit. That value is the CRC of a message that consists of the bit followed by zeros, computed with
    // an initial register of zero.
    let shift = |register: u32, byte: u8| !crc32c::crc32c_append(!register, &[byte]);
    for bit in 0..8 {
        let mut change = shift(0, 1 << bit);
        for at in (0..bytes.len()).rev() {
            if change == wrong {
                bytes[at] ^= 1 << bit;
                return Some((bytes, Some(at)));
            }
            change = shift(change, 0);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::os::unix::fs::PermissionsExt;

    const TEXT: &[u8] = br#"{"Listen": "10.0.0.1:2377", "Starts": 12}"#;
    const SECRET: &[u8] = &[7; 32];

    /// A directory with a text file and a binary file.
    fn written() -> (tempfile::TempDir, PathBuf, PathBuf) {
        let dir = tempfile::tempdir().expect("a directory");
        let (text, bytes) = (dir.path().join("text"), dir.path().join("bytes"));
        write(&text, TEXT).expect("written");
        write_bytes(&bytes, SECRET).expect("written");
        (dir, text, bytes)
    }

    #[test]
    fn a_file_is_replaced_whole_and_only_its_owner_may_read_it() {
        let (dir, text, bytes) = written();
        write(&text, b"1").expect("written");
        assert_eq!(**read(&text).expect("intact"), *b"1");
        assert_eq!(**read_bytes(&bytes).expect("intact"), *SECRET);
        let all: Vec<_> =
            dir.path().read_dir().expect("listed").map(|it| it.expect("listed")).collect();
        assert_eq!(all.len(), 3, "no temporary file is left");
        for file in all {
            let mode = file.metadata().expect("it is there").permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
    }

    #[test]
    fn files_can_be_shared_with_programs_without_checksums() {
        let (_dir, text, bytes) = written();
        let stored = fs::read(&text).expect("readable");
        assert!(stored.starts_with(TEXT) && stored[TEXT.len()..].trim_ascii().is_empty());
        assert_eq!(fs::read(&bytes).expect("readable"), SECRET);
        // Files that other programs wrote have no checksum. They are accepted.
        fs::write(&text, "5").expect("written");
        assert_eq!(**read(&text).expect("accepted without a checksum"), *b"5");
        renew(&text).expect("written");
        assert_eq!(fs::metadata(&text).expect("it is there").len(), 1 + LINE as u64);
        renew(&text).expect("nothing to do");
        assert_eq!(**read(&text).expect("intact"), *b"5");
    }

    #[test]
    fn every_single_flipped_bit_is_corrected() {
        let (_dir, text, bytes) = written();
        type Reader = fn(&Path) -> io::Result<Bytes>;
        let sum = beside(&bytes);
        let files: [(&Path, &Path, Reader, &[u8]); 3] = [
            (&text, &text, read, TEXT),
            (&bytes, &bytes, read_bytes, SECRET),
            (&sum, &bytes, read_bytes, SECRET),
        ];
        for (flipped, path, read, content) in files {
            let whole = fs::read(flipped).expect("readable");
            for bit in 0..whole.len() * 8 {
                let mut stored = whole.clone();
                stored[bit / 8] ^= 1 << (bit % 8);
                fs::write(flipped, stored).expect("written");
                let found = read(path).ok();
                assert_eq!(
                    found.as_deref().map(Vec::as_slice),
                    Some(content),
                    "{flipped:?} bit {bit}"
                );
            }
            fs::write(flipped, whole).expect("written");
        }
    }

    #[test]
    fn more_damage_is_refused_and_the_message_says_what_to_do() {
        let (_dir, text, bytes) = written();
        let stored = fs::read_to_string(&text).expect("readable");
        fs::write(&text, stored.replace("10.0.0.1", "10.9.0.7")).expect("written");
        let refused = read(&text).expect_err("it was changed").to_string();
        assert!(refused.contains("checksum") && refused.contains("sed -i"), "{refused}");
        fs::write(&bytes, [9; 32]).expect("written");
        let refused = read_bytes(&bytes).expect_err("changed");
        assert_eq!(refused.kind(), io::ErrorKind::InvalidData);
        assert!(!refused.to_string().contains("sed -i"), "{refused}");
    }

    #[test]
    fn bytes_are_intact_after_an_interrupted_replacement() {
        let (_dir, _text, bytes) = written();
        let old = fs::read(&bytes).expect("readable");
        write_bytes(&bytes, &[9; 32]).expect("written");
        assert_eq!(**read_bytes(&bytes).expect("the new ones"), [9; 32]);
        fs::write(&bytes, &old).expect("written");
        assert_eq!(**read_bytes(&bytes).expect("the old ones"), *old);
        remove(&bytes).expect("both files are removed");
        fs::write(&bytes, &old).expect("written without a checksum");
        renew_bytes(&bytes).expect("written");
        assert!(beside(&bytes).exists());
    }

    #[test]
    fn a_reader_does_not_accept_a_file_that_has_become_the_spare() {
        let (dir, text, _bytes) = written();
        keep_spare(dir.path()).expect("written");
        let opened = File::open(&text).expect("readable");
        spare::replace(dir.path(), &text, b"1").expect("replaced");
        assert!(load_current(opened, &text).expect("readable").is_none());
        assert_eq!(**read(&text).expect("intact"), *b"1");
    }
}
