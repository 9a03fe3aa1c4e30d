//! Reads a batch from log files, and joins the lines that their writer has split. Blocking.
//!
//! A batch never ends within a line, so a position is all that a later batch needs.

use std::io::{self, BufRead, ErrorKind, Read as _};
use std::sync::Arc;

use swarm_model::units::Timestamp;
use swarm_runtime::logs::{FileForm, LogFile, LogLine, MAX_LINE, decode};

use crate::record::{Origin, Record};
use crate::source::Position;

/// A batch is full at this weight. Proxies commonly accept 1 MiB.
pub(crate) const BATCH_BYTES: usize = 512 << 10;
/// A longer line is sent in parts.
const JOINED_MAX: usize = 1 << 20;
/// The end of a line is awaited for this time.
const UNFINISHED_MS: u64 = 5000;
/// The number of compressed files that stay open, because a seek would decompress them again.
const OPEN_MAX: usize = 8;

type Text = Box<dyn BufRead + Send>;

/// The unread part of one log.
pub(crate) struct Stretch {
    pub(crate) name: String,
    pub(crate) origin: Arc<Origin>,
    pub(crate) files: Vec<LogFile>,
    /// Whether the newest file is complete, too.
    pub(crate) is_removed: bool,
    /// The start, and after reading the end.
    pub(crate) position: Position,
    /// After reading: the time of the last line, if the batch was full before the log's end.
    pub(crate) stopped_at: Option<Timestamp>,
    /// After reading: the number of files whose rest is unreadable.
    pub(crate) damaged: u64,
    /// After reading: why the rest has to wait.
    pub(crate) error: Option<String>,
}

#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) records: Vec<Record>,
    pub(crate) stretches: Vec<Stretch>,
    weight: usize,
}

/// A line whose end has not been read.
struct Unfinished {
    first: LogLine,
    number: u64,
    text: Vec<u8>,
}

impl Batch {
    fn push(&mut self, origin: &Arc<Origin>, Unfinished { first, number, text }: Unfinished) {
        let text = String::from_utf8(text)
            .unwrap_or_else(|it| String::from_utf8_lossy(it.as_bytes()).into_owned());
        let record =
            Record { origin: origin.clone(), at: first.at, number, stream: first.stream, text };
        self.weight += record.weight();
        self.records.push(record);
    }
}

/// The reader of one sink.
#[derive(Default)]
pub(crate) struct Reader {
    open: Vec<(String, Position, Text)>,
}

impl Reader {
    /// Reads the stretches in their order, until the batch is full.
    pub(crate) fn read(&mut self, stretches: Vec<Stretch>, now: Timestamp) -> Batch {
        let mut batch = Batch::default();
        for mut stretch in stretches {
            self.read_one(&mut stretch, &mut batch, now);
            batch.stretches.push(stretch);
            if batch.weight >= BATCH_BYTES {
                break;
            }
        }
        batch
    }

    fn read_one(&mut self, stretch: &mut Stretch, batch: &mut Batch, now: Timestamp) {
        let known = self.open.extract_if(.., |it| it.0 == stretch.name).last();
        let mut text = known.filter(|it| it.1 == stretch.position).map(|it| it.2);
        let (mut unfinished, mut record) = ([None::<Unfinished>, None], Vec::new());
        let mut complete = (stretch.position, batch.records.len());
        while stretch.stopped_at.is_none() && stretch.next(&mut text, &mut record, now).is_some() {
            let Some(line) = decode(&record) else { continue };
            let (open, number) = (&mut unfinished[line.stream as usize], stretch.position.records);
            let new = || Unfinished { first: line.clone(), number, text: Vec::new() };
            open.get_or_insert_with(new).text.extend_from_slice(&line.text);
            if let Some(whole) = open.take_if(|it| !line.partial || it.text.len() >= JOINED_MAX) {
                batch.push(&stretch.origin, whole);
            }
            let is_complete = unfinished.iter().all(Option::is_none);
            if is_complete {
                complete = (stretch.position, batch.records.len());
            }
            // One stream may go on without end while the other is within a line.
            let most = if is_complete { BATCH_BYTES } else { BATCH_BYTES + 2 * JOINED_MAX };
            stretch.stopped_at = (batch.weight >= most).then_some(line.at);
        }
        let began = unfinished.iter().flatten().map(|it| it.first.at).min();
        if stretch.stopped_at.is_none() && began.is_some_and(|it| is_recent(it, now)) {
            stretch.position = complete.0;
            return batch.records.truncate(complete.1);
        }
        unfinished.into_iter().flatten().for_each(|it| batch.push(&stretch.origin, it));
        if let Some(text) = text.filter(|_| stretch.stopped_at.is_some()) {
            self.open.truncate(OPEN_MAX - 1);
            self.open.push((stretch.name.clone(), stretch.position, text));
        }
    }
}

