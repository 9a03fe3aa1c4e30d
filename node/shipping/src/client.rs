//! One request to a sink, and what its answer means.

use std::io;
use std::time::Duration;

use swarm_model::log_sink::LogFormat;
use swarm_web::{Web, WebAnswer, WebUrl};
use tokio::time::timeout;

use crate::record::{Host, Record};
use crate::target::Target;
use crate::{json, syslog};

/// The time for a request.
const DEADLINE: Duration = Duration::from_secs(20);

/// Why a sink has not taken all records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// Send the same records again later.
    Unavailable {
        /// The reason.
        why: String,
        /// The pause that the sink asks for.
        retry_after: Option<Duration>,
    },
    /// Either the sink is broken, or it cannot process one of the records.
    Failed {
        /// The reason.
        why: String,
    },
    /// Send fewer bytes at once.
    TooLarge,
    /// Do not send these records again.
    Rejected {
        /// The number of records that the sink has not stored.
        lines: usize,
        /// The reason.
        why: String,
    },
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        let why = match error.to_string() {
            why if why.contains("unknown authority") => {
                "its CA is unknown: see `swarm log-sink update --ca`".to_owned()
            }
            why => why,
        };
        Self::Unavailable { why, retry_after: None }
    }
}

/// The way to a sink.
pub trait Deliver: Send {
    /// Sends records in one request.
    fn deliver(&mut self, records: &[Record]) -> impl Future<Output = Result<(), Fault>> + Send;
}

/// The client of a real sink.
#[derive(Debug)]
pub struct Client {
    format: LogFormat,
    target: Target,
    url: WebUrl,
    host: Host,
    web: Web,
}

impl Client {
    /// A client that has not connected yet.
    ///
    /// # Errors
    /// See [`Target::check`].
    pub fn new(format: LogFormat, target: Target, host: Host) -> Result<Self, String> {
        Ok(Self {
            format,
            url: target.check(format)?,
            web: Web::new(&target.authorities),
            target,
            host,
        })
    }

    fn judge(
        &self,
        WebAnswer { status, retry_after, body, .. }: WebAnswer,
        lines: usize,
    ) -> Result<(), Fault> {
        let explained = |start: &str, text: &str| match self.target.quote(&self.url, text).as_str()
        {
            "" => start.to_owned(),
            text => format!("{start}: {text}"),
        };
        let (start, text) = (format!("it answers {status}"), String::from_utf8_lossy(&body));
        let why = match status {
            // Loki has stored nothing, although the status is one of success.
            260 => explained("it blocks ingestion (260)", &text),
            200..300 => {
                let Some((lines, text)) = json::otlp_rejections(&body) else { return Ok(()) };
                return Err(Fault::Rejected { lines, why: explained("it rejects lines", &text) });
            }
            // Go's server and nginx answer so. The lines are not at fault.
            400 if text.contains("HTTP request") && text.contains(" HTTPS ") => {
                "it needs HTTPS".to_owned()
            }
            400 | 422 => return Err(Fault::Rejected { lines, why: explained(&start, &text) }),
            413 => return Err(Fault::TooLarge),
            500 => return Err(Fault::Failed { why: explained(&start, &text) }),
            300..400 => format!("{start}, and redirects are not followed: give the final URL"),
            401 | 403 => explained(&format!("it refuses the credentials ({status})"), &text),
            404 | 405 => format!("{start}: check the path of the URL"),
            _ => explained(&start, &text),
        };
        Err(Fault::Unavailable { why, retry_after })
    }
}

impl Deliver for Client {
    async fn deliver(&mut self, records: &[Record]) -> Result<(), Fault> {
        let body = match self.format {
            LogFormat::Loki => json::loki(&self.host, records),
            LogFormat::Otlp => json::otlp(&self.host, records),
            LogFormat::Syslog => {
                let send =
                    Box::pin(syslog::send(&self.web, &self.url, &self.host, records, DEADLINE));
                let late = |_late| io::Error::new(io::ErrorKind::TimedOut, "no answer within 20 s");
                return Ok(timeout(DEADLINE, send).await.map_err(late)??);
            }
        };
        let mut headers: Vec<_> = self.target.headers.clone().into_iter().collect();
        headers.push(("content-type".to_owned(), "application/json".to_owned()));
        let answer = self
            .web
            .post(&self.target.endpoint(self.format), &headers, body.into(), DEADLINE)
            .await?;
        self.judge(answer, records.len())
    }
}
