//! Finds the lines of one container in the log of its task, and divides them into runs. Here, a run lasts from a
//! start of the container to its exit. No I/O.

use swarm_model::units::Timestamp;

use crate::pods::Container;

/// The prefix of the lines that the task's supervisor writes.
const SUPERVISOR: &str = "[swarm] ";

/// The marks that identify a container's lines. A mark is a line prefix. Only the lines of the pod's first
/// container, which is the task's own program, have no mark.
#[derive(Debug)]
pub(super) struct Marks {
    /// Two prefixes: the container's own mark, and the prefix of the line in which the supervisor reports the
    /// container's exit. `None` for the first container.
    own: Option<(String, String)>,
    /// All marks in the log.
    all: Vec<String>,
}

/// The times of a container's lines, and the positions at which it was restarted.
#[derive(Debug, Default)]
pub(super) struct Index {
    times: Vec<Timestamp>,
    restarts: Vec<usize>,
}

/// A range of a container's lines: start at the time `since`, skip `skip` lines, and take `count` lines. Unlike a
/// line number, such a range stays valid if the log drops its oldest lines.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Window {
    pub(super) since: Option<Timestamp>,
    pub(super) skip: usize,
    pub(super) count: usize,
}

impl Marks {
    /// The marks for `container`. `others` are the pod's containers other than the first.
    pub(super) fn new(container: &Container, others: &[Container]) -> Self {
        let mark = |name: &str| format!("[{name}] ");
        let mut all: Vec<String> = others.iter().filter_map(Container::name).map(mark).collect();
        all.extend((!all.is_empty()).then(|| SUPERVISOR.to_owned()));
        let own = container.name().map(|it| (mark(it), format!("{SUPERVISOR}sidecar {it} ")));
        Self { own, all }
    }

    /// Whether the log has the lines of only one container.
    pub(super) fn is_alone(&self) -> bool {
        self.all.is_empty()
    }

    /// A line without its mark; `None` if the line belongs to another container. If the supervisor reports that a
    /// sidecar could not be started, that line belongs to the sidecar.
    pub(super) fn own<'a>(&self, line: &'a [u8]) -> Option<&'a [u8]> {
        let Some((mark, _)) = &self.own else {
            return (!self.all.iter().any(|it| line.starts_with(it.as_bytes()))).then_some(line);
        };
        let failure = self.end(line).filter(|how| how.starts_with(b"was not started"));
        line.strip_prefix(mark.as_bytes()).or(failure.map(|_| line))
    }

    /// How the container has exited, if the line reports an exit.
    fn end<'a>(&self, line: &'a [u8]) -> Option<&'a [u8]> {
        line.strip_prefix(self.own.as_ref()?.1.as_bytes())
    }
}

impl Index {
    /// Adds the next line of the task's log.
    pub(super) fn push(&mut self, marks: &Marks, at: Timestamp, line: &[u8]) {
        self.times.extend(marks.own(line).map(|_| at));
        self.restarts.extend(marks.end(line).map(|_| self.times.len()));
    }

    pub(super) fn has_restarts(&self) -> bool {
        !self.restarts.is_empty()
    }

    /// The lines of the current run. Selects the previous run instead if `previous` is set, or if the current run
    /// has not written a line yet.
    pub(super) fn window(
        &self,
        previous: bool,
        since: Option<Timestamp>,
        tail: Option<usize>,
    ) -> Window {
        let mut starts = self.restarts.iter().rev().copied();
        let (mut start, mut end) = (starts.next().unwrap_or_default(), self.times.len());
        if previous || start == end {
            (start, end) = (starts.next().unwrap_or_default(), start);
        }
        start += self.times[start..end].iter().take_while(|at| Some(**at) < since).count();
        start = start.max(tail.map_or(0, |tail| end.saturating_sub(tail)));
        let since = self.times.get(start).or(self.times.last()).copied();
        let skip = self.times[..start].iter().filter(|at| Some(**at) >= since).count();
        Window { since, skip, count: end - start }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: [(u64, &str); 9] = [
        (1, "[setup] ready"),
        (2, "[side] a"),
        (2, "one"),
        (2, "[side] b"),
        (2, "[swarm] sidecar side ended with exit code 1; it is started again at once"),
        (2, "[side] c"),
        (3, "[other] two"),
        (4, "[side] d"),
        (4, "[side] e"),
    ];

    /// Indexes the first `length` lines of the log, then reads them again and returns the lines that the window
    /// selects.
    fn read(name: &str, length: usize, previous: bool, since: u64, tail: Option<usize>) -> String {
        let others = [Container::Init("setup".into()), Container::Sidecar("side".into())];
        let container = others.iter().find(|it| it.name() == Some(name));
        let marks = Marks::new(container.unwrap_or(&Container::First), &others);
        let log = LOG[..length].iter().map(|it| (Timestamp::from_millis(it.0), it.1.as_bytes()));
        let mut index = Index::default();
        log.clone().for_each(|(at, line)| index.push(&marks, at, line));
        let window = index.window(previous, Some(Timestamp::from_millis(since)), tail);
        let own = log.filter(|it| Some(it.0) >= window.since).filter_map(|it| marks.own(it.1));
        let lines: Vec<_> = own.skip(window.skip).take(window.count).collect();
        String::from_utf8(lines.join(&b',')).unwrap()
    }

    #[test]
    fn each_container_has_its_own_lines_and_runs() {
        assert_eq!(read("", 9, false, 0, None), "one,[other] two");
        assert_eq!(read("", 9, false, 0, Some(1)), "[other] two");
        assert_eq!(read("", 1, false, 0, Some(1)), "");
        assert_eq!(read("setup", 9, false, 0, Some(5)), "ready");
        assert_eq!(read("side", 9, false, 0, None), "c,d,e");
        assert_eq!(read("side", 9, false, 0, Some(1)), "e");
        assert_eq!(read("side", 9, false, 0, Some(0)), "");
        assert_eq!(read("side", 9, false, 3, Some(5)), "d,e");
        assert_eq!(read("side", 9, false, 5, None), "");
        assert_eq!(read("side", 9, true, 0, None), "a,b");
        assert_eq!(read("side", 9, true, 0, Some(1)), "b");
        assert_eq!(read("side", 5, false, 0, None), "a,b", "the new run has no line yet");
    }
}