/// Whether the file was just renamed, or the daemon lacks memory or descriptors (`ENFILE`, `EMFILE`).
fn is_transient(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::OutOfMemory)
        || matches!(error.raw_os_error(), Some(23 | 24))
}

fn is_recent(time: Timestamp, now: Timestamp) -> bool {
    time.as_millis().abs_diff(now.as_millis()) < UNFINISHED_MS
}

fn read_record(text: &mut Text, record: &mut Vec<u8>) -> io::Result<u64> {
    record.clear();
    Ok(text.take(2 * MAX_LINE as u64).read_until(b'\n', record)? as u64)
}

impl Stretch {
    /// Reads the next record, without its line feed. Stops at the end, and before a file that is lost.
    fn next(
        &mut self,
        text: &mut Option<Text>,
        record: &mut Vec<u8>,
        now: Timestamp,
    ) -> Option<()> {
        loop {
            let Position { file: number, offset, records } = self.position;
            let mut forms =
                self.files.iter().filter(|it| it.sequence == number && it.form >= FileForm::Plain);
            let file = forms.next()?;
            let is_complete = self.is_removed
                || file.form == FileForm::Packed
                || self.files.last()?.sequence > number;
            let read = match text {
                Some(text) => read_record(text, record),
                // The ring may have dropped its name for the file since the scan.
                None => forms
                    .fold(file.open(offset), |first, it| first.or_else(|_gone| it.open(offset)))
                    .and_then(|it| read_record(text.insert(it), record)),
            };
            match read {
                Ok(0) if is_complete => {}
                Err(error) if is_complete && !is_transient(&error) => self.damaged += 1,
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    self.error = Some(format!("the node cannot read a log file: {error}"));
                    return None;
                }
                Ok(0) | Err(_) => return None,
                Ok(length) => {
                    let offset = offset + length;
                    let is_torn = offset < file.bytes
                        || offset == file.bytes && !is_recent(file.modified, now);
                    if record.pop_if(|it| *it == b'\n').is_none() && !is_complete && !is_torn {
                        return None;
                    }
                    self.position = Position { file: number, offset, records: records + 1 };
                    return Some(());
                }
            }
            (*text, self.position) = (None, Position::start_of(number + 1));
        }
    }
}

/// The position of the first line that is not older than `since`.
pub(crate) fn seek(files: &[&LogFile], since: Timestamp) -> Position {
    let Some(file) = files.iter().find(|it| it.modified >= since).or(files.last()) else {
        return Position::default();
    };
    let (mut position, since, mut record) =
        (Position::start_of(file.sequence), since.to_string(), Vec::new());
    let Ok(mut text) = file.open(0) else { return position };
    // A record begins with its time, in a form that sorts like text.
    while let Ok(length) = read_record(&mut text, &mut record)
        && record.ends_with(b"\n")
        && record.as_slice() < since.as_bytes()
    {
        position.offset += length;
        position.records += 1;
    }
    position
}
