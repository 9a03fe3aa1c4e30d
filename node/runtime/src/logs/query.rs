//! Reads the lines of a task's log as a stream. A query selects lines by time and by count, and can follow the log
//! as it grows.
//!
//! The consumer controls the speed: at most one chunk is read in advance, and no background task is spawned.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt};
use serde::{Deserialize, Serialize};
use swarm_model::units::Timestamp;

use super::cursor::{Ahead, Cursor, End, Filter};
use super::line::LogLine;
use super::store::{Error, blocking};

/// Interval at which a follower checks for new lines.
const FOLLOW_POLL: Duration = Duration::from_millis(100);

/// Selects lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LogQuery {
    /// Only lines that were written at or after this time.
    pub since: Option<Timestamp>,
    /// Only lines that were written at or before this time.
    pub until: Option<Timestamp>,
    /// Only this number of newest lines; all lines when `None`.
    pub tail: Option<usize>,
    /// Continue with new lines until the task has ended. The stream does not end at `until`; the caller has to end
    /// it.
    pub follow: bool,
    /// Only the container at this position in the status of a pod. The caller of the store chooses its log.
    #[serde(default)]
    pub container: Option<u8>,
}

struct Reader {
    dir: PathBuf,
    query: LogQuery,
    cursor: Option<Cursor>,
    lines: VecDeque<LogLine>,
}

/// The lines of the log files in `dir`, in the order of writing.
pub(super) fn run(dir: PathBuf, query: LogQuery) -> BoxStream<'static, Result<LogLine, Error>> {
    let reader = Reader { dir, query, cursor: None, lines: VecDeque::new() };
    stream::try_unfold(reader, |mut reader| async move {
        loop {
            if let Some(line) = reader.lines.pop_front() {
                return Ok(Some((line, reader)));
            }
            let ahead;
            (reader, ahead) = blocking(move || reader.advance()).await?;
            match ahead {
                Ahead::End => return Ok(None),
                Ahead::Wait if !reader.query.follow => return Ok(None),
                Ahead::Wait => tokio::time::sleep(FOLLOW_POLL).await,
                Ahead::More => {}
            }
        }
    })
    .boxed()
}

impl Reader {
    /// Reads until some lines are found, or until no more lines are available for now.
    fn advance(mut self) -> Result<(Self, Ahead), Error> {
        let failed = |dir: &PathBuf, source| Error::Read { dir: dir.clone(), source };
        let mut cursor = match self.cursor.take() {
            Some(cursor) => cursor,
            None => self.begin().map_err(|source| failed(&self.dir, source))?,
        };
        let mut ahead = Ahead::More;
        while ahead == Ahead::More && self.lines.is_empty() {
            ahead = cursor.read(&mut self.lines).map_err(|source| failed(&self.dir, source))?;
        }
        if !self.lines.is_empty() {
            ahead = Ahead::More;
        }
        self.cursor = Some(cursor);
        Ok((self, ahead))
    }

    fn begin(&self) -> std::io::Result<Cursor> {
        let LogQuery { since, until, tail, follow, container: _ } = self.query;
        let filter = Filter { since, until };
        // Without `follow`, lines that are written during the read are not included.
        let end = if follow { None } else { Some(End::of(&self.dir)?) };
        match tail {
            Some(count) => Cursor::at_tail(self.dir.clone(), filter, count, end),
            None => Ok(Cursor::at_start(self.dir.clone(), filter, end)),
        }
    }
}
