//! `swarm service logs`: shows the output of tasks.

use std::io::Write as _;
use std::time::Duration;

use clap::Args;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use swarm_native::types::{LogEntry, ServiceEntry};
use swarm_options::timestamp;
use swarm_runtime::logs::merge_by_time;

use super::log_tail::LogTail;
use super::path;
use crate::client::{Client, Lines, Query, encode};
use crate::clock::{now, zone};
use crate::exit::Failure;
use crate::output::{self, escape};

/// Maximum time for which a line is held back, so that earlier lines from slower services can still be printed
/// before it.
const WINDOW: Duration = Duration::from_millis(300);

/// Show the output of services or tasks, or of one stack or set
///
/// Shows the lines of all tasks on all nodes, sorted by time. Nodes that cannot be reached are
/// named on stderr. Colours are kept, other control characters are shown as escapes; --raw prints
/// all bytes as they are.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm service logs -f web\n  \
    swarm service logs --since 10m -n 100 -t web\n  \
    swarm service logs web.3 db")]
pub(crate) struct Logs {
    /// Names or ids of services, or of tasks (web.3)
    #[arg(required = true, value_name = "SERVICE|TASK")]
    references: Vec<String>,
    /// Show only the newest run of this container; for tasks that are pods
    #[arg(long, value_name = "NAME")]
    container: Option<String>,
    /// With --container, show the run before the last restart
    #[arg(long, requires = "container")]
    previous: bool,
    #[command(flatten)]
    options: LogOptions,
}

// Which lines are shown, and how.
#[derive(Debug, Args)]
pub(crate) struct LogOptions {
    /// Follow new lines until Ctrl-C
    #[arg(short, long)]
    follow: bool,
    /// Show lines since a time: 2026-01-31T12:00 (local; or with Z or +01:00), or 10m (ago)
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Show lines up to a time; with --follow, the command ends at that time
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Show only the last N lines [default: all]
    #[arg(short = 'n', long, value_name = "N|all", value_parser = tail)]
    tail: Option<Tail>,
    // Replaces the global option, whose short form is taken here. `Global` gets the value.
    /// The namespace of the objects [default: that of your credential]
    #[arg(
        id = "namespace",
        long = "namespace",
        value_name = "NAME",
        help_heading = "Global options"
    )]
    _namespace: Option<String>,
    #[arg(skip)]
    container: Option<String>,
    #[arg(skip)]
    previous: bool,
    /// Show the time of each line
    #[arg(short, long)]
    timestamps: bool,
    /// Show only the lines, without task and node
    #[arg(long)]
    raw: bool,
    /// Do not shorten the tasks' ids
    #[arg(long)]
    no_trunc: bool,
}

/// Number of lines to show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tail {
    All,
    Last(u32),
}

fn tail(text: &str) -> Result<Tail, String> {
    if text == "all" {
        return Ok(Tail::All);
    }
    text.parse().map(Tail::Last).map_err(|_nan| format!("\"{text}\" is not a number or \"all\""))
}

impl LogOptions {
    /// Whether `text` is a value of `--tail`.
    pub(crate) fn is_tail(text: &str) -> bool {
        tail(text).is_ok()
    }
}

/// The lines as they arrive.
type Entries = BoxStream<'static, Result<LogEntry, Failure>>;

/// The query parameters of the API.
#[derive(Debug, Clone, Default)]
struct Wanted {
    since: Option<String>,
    until: Option<String>,
    tail: Option<String>,
    follow: bool,
    container: Option<String>,
    previous: bool,
}

impl Wanted {
    fn query(&self) -> Vec<(&'static str, &str)> {
        let given = [
            ("since", &self.since),
            ("until", &self.until),
            ("tail", &self.tail),
            ("container", &self.container),
        ];
        let given = given.into_iter().filter_map(|(key, value)| Some((key, value.as_deref()?)));
        given
            .chain(self.follow.then_some(("follow", "true")))
            .chain(self.previous.then_some(("previous", "true")))
            .collect()
    }
}

impl Logs {
    /// Shows the lines until the end of the range or until the command is interrupted.
    ///
    /// # Errors
    /// When no service or task has this name, or the node does not answer.
    pub(super) async fn run(mut self, client: &Client) -> Result<(), Failure> {
        (self.options.container, self.options.previous) = (self.container, self.previous);
        match (self.options.run(client, &self.references).await, self.references.as_slice()) {
            (Err(failure), [name]) if failure.is_not_found() => {
                self.options.run(client, &members(client, name).await.ok_or(failure)?).await
            }
            (done, _) => done,
        }
    }
}

