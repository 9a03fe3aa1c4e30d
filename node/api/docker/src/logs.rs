//! Streams logs in Docker's frames: a stream number, three zero bytes, a four-byte length, and one line.

use bytes::{BufMut as _, Bytes, BytesMut};
use futures::Stream;
use swarm_model::id::ServiceId;
use swarm_model::units::Timestamp;
use swarm_native::types::LogEntry;
use swarm_native::{BodyError, Lines};
use swarm_runtime::logs::LogQuery;

use super::call::Call;
use super::error::Error;
use super::lines::translated;
use super::query::Query;
use super::reply::{self, Reply};
use super::version::Version;

/// The first API version with a separate media type for framed streams.
const WITH_FRAMES: Version = Version(1, 42);
const FRAMES: &str = "application/vnd.docker.multiplexed-stream";
/// The media type of raw streams. Older API versions also use it for framed streams.
const RAW: &str = "application/vnd.docker.raw-stream";

/// The stream numbers, which are the first byte of each frame.
pub(crate) const STDOUT: u8 = 1;
pub(crate) const STDERR: u8 = 2;
/// The stream for server errors. Such a frame ends the output.
const FAILURE: u8 = 3;

/// The output format that a client has requested.
#[derive(Debug, Clone, Copy)]
struct Format {
    service: ServiceId,
    has_frames: bool,
    stdout: bool,
    stderr: bool,
    timestamps: bool,
    /// Whether the ids of service, task and node precede each line.
    details: bool,
}

/// Converts a query parameter from Unix seconds or RFC 3339 to RFC 3339. `0` counts as unset.
pub(crate) fn time_parameter(query: &Query, name: &str) -> Result<Option<Timestamp>, Error> {
    let Some(text) = query.text(name).filter(|text| *text != "0") else { return Ok(None) };
    let (seconds, decimals) = text.split_once('.').unwrap_or((text, ""));
    let millis = format!("{decimals:0<3}").get(..3).and_then(|digits| digits.parse::<u64>().ok());
    let time = match (seconds.parse::<u64>(), millis) {
        (Ok(seconds), Some(millis)) => {
            Ok(Timestamp::from_millis(seconds.saturating_mul(1000).saturating_add(millis)))
        }
        _ => Timestamp::parse_rfc3339(text),
    };
    let time = time.map_err(|error| Error::invalid(format!("parameter {name}: {error}")))?;
    Ok(Some(time))
}

/// The media type of output.
pub(crate) fn content_type(version: Version, has_terminal: bool) -> &'static str {
    if !has_terminal && version >= WITH_FRAMES { FRAMES } else { RAW }
}

/// Translates the native stream of JSON lines. If lines are missing, a framed stream ends with an error.
fn pieces(
    lines: Lines<LogEntry>,
    form: Format,
) -> impl Stream<Item = Result<Bytes, BodyError>> + Send {
    let mut gaps: Vec<String> = Vec::new();
    translated(lines, move |line, out| {
        let Some(line) = line else {
            if form.has_frames && !gaps.is_empty() {
                let text = format!("some lines cannot be read: {}", gaps.join("; "));
                frame(FAILURE, text.as_bytes(), out);
            }
            return;
        };
        match line {
            Ok(LogEntry { error: Some(error), node_hostname, .. }) => {
                gaps.push(format!("{node_hostname}: {error}"));
            }
            Ok(entry) => form.put(&entry, out),
            Err(message) => gaps.push(message),
        }
    })
}

impl Format {
    fn put(&self, entry: &LogEntry, out: &mut BytesMut) {
        let is_error = entry.stream == "stderr";
        if !(if is_error { self.stderr } else { self.stdout }) {
            return;
        }
        let mut line = BytesMut::new();
        if self.timestamps {
            // Docker always prints nine decimals, and clients cut the time off by its length.
            let time = entry.at.to_string().replace('Z', "000000Z ");
            line.extend_from_slice(time.as_bytes());
        }
        if self.details {
            let task = entry.task.map(|task| task.to_string()).unwrap_or_default();
            let [node, service, task] = [
                ("node", entry.node.to_string()),
                ("service", self.service.to_string()),
                ("task", task),
            ]
            .map(|(kind, id)| format!("com.docker.swarm.{kind}.id={id}"));
            line.extend_from_slice(format!("{node},{service},{task} ").as_bytes());
        }
        match &entry.raw {
            Some(raw) => line.extend_from_slice(raw.as_slice()),
            None => line.extend_from_slice(entry.line.as_bytes()),
        }
        if !entry.partial {
            line.put_u8(b'\n');
        }
        match self.has_frames {
            true => frame(if is_error { STDERR } else { STDOUT }, &line, out),
            false => out.extend_from_slice(&line),
        }
    }
}

