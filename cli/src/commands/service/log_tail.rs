//! Finds the last lines of the combined output of many tasks. The API cannot do this itself: it returns the last
//! lines of each task separately, including tasks that ended long ago.

use std::collections::{BTreeMap, VecDeque};

use swarm_model::id::TaskId;
use swarm_model::units::Timestamp;
use swarm_native::types::LogEntry;

/// Keeps the last lines of a stream that is sorted by time.
#[derive(Debug)]
pub(super) struct LogTail {
    count: usize,
    last: VecDeque<LogEntry>,
    tasks: BTreeMap<Option<TaskId>, Seen>,
}

/// A summary of the lines that one task has sent so far.
#[derive(Debug, Default)]
struct Seen {
    /// Number of lines that are too old to be shown.
    older: usize,
    /// Time of the newest line.
    newest: Timestamp,
}

impl LogTail {
    /// Keeps the last `count` lines.
    pub(super) fn new(count: usize) -> Self {
        Self { count, last: VecDeque::new(), tasks: BTreeMap::new() }
    }

    /// Adds the next line.
    pub(super) fn push(&mut self, entry: LogEntry) {
        self.tasks.entry(entry.task).or_default().newest = entry.at;
        self.last.push_back(entry);
        if self.last.len() > self.count
            && let Some(entry) = self.last.pop_front()
        {
            self.tasks.entry(entry.task).or_default().older += 1;
        }
    }

    /// The last lines.
    pub(super) fn into_last(self) -> VecDeque<LogEntry> {
        self.last
    }

    /// Whether `entry` is too old to be shown. `--follow` sends a second request, whose response repeats the lines
    /// of the first response and then continues with new lines. This method filters that second response.
    pub(super) fn passes_over(&mut self, entry: &LogEntry) -> bool {
        let Some(seen) = self.tasks.get_mut(&entry.task) else { return false };
        // The API returns a fixed number of lines for each task, so the second response may contain a new line in
        // place of an old line. Skipping lines by count alone would drop that new line, so the timestamp is
        // checked too.
        let is_older = seen.older > 0 && entry.at <= seen.newest;
        seen.older = if is_older { seen.older - 1 } else { 0 };
        is_older
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn line(task: u32, at: u64, text: &str) -> LogEntry {
        let id = format!("{task:025}");
        serde_json::from_value(json!({
            "At": Timestamp::from_millis(at), "TaskID": id, "TaskName": "web.1", "NodeID": id,
            "NodeHostname": "alpha", "Stream": "stdout", "Line": text, "Error": null, "MissingTasks": 0
        }))
        .expect("is a line")
    }

    #[test]
    fn the_last_lines_are_counted_over_all_tasks_even_for_a_follower() {
        let lines =
            [line(1, 5, "a"), line(1, 5, "b"), line(2, 5, "c"), line(1, 5, "d"), line(2, 6, "e")];
        let mut tail = LogTail::new(3);
        lines.iter().cloned().for_each(|line| tail.push(line));
        let new = [line(2, 7, "f"), line(3, 7, "g")];
        let again = lines.iter().chain(&new).filter(|line| !tail.passes_over(line));
        assert_eq!(
            again.map(|line| line.line.as_str()).collect::<Vec<_>>(),
            ["c", "d", "e", "f", "g"]
        );
        let last = tail.into_last();
        assert_eq!(last.iter().map(|line| line.line.as_str()).collect::<Vec<_>>(), ["c", "d", "e"]);
    }

    #[test]
    fn a_new_line_in_the_place_of_an_older_one_is_shown() {
        let mut tail = LogTail::new(1);
        [line(1, 5, "a"), line(2, 6, "b")].into_iter().for_each(|line| tail.push(line));
        // Task 1 has written a new line, which takes the place of its old line in the response.
        assert!(!tail.passes_over(&line(1, 7, "c")));
        assert!(!tail.passes_over(&line(2, 6, "b")));
    }
}