/// The services of a stack or set. On a site, it has the name of its fleet.
async fn members(client: &Client, name: &str) -> Option<Vec<String>> {
    let all: Vec<ServiceEntry> = client.get("/v1/services", &[]).await.ok()?;
    let own = all.iter().map(|it| &it.service).filter(|it| {
        [it.spec.owner.stack.as_deref(), it.spec.owner.set.as_deref()].contains(&Some(name))
    });
    Some(Vec::from_iter(own.map(|it| it.id.to_string()))).filter(|it| !it.is_empty())
}

impl LogOptions {
    /// Shows the lines of the services and tasks in `references`.
    ///
    /// # Errors
    /// The same as for [`Logs::run`].
    pub(crate) async fn run(&self, client: &Client, references: &[String]) -> Result<(), Failure> {
        let mut wanted = self.wanted()?;
        output::end_with_reader();
        let mut tail = None;
        if let Some(Tail::Last(count)) = self.tail {
            wanted.tail = Some(count.to_string());
            let now = Wanted { follow: false, ..wanted.clone() };
            let mut last = LogTail::new(usize::try_from(count).unwrap_or(usize::MAX));
            let mut entries = open(client, references, &now).await?;
            while let Some(entry) = entries.next().await.transpose()? {
                match entry.error {
                    // With `--follow`, the error is skipped here, because the request for new lines below reports
                    // it again.
                    Some(_) if self.follow => {}
                    Some(_) => self.show(&entry)?,
                    None => last.push(entry),
                }
            }
            if !self.follow {
                return last.into_last().iter().try_for_each(|entry| self.show(entry));
            }
            tail = Some(last);
        }
        let mut entries = open(client, references, &wanted).await?;
        while let Some(entry) = entries.next().await.transpose()? {
            if !tail.as_mut().is_some_and(|tail| tail.passes_over(&entry)) {
                self.show(&entry)?;
            }
        }
        Ok(())
    }

    fn wanted(&self) -> Result<Wanted, Failure> {
        let (now, zone) = (now(), zone());
        let time = |text: &Option<String>| {
            let time = text.as_deref().map(|text| timestamp::parse(text, now, &zone)).transpose();
            time.map(|time| time.map(|time| time.to_string())).map_err(Failure::usage)
        };
        let (since, until) = (time(&self.since)?, time(&self.until)?);
        Ok(Wanted {
            since,
            until,
            tail: None,
            follow: self.follow,
            container: self.container.clone(),
            previous: self.previous,
        })
    }

    fn show(&self, entry: &LogEntry) -> Result<(), Failure> {
        if let Some(error) = &entry.error {
            output::warning(&self.gap(entry, error));
            return Ok(());
        }
        let line = match &entry.raw {
            Some(bytes) if self.raw => {
                [self.time(entry).as_bytes(), bytes.as_slice(), b"\n"].concat()
            }
            Some(_) | None => self.text(entry).into_bytes(),
        };
        if entry.stream == "stderr" {
            let _closed = std::io::stderr().lock().write_all(&line);
            return Ok(());
        }
        output::raw(&line)
    }

    /// The message that says that lines are missing, and why.
    fn gap(&self, entry: &LogEntry, error: &str) -> String {
        let tasks = match entry.missing_tasks {
            1 => "1 task".to_owned(),
            many => format!("{many} tasks"),
        };
        let comes = self.follow && !entry.node_removed;
        let gap = if comes { " until the node is back" } else { "" };
        format!("node {}: {error}; the output of {tasks} is missing{gap}", entry.place())
    }

    fn time(&self, entry: &LogEntry) -> String {
        if self.timestamps { format!("{} ", entry.at) } else { String::new() }
    }

    /// One line, including the line end.
    fn text(&self, entry: &LogEntry) -> String {
        let time = self.time(entry);
        if self.raw {
            return format!("{time}{}\n", entry.line);
        }
        let id = match entry.task {
            Some(task) if self.no_trunc => format!(".{task}"),
            Some(task) => format!(".{}", task.short()),
            None => String::new(),
        };
        let (task, node) = (&entry.task_name, escape::one_line(&entry.place()));
        format!("{time}{task}{id}@{node}    | {}\n", escape::log_line(&entry.line))
    }
}

