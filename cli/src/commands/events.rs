//! `swarm events`: a live stream of the cluster's events. It continues after a restart of the daemon.

use std::io::IsTerminal as _;
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use swarm_native::types::{EventEntry, EventLine};
use swarm_options::{key_value, timestamp};
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::clock::{now, zone};
use crate::exit::{Exit, Failure};
use crate::output::escape::one_line;
use crate::output::format::Format;
use crate::output::{self, inspect, list};

/// How long to wait for an unreachable daemon to come back.
const RESUME_WITHIN: Duration = Duration::from_secs(30);
/// Pause between two attempts to reconnect.
const RESUME_PAUSE: Duration = Duration::from_millis(200);

/// Show events of the cluster as they happen
///
/// Shows new events until Ctrl-C. With --since, also shows earlier events. Prints JSON lines if stdout is not a
/// terminal. To continue after an event, pass its Cursor to --since; to continue after all events of a revision,
/// pass the revision.
///
/// The attribute `by` is the user who made the change. The attribute `labels` lists the changed labels of a node
/// (+zone=b -rack). `--filter service=NAME` also finds removed services. Each node keeps the newest 4096 events;
/// after a restart, it has only the events since its last snapshot. If --since goes back further, a message on
/// stderr says so. After a lost connection the command continues without a gap.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm events\n  \
    swarm events --since 10m --until 5m\n  \
    swarm events --since 4711 --filter type=task --filter service=web --format json")]
pub(crate) struct Events {
    /// Start after an event's cursor or a revision, or at a time: 2026-01-31T12:00, or 10m (ago)
    #[arg(long, value_name = "CURSOR|REVISION|TIME")]
    since: Option<String>,
    /// End at this time instead of waiting for new events
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Show only matching events; keys: type, action, id, name, service, node
    #[arg(short, long = "filter", value_name = "KEY=VALUE", value_parser = key_value::filter)]
    filters: Vec<(String, String)>,
    /// table, json (one object a line) or a template
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

impl Events {
    /// Shows events until the end of the range or until the command is interrupted.
    ///
    /// # Errors
    /// When the node refuses, or is unreachable for too long.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let now = now();
        let usage = |reason: String| Failure::usage(reason);
        let mut since = match &self.since {
            Some(text) if is_place(text) => Some(text.clone()),
            Some(text) => Some(timestamp::parse(text, now, &zone()).map_err(usage)?.to_string()),
            None => None,
        };
        let until = match &self.until {
            Some(text) => Some(timestamp::parse(text, now, &zone()).map_err(usage)?.to_string()),
            None => None,
        };
        let format = self.format.clone().unwrap_or_else(|| {
            if std::io::stdout().is_terminal() { Format::Table } else { Format::Json }
        });
        let filters = list::filters_json(&self.filters);
        let mut lost: Option<Instant> = None;
        output::end_with_reader();
        loop {
            let mut query = vec![("positions", "true")];
            query.extend(since.as_deref().map(|since| ("since", since)));
            query.extend(until.as_deref().map(|until| ("until", until)));
            query.extend(filters.as_deref().map(|filters| ("filters", filters)));
            let failure = match client.stream("/v1/events", &query).await {
                Err(failure) => failure,
                Ok(mut lines) => loop {
                    match lines.next::<EventLine>().await {
                        Ok(Some(EventLine::Event(event))) => {
                            lost = None;
                            since = Some(place_of(&event));
                            show(&event, &format)?;
                        }
                        Ok(Some(EventLine::Position { position })) => {
                            lost = None;
                            since = Some(position.to_string());
                        }
                        Ok(None) if until.is_some() => return Ok(()),
                        Ok(None) => break Failure::new(Exit::Unreachable, "the stream ended"),
                        Err(error) => break error.into(),
                    }
                },
            };
            let began = *lost.get_or_insert_with(Instant::now);
            // Do not reconnect without a position to resume from, since events could be lost silently.
            if since.is_none()
                || failure.exit != Exit::Unreachable
                || began.elapsed() > RESUME_WITHIN
            {
                return Err(failure);
            }
            sleep(RESUME_PAUSE).await;
        }
    }
}

/// Whether `text` is a revision or a cursor. A number with nine or more digits is treated as Unix seconds instead.
fn is_place(text: &str) -> bool {
    let (revision, number) = text.split_once('.').unwrap_or((text, "0"));
    revision.len() < 9 && revision.parse::<u64>().is_ok() && number.parse::<u64>().is_ok()
}

/// The position after `event`: its cursor, or its revision if an older node sent no cursor.
fn place_of(event: &EventEntry) -> String {
    match event.cursor.is_empty() {
        true => event.revision.to_string(),
        false => event.cursor.clone(),
    }
}

fn show(event: &EventEntry, format: &Format) -> Result<(), Failure> {
    if *format == Format::Table {
        return output::line(&text(event));
    }
    let object = serde_json::to_value(event).unwrap_or(Value::Null);
    inspect::one(&object, format)
}

/// An event on one line.
fn text(event: &EventEntry) -> String {
    let mut words = vec![format!("name={}", event.name)];
    words.extend(event.attributes.iter().map(|(key, value)| format!("{key}={value}")));
    one_line(&format!(
        "{} {} {} {} {} ({})",
        event.time,
        event.revision,
        event.kind,
        event.action,
        event.id,
        words.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::fake_node::FakeNode;

    #[tokio::test]
    async fn a_lost_stream_continues_at_its_position_even_before_the_first_event() {
        let node = FakeNode::new(|request| match request.contains("since=4711") {
            true => json!({"Message": "it goes on", "Code": "conflict"}),
            false => json!({"Position": 4711}),
        });
        let ended = node.run("events --filter type=node").await.expect_err("it is refused");
        assert_eq!((ended.exit, ended.message.as_str()), (Exit::Conflict, "it goes on"));
    }

    #[test]
    fn an_event_is_one_line_whatever_its_texts_say() {
        let event = serde_json::from_value::<EventEntry>(json!({
            "Time": "2026-01-01T00:00:00Z", "Revision": 7, "Cursor": "7.0", "Type": "service",
            "Action": "update", "ID": "x", "Name": "web",
            "Attributes": {"reason": "bad\u{1b}[2J\n2026-01-01T00:00:00Z 8 node remove y"}
        }));
        let want = "2026-01-01T00:00:00.000Z 7 service update x (name=web, reason=bad\\u{1b}[2J\\n\
                    2026-01-01T00:00:00Z 8 node remove y)";
        assert_eq!(text(&event.expect("is an event")), want);
    }

    #[test]
    fn revisions_and_cursors_are_distinguished_from_times() {
        for (text, place) in [
            ("4711", true),
            ("4711.2", true),
            ("1700000000", false),
            ("10m", false),
            ("1.5h", false),
        ] {
            assert_eq!(is_place(text), place, "{text}");
        }
    }
}