/// Appends a frame.
pub(crate) fn frame(stream: u8, data: &[u8], out: &mut BytesMut) {
    out.put_slice(&[stream, 0, 0, 0]);
    // Lines are far shorter than 4 GiB.
    out.put_u32(u32::try_from(data.len()).unwrap_or(u32::MAX));
    out.put_slice(data);
}

/// The lines that a request asks for.
pub(crate) fn query(query: &Query) -> Result<LogQuery, Error> {
    if !query.flag("stdout") && !query.flag("stderr") {
        return Err(Error::invalid("Bad parameters: you must choose at least one stream"));
    }
    let (since, until) = (time_parameter(query, "since")?, time_parameter(query, "until")?);
    // Negative numbers mean all lines.
    let tail = query.text("tail").filter(|tail| !tail.starts_with('-') && *tail != "all");
    let invalid = |text| {
        Error::invalid(format!("parameter tail: \"{text}\" is not a number of lines, or all"))
    };
    let tail = tail.map(|text| text.parse().ok().ok_or_else(|| invalid(text))).transpose()?;
    Ok(LogQuery { since, until, tail, container: None, follow: query.flag("follow") })
}

/// Responds with the `lines` of a service's tasks.
pub(crate) fn stream(
    call: &Call,
    lines: Lines<LogEntry>,
    service: ServiceId,
    has_terminal: bool,
) -> Reply {
    let [stdout, stderr, timestamps, details] =
        ["stdout", "stderr", "timestamps", "details"].map(|name| call.query.flag(name));
    let form = Format { service, has_frames: !has_terminal, stdout, stderr, timestamps, details };
    reply::stream(content_type(call.version, has_terminal), pieces(lines, form))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt as _;

    use serde_json::json;

    fn form() -> Format {
        Format {
            service: ServiceId::from_raw(1),
            has_frames: true,
            stdout: true,
            stderr: true,
            timestamps: false,
            details: false,
        }
    }

    fn line(stream: &str, text: &str, error: Option<&str>) -> LogEntry {
        let entry = json!({
            "At": "2026-01-31T12:00:00Z", "TaskID": "0000000000000000000000007", "TaskName": "web.1",
            "NodeID": "0000000000000000000000003", "NodeHostname": "alpha", "Stream": stream,
            "Line": text, "Error": error,
        });
        serde_json::from_value(entry).expect("is an entry")
    }

    async fn read(lines: &[LogEntry], form: Format) -> Vec<u8> {
        let lines = futures::stream::iter(Vec::from(lines)).map(Ok);
        let pieces = pieces(Lines(lines.boxed()), form).map(|piece| piece.expect("no error"));
        pieces.collect::<Vec<_>>().await.concat()
    }

    #[tokio::test]
    async fn lines_are_framed_and_missing_ones_end_the_stream_with_an_error() {
        let lines = [line("stdout", "hi", None), line("stderr", "oh", None)];
        assert_eq!(read(&lines, form()).await, b"\x01\0\0\0\0\0\0\x03hi\n\x02\0\0\0\0\0\0\x03oh\n");
        let raw = Format { has_frames: false, stderr: false, timestamps: true, ..form() };
        assert_eq!(read(&lines, raw).await, b"2026-01-31T12:00:00.000000000Z hi\n");
        let lost = [line("", "", Some("it is down"))];
        let read_lost = read(&lost, form()).await;
        assert_eq!(read_lost.first(), Some(&FAILURE));
        assert!(String::from_utf8_lossy(&read_lost).ends_with("alpha: it is down"));
        let details = read(&lines[..1], Format { details: true, ..form() }).await;
        let text = String::from_utf8_lossy(&details[8..]).into_owned();
        let (ids, rest) = text.split_once(' ').expect("a blank");
        assert_eq!(rest, "hi\n");
        assert!(ids.contains(",com.docker.swarm.task.id=0000000000000000000000007"), "{ids}");
    }

    #[test]
    fn times_have_the_forms_of_clients() {
        let read =
            |text: &str| time_parameter(&Query::parse(Some(&format!("since={text}"))), "since");
        let time = |text: &str| Ok(Timestamp::parse_rfc3339(text).ok());
        assert_eq!(read("1.5"), time("1970-01-01T00:00:01.500Z"));
        assert_eq!(read("61.000000001"), time("1970-01-01T00:01:01.000Z"));
        assert_eq!(read("2026-01-31T12:00:00Z"), time("2026-01-31T12:00:00.000Z"));
        assert_eq!((read("0"), read("")), (Ok(None), Ok(None)));
        assert!(read("yesterday").is_err());
    }
}