/// The lines of all given services and tasks, sorted by time.
async fn open(client: &Client, references: &[String], wanted: &Wanted) -> Result<Entries, Failure> {
    let mut streams = Vec::new();
    for reference in references {
        let lines = lines(client, reference, &wanted.query()).await?;
        let entries = stream::try_unfold(lines, |mut lines| async move {
            let next = lines.next::<LogEntry>().await?;
            Ok::<_, Failure>(next.map(|entry| (entry, lines)))
        });
        streams.push(entries.boxed());
    }
    // Errors are given the timestamp zero, so they sort before all lines.
    let at = |entry: &Result<LogEntry, Failure>| {
        entry.as_ref().map(|entry| entry.at).unwrap_or_default()
    };
    Ok(merge_by_time(streams, WINDOW, at))
}

/// Opens the log of a service or a task.
async fn lines(client: &Client, reference: &str, query: Query<'_>) -> Result<Lines, Failure> {
    let task = format!("/v1/tasks/{}/logs", encode(reference));
    if query.iter().any(|(key, _)| *key == "container") {
        return client.stream(&task, query).await;
    }
    match client.stream(&format!("{}/logs", path(reference)), query).await {
        Err(failure) if failure.is_not_found() => {
            let task = client.stream(&task, query).await;
            // If there is neither a service nor a task with this name, report the missing service, which is the
            // more common case.
            task.map_err(|other| if other.is_not_found() { failure } else { other })
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::id::{NodeId, TaskId};
    use swarm_model::units::Timestamp;

    fn logs(raw: bool, timestamps: bool) -> LogOptions {
        LogOptions {
            _namespace: None,
            container: None,
            previous: false,
            follow: false,
            since: None,
            until: None,
            tail: None,
            timestamps,
            raw,
            no_trunc: false,
        }
    }

    fn entry() -> LogEntry {
        LogEntry {
            partial: false,
            at: Timestamp::from_millis(0),
            task: Some(TaskId::from_raw(0)),
            task_name: "web.1".to_owned(),
            node: NodeId::from_raw(0),
            node_hostname: "alpha".to_owned(),
            node_hostname_shared: false,
            stream: "stdout".to_owned(),
            line: "hello".to_owned(),
            raw: None,
            error: None,
            missing_tasks: 0,
            node_removed: false,
        }
    }

    #[test]
    fn a_node_that_cannot_be_read_is_named_once() {
        let gap = LogEntry { missing_tasks: 5, node_hostname_shared: true, ..entry() };
        let want = "node alpha (000000000000): it cannot be reached; \
                    the output of 5 tasks is missing";
        assert_eq!(logs(false, false).gap(&gap, "it cannot be reached"), want);
        let follower = LogOptions { follow: true, ..logs(false, false) };
        assert_eq!(
            follower.gap(&gap, "it cannot be reached"),
            format!("{want} until the node is back")
        );
        let removed = LogEntry { node_removed: true, ..gap };
        assert_eq!(follower.gap(&removed, "it cannot be reached"), want);
    }

    #[test]
    fn lines_begin_with_their_task_and_node() {
        let entry = entry();
        let shared = LogEntry { node_hostname_shared: true, ..entry.clone() };
        let want = "web.1.000000000000@alpha (000000000000)    | hello\n";
        assert_eq!(logs(false, false).text(&shared), want);
        assert_eq!(logs(false, false).text(&entry), "web.1.000000000000@alpha    | hello\n");
        assert_eq!(logs(true, false).text(&entry), "hello\n");
        let forged = LogEntry { line: "a\rweb.2@beta    | b".to_owned(), ..entry.clone() };
        let want = "web.1.000000000000@alpha    | a\\rweb.2@beta    | b\n";
        assert_eq!(logs(false, false).text(&forged), want);
        assert_eq!(logs(true, false).text(&forged), "a\rweb.2@beta    | b\n");
        assert_eq!(logs(true, true).text(&entry), "1970-01-01T00:00:00.000Z hello\n");
    }

    #[test]
    fn tails_are_numbers_or_all() {
        assert_eq!(tail("all"), Ok(Tail::All));
        assert_eq!(tail("5"), Ok(Tail::Last(5)));
        assert!(tail("-1").is_err());
    }
}
