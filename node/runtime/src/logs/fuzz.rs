//! Fuzz targets for reading a task's log ring.

use std::collections::VecDeque;
use std::path::PathBuf;

use swarm_model::fuzz::Target;

use super::cursor::{Cursor, Filter};
use super::line::{self, LogStream};
use super::ring::Segment;

/// The fuzz target for a log ring. Its input is the name of a segment, a line feed, and the segment's bytes.
pub(crate) const RING: Target = Target::new("node.log-ring", ring, || {
    let mut bytes = b"00000001.log\n".to_vec();
    for (stream, partial) in [(LogStream::Stdout, false), (LogStream::Stderr, true)] {
        line::encode_head(&mut bytes, b"2026-01-31T12:00:00.123Z", stream, partial);
        bytes.extend(b"hello\n");
    }
    vec![bytes, b"00000003.log.gz\nx\n".to_vec()]
});

fn ring(bytes: &[u8]) -> bool {
    let feed = bytes.iter().position(|byte| *byte == b'\n').unwrap_or(bytes.len());
    let (name, rest) = bytes.split_at(feed);
    if let Some(segment) = std::str::from_utf8(name).ok().and_then(Segment::parse) {
        let _before = segment.before();
    }
    let mut cursor = Cursor::at_start(PathBuf::new(), Filter::default(), None);
    let mut lines = VecDeque::new();
    // Chunks may end anywhere.
    for chunk in rest.get(1..).unwrap_or_default().chunks(1 + feed % 64) {
        cursor.take(chunk, &mut lines);
    }
    !lines.is_empty()
}
