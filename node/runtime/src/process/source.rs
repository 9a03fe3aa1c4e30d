//! The sources of a task's log: which program writes to a pipe, and how its output is logged.

use crate::logs::{LogStream, LogWriter, MAX_LINE};

/// One pipe whose output is copied to a log.
#[derive(Debug)]
pub(super) struct Source {
    stream: LogStream,
    beside: Option<Beside>,
}

/// Output of a program other than the task's main program. Each line gets a mark as its prefix. Only whole lines
/// are written, because other programs write to the same log at the same time.
#[derive(Debug)]
struct Beside {
    mark: Vec<u8>,
    /// The mark, followed by the first part of a line whose end has not been read yet.
    line: Vec<u8>,
}

impl Source {
    /// The source for the task's own program and its hooks.
    pub(super) fn own(stream: LogStream) -> Self {
        Self { stream, beside: None }
    }

    /// The source for any other program of the task. Every line begins with `mark`, and empty lines are skipped.
    pub(super) fn beside(stream: LogStream, mark: &str) -> Self {
        let mark = mark.as_bytes().to_vec();
        Self { stream, beside: Some(Beside { line: mark.clone(), mark }) }
    }

    /// Returns the stream if the pipe carries the output of the task's own program.
    pub(super) fn own_stream(&self) -> Option<LogStream> {
        self.beside.is_none().then_some(self.stream)
    }

    /// Adds a chunk of raw output.
    pub(super) fn push(&mut self, log: &mut LogWriter, bytes: &[u8]) {
        let Some(beside) = &mut self.beside else { return log.push(self.stream, bytes) };
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            let (mut text, is_whole) = match part.split_last() {
                Some((b'\n', text)) => (text, true),
                _ => (part, false),
            };
            while beside.line.len() + text.len() > MAX_LINE {
                let (fits, rest) = text.split_at(MAX_LINE - beside.line.len());
                beside.line.extend_from_slice(fits);
                text = rest;
                beside.end_line(self.stream, log);
            }
            beside.line.extend_from_slice(text);
            if is_whole {
                beside.end_line(self.stream, log);
            }
        }
    }

    /// Handles the end of the pipe.
    pub(super) fn end(&mut self, log: &mut LogWriter) {
        if let Some(beside) = &mut self.beside {
            beside.end_line(self.stream, log);
        }
    }
}

impl Beside {
    fn end_line(&mut self, stream: LogStream, log: &mut LogWriter) {
        if self.line.len() > self.mark.len() {
            log.push_line(stream, &self.line);
        }
        self.line.truncate(self.mark.len());
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use swarm_model::clock::Clock;
    use swarm_model::units::Timestamp;

    use super::*;
    use crate::logs::LogLimits;

    #[derive(Debug)]
    struct Stopped;

    impl Clock for Stopped {
        fn now(&self) -> Timestamp {
            Timestamp::from_millis(1)
        }
    }

    #[test]
    fn lines_of_sidecars_are_marked_and_never_mixed_with_others() {
        let home = tempfile::tempdir().unwrap();
        let (dir, limits) = (home.path().join("ring"), LogLimits::default());
        let mut log = LogWriter::open(dir.clone(), limits, Arc::new(Stopped)).unwrap();
        let mut own = Source::own(LogStream::Stdout);
        let mut tail = Source::beside(LogStream::Stdout, "[tail] ");
        own.push(&mut log, b"be");
        tail.push(&mut log, b"one\n\ntw");
        own.push(&mut log, b"gun\n");
        tail.push(&mut log, b"o\n\nno end");
        let long = vec![b'x'; MAX_LINE];
        let mut other = Source::beside(LogStream::Stderr, "[o] ");
        other.push(&mut log, &long);
        for source in [&mut own, &mut tail, &mut other] {
            source.end(&mut log);
        }
        log.finish();
        let text = fs::read_to_string(dir.join("00000001.log")).unwrap();
        let lines: Vec<&str> = text.lines().map(|line| line.split_once(" F ").unwrap().1).collect();
        let cut = format!("[o] {}", "x".repeat(MAX_LINE - 4));
        let expect = ["[tail] one", "begun", "[tail] two", &cut, "[tail] no end", "[o] xxxx"];
        assert_eq!(lines, expect);
    }
}
