//! Probes: how a node checks the health of a running task, and the results.
//!
//! Plain data and its validation; the node runs the probes.

use serde::{Deserialize, Serialize};

use crate::spec_error::SpecError;
use crate::template;

/// Upper limit for each duration in a probe's settings. It also limits `drain_delay_ms` in a task template.
pub const PROBE_TIME_MAX_MS: u64 = 24 * 3600 * 1000;
/// The shortest interval between two probes.
pub const PROBE_INTERVAL_MIN_MS: u64 = 100;
/// Upper limit for a probe's number of consecutive failures.
pub const PROBE_RETRIES_MAX: u32 = 10_000;
/// The longest path of an HTTP probe, in bytes.
pub const PROBE_PATH_MAX: usize = 1024;
/// The longest output of a probe that is kept, in bytes.
pub const PROBE_TEXT_MAX: usize = 256;

/// The check of a probe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Check {
    /// A command that must exit with code 0. It runs like the task's own program (same user, directory,
    /// environment and limits). Templates are expanded.
    Command(Vec<String>),
    /// A GET request to the task's address that must be answered with a status from 200 to 399.
    Http {
        /// The path, with its leading slash.
        #[serde(rename = "Path")]
        path: String,
        /// The port.
        #[serde(rename = "Port")]
        port: u16,
    },
    /// The task's address must accept a connection.
    Tcp {
        /// The port.
        #[serde(rename = "Port")]
        port: u16,
    },
    /// A request with more settings.
    Request(Box<ProbeRequest>),
}

/// A check over the network.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct ProbeRequest {
    /// The protocol.
    pub scheme: ProbeScheme,
    /// A name or address to which the node connects instead of the task.
    pub host: Option<String>,
    /// The port.
    pub port: u16,
    /// The path with its leading slash, or the name of a gRPC service.
    pub path: String,
    /// HTTP headers, each as `Name: value`.
    pub headers: Vec<String>,
}

/// The protocol of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum ProbeScheme {
    /// A GET request that must be answered with a status from 200 to 399.
    #[default]
    Http,
    /// The same over TLS. The certificate is not verified.
    Https,
    /// gRPC's health check, without TLS.
    Grpc,
    /// A connection.
    Tcp,
}

impl ProbeRequest {
    /// The host, unless the request goes to the task itself.
    pub fn other_host(&self) -> Option<&str> {
        self.host.as_deref().filter(|it| !matches!(*it, "" | "localhost" | "127.0.0.1" | "::1"))
    }

    fn validate(&self, field: &str) -> Result<(), SpecError> {
        let path = match self.scheme {
            ProbeScheme::Http | ProbeScheme::Https => self.path.clone(),
            ProbeScheme::Grpc | ProbeScheme::Tcp => format!("/{}", self.path),
        };
        if self.headers.iter().chain(&self.host).any(|it| it.contains(['\r', '\n', '\0']))
            || self.headers.iter().any(|it| !it.contains(':'))
        {
            return Err(SpecError::new(
                field,
                "the host is one line, and a header is one line like `Name: value`",
            ));
        }
        Check::Http { path, port: self.port }.validate(field)
    }
}

/// A probe: its check, its timing, and its thresholds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Probe {
    /// The check.
    pub check: Check,
    /// Time from the start of one probe to the start of the next. With `DockerTiming`, it counts from the end.
    #[serde(default = "default_interval")]
    pub interval_ms: u64,
    /// Time limit of a probe. A probe that exceeds it fails, and its processes are killed.
    #[serde(default = "default_timeout")]
    pub timeout_ms: u64,
    /// Number of consecutive failed probes, one interval apart, after which the task is unhealthy.
    #[serde(default = "default_retries")]
    pub retries: u32,
    /// Failures within this time after the start do not count.
    #[serde(default)]
    pub start_period_ms: u64,
    /// Until a probe succeeds for the first time, the interval between two probes is at most this long.
    #[serde(default = "default_start_interval")]
    pub start_interval_ms: u64,
    /// Whether probes run when Docker would run them. The first probe waits for one interval, or for one start
    /// interval if there is a start period. Each pause counts from the end of the previous probe, so the timeout
    /// may be longer than the interval.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub docker_timing: bool,
    /// No probe runs within this time after the start. Only in pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
    /// Number of consecutive successes after which a container is ready; 1 when unset. Only in pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successes: Option<u32>,
    /// Replaces the grace period when this probe stops its container. Only in pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u64>,
}

fn default_interval() -> u64 {
    10_000
}

fn default_timeout() -> u64 {
    5000
}

fn default_retries() -> u32 {
    3
}

fn default_start_interval() -> u64 {
    1000
}

impl Probe {
    /// A probe of `check` with the default timing.
    pub fn new(check: Check) -> Self {
        Self {
            check,
            interval_ms: default_interval(),
            timeout_ms: default_timeout(),
            retries: default_retries(),
            start_period_ms: 0,
            start_interval_ms: default_start_interval(),
            docker_timing: false,
            delay_ms: None,
            successes: None,
            grace_ms: None,
        }
    }

    /// Whether the probe has settings that only pods support.
    pub fn needs_pod(&self) -> bool {
        self.delay_ms.or(self.grace_ms).is_some() || self.successes.is_some()
    }

    /// Whether the probe needs the network to reach the task.
    pub(crate) fn asks_the_network(&self) -> bool {
        match self.check {
            Check::Command(_) => false,
            Check::Http { .. } | Check::Tcp { .. } | Check::Request(_) => true,
        }
    }

    /// Checks the rules that the types cannot express. `field` is the probe's name in the spec.
    ///
    /// # Errors
    /// The first invalid field.
    pub(crate) fn validate(&self, field: &str) -> Result<(), SpecError> {
        let refused = |name: &str, reason: String| {
            let field = format!("{field}.{name}");
            Err(SpecError::new(&field, reason))
        };
        self.check.validate(&format!("{field}.Check"))?;
        for (name, span) in
            [("IntervalMs", self.interval_ms), ("StartIntervalMs", self.start_interval_ms)]
        {
            if !(PROBE_INTERVAL_MIN_MS..=PROBE_TIME_MAX_MS).contains(&span) {
                return refused(name, format!("must be from 100 ms to 24 h, not {span} ms"));
            }
        }
        if self.timeout_ms == 0 {
            return refused("TimeoutMs", "must be above 0".to_owned());
        }
        if self.docker_timing && self.timeout_ms > PROBE_TIME_MAX_MS {
            return refused("TimeoutMs", "must be at most 24 h".to_owned());
        }
        if !self.docker_timing && self.timeout_ms > self.interval_ms {
            let (timeout, interval) = (self.timeout_ms, self.interval_ms);
            let reason = format!(
                "{timeout} ms is longer than the interval of {interval} ms: a probe has to end \
                 before the next one begins"
            );
            return refused("TimeoutMs", reason);
        }
        for (name, span) in [("DelayMs", self.delay_ms), ("GraceMs", self.grace_ms)] {
            if span > Some(PROBE_TIME_MAX_MS) {
                return refused(name, "must be at most 24 h".to_owned());
            }
        }
        if self.start_period_ms > PROBE_TIME_MAX_MS {
            return refused("StartPeriodMs", "must be at most 24 h".to_owned());
        }
        if !(1..=PROBE_RETRIES_MAX).contains(&self.retries) {
            let reason = format!("must be from 1 to {PROBE_RETRIES_MAX}, not {}", self.retries);
            return refused("Retries", reason);
        }
        Ok(())
    }
}

/// Settings that replace those of another probe, such as the health check of an image. A field that is 0 replaces
/// nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct ProbeTiming {
    /// Time between two probes.
    pub interval_ms: u64,
    /// Time limit of a probe.
    pub timeout_ms: u64,
    /// Number of consecutive failed probes after which the task is unhealthy.
    pub retries: u32,
    /// Failures within this time after the start do not count.
    pub start_period_ms: u64,
    /// Time between two probes before the first success.
    pub start_interval_ms: u64,
}

impl ProbeTiming {
    /// Docker's defaults.
    pub const DOCKER: Self = Self {
        interval_ms: 30_000,
        timeout_ms: 30_000,
        retries: 3,
        start_period_ms: 0,
        start_interval_ms: 5000,
    };

    /// The probe that runs `command` with Docker's timing. Fields that are 0 get Docker's defaults.
    pub fn docker_probe(self, command: Vec<String>) -> Probe {
        let probe = Probe { docker_timing: true, ..Probe::new(Check::Command(command)) };
        self.applied_to(Self::DOCKER.applied_to(probe))
    }

    /// `probe`, which was made from these settings, with the values of `image` in place of Docker's defaults.
    pub fn inherit(self, image: Self, probe: Probe) -> Probe {
        let of_image = |field: fn(Self) -> u64, own: u64| {
            let is_default = probe.docker_timing && field(self) == 0 && own == field(Self::DOCKER);
            if is_default { field(image) } else { 0 }
        };
        let retries = of_image(|it| it.retries.into(), probe.retries.into());
        let inherited = Self {
            interval_ms: of_image(|it| it.interval_ms, probe.interval_ms),
            timeout_ms: of_image(|it| it.timeout_ms, probe.timeout_ms),
            retries: retries.try_into().unwrap_or_default(),
            start_period_ms: of_image(|it| it.start_period_ms, probe.start_period_ms),
            start_interval_ms: of_image(|it| it.start_interval_ms, probe.start_interval_ms),
        };
        inherited.applied_to(probe)
    }

    /// `None` if no field is set.
    pub fn non_empty(self) -> Option<Self> {
        (self != Self::default()).then_some(self)
    }

    /// `probe` with the fields that are set here. Intervals are raised to the shortest one allowed.
    pub fn applied_to(self, probe: Probe) -> Probe {
        let or = |given: u64, kept: u64| if given > 0 { given } else { kept };
        let interval = |given: u64, kept: u64| or(given, kept).max(PROBE_INTERVAL_MIN_MS);
        Probe {
            interval_ms: interval(self.interval_ms, probe.interval_ms),
            timeout_ms: or(self.timeout_ms, probe.timeout_ms),
            retries: if self.retries > 0 { self.retries } else { probe.retries },
            start_period_ms: or(self.start_period_ms, probe.start_period_ms),
            start_interval_ms: interval(self.start_interval_ms, probe.start_interval_ms),
            ..probe
        }
    }

    /// Checks the limits of the fields. `field` is the name of these settings in the spec.
    ///
    /// # Errors
    /// The first invalid field.
    pub(crate) fn validate(self, field: &str) -> Result<(), SpecError> {
        // The other probe's interval is not known yet, so the timeout may be longer, as with Docker's timing.
        let valid = Probe { docker_timing: true, ..Probe::new(Check::Tcp { port: 1 }) };
        self.applied_to(valid).validate(field)
    }
}

impl Check {
    /// The words of a command.
    pub fn command_mut(&mut self) -> Option<&mut Vec<String>> {
        match self {
            Self::Command(words) => Some(words),
            Self::Http { .. } | Self::Tcp { .. } | Self::Request(_) => None,
        }
    }

    /// Total size of the check's strings, in bytes.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Self::Command(words) => words.iter().map(|word| word.len() + 1).sum(),
            Self::Http { path, .. } => path.len(),
            Self::Tcp { .. } => 0,
            Self::Request(it) => {
                it.headers.iter().chain(&it.host).chain([&it.path]).map(String::len).sum()
            }
        }
    }

    pub(crate) fn validate(&self, field: &str) -> Result<(), SpecError> {
        let refused = |reason: String| Err(SpecError::new(field, reason));
        match self {
            Self::Command(words) => {
                if words.first().is_none_or(String::is_empty) {
                    return refused("must name a program".to_owned());
                }
                for word in words {
                    if word.contains('\0') {
                        return refused("must not contain a NUL byte".to_owned());
                    }
                    template::check(word)
                        .map_err(|error| SpecError::new(field, error.to_string()))?;
                }
                Ok(())
            }
            Self::Request(request) => request.validate(field),
            Self::Http { port: 0, .. } | Self::Tcp { port: 0 } => {
                refused("0 is not a port: use the one on which the task listens".to_owned())
            }
            Self::Http { path, .. } if !path.starts_with('/') => {
                refused(format!("the path \"{path}\" must begin with a slash"))
            }
            Self::Http { path, .. } if path.len() > PROBE_PATH_MAX => refused(format!(
                "a path of {} bytes is longer than the {PROBE_PATH_MAX} allowed",
                path.len()
            )),
            Self::Http { path, .. } if !path.bytes().all(|byte| byte.is_ascii_graphic()) => {
                refused(format!("the path {path:?} must be URL-encoded: ASCII without spaces"))
            }
            Self::Http { .. } | Self::Tcp { .. } => Ok(()),
        }
    }
}

/// The result of a task's health probe, in Docker's terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum HealthState {
    /// The task has no health probe.
    None,
    /// The probe has not succeeded yet.
    Starting,
    /// The probe succeeds.
    Healthy,
    /// The probe has failed too often: the task is stopped.
    Unhealthy,
}

impl HealthState {
    /// Whether the task is healthy, or has no health probe.
    pub fn is_passing(self) -> bool {
        matches!(self, Self::None | Self::Healthy)
    }
}

/// The results of a task's probes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Health {
    /// The result of the health probe.
    pub status: HealthState,
    /// Whether the task may receive traffic.
    pub ready: bool,
    /// Why the task is not healthy or not ready; empty if it is healthy and ready.
    pub message: String,
}

impl Health {
    /// Shortens the message to the allowed length.
    pub(crate) fn shorten(&mut self) {
        self.message.truncate(self.message.floor_char_boundary(PROBE_TEXT_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn http(path: &str, port: u16) -> Check {
        Check::Http { path: path.to_owned(), port }
    }

    #[test]
    fn invalid_fields_are_refused_by_name() {
        let check = |change: &dyn Fn(&mut Probe), expect: Option<&str>| {
            let mut probe = Probe::new(http("/healthz", 80));
            change(&mut probe);
            let refused = probe.validate("HealthCheck").err().map(|error| error.field);
            assert_eq!(refused.as_deref(), expect, "{probe:?}");
        };
        check(&|_| {}, None);
        check(&|it| it.timeout_ms = 10_000, None);
        check(&|it| it.timeout_ms = 10_001, Some("HealthCheck.TimeoutMs"));
        check(&|it| (it.docker_timing, it.timeout_ms) = (true, 10_001), None);
        let too_long = (true, PROBE_TIME_MAX_MS + 1);
        check(&|it| (it.docker_timing, it.timeout_ms) = too_long, Some("HealthCheck.TimeoutMs"));
        check(&|it| it.timeout_ms = 0, Some("HealthCheck.TimeoutMs"));
        check(&|it| it.retries = 0, Some("HealthCheck.Retries"));
        check(&|it| it.interval_ms = 99, Some("HealthCheck.IntervalMs"));
        check(&|it| it.start_interval_ms = 0, Some("HealthCheck.StartIntervalMs"));
        check(&|it| it.start_period_ms = u64::MAX, Some("HealthCheck.StartPeriodMs"));
        let is = |check: Check| move |it: &mut Probe| it.check = check.clone();
        for wrong in [
            http("/", 0),
            http("healthz", 80),
            http("/a b", 80),
            http("/ä", 80),
            http(&"/".repeat(PROBE_PATH_MAX + 1), 80),
            Check::Tcp { port: 0 },
            Check::Command(Vec::new()),
            Check::Command(vec![String::new()]),
            Check::Command(vec!["a".to_owned(), "\0".to_owned()]),
            Check::Command(vec!["{{.Nope}}".to_owned()]),
        ] {
            check(&is(wrong), Some("HealthCheck.Check"));
        }
        check(&is(Check::Command(vec!["check".to_owned(), "{{.Task.Slot}}".to_owned()])), None);
    }

    #[test]
    fn timing_has_the_limits_of_a_probe() {
        let check = |timing: ProbeTiming| timing.validate("T").err().map(|error| error.field);
        let unset = ProbeTiming::default();
        assert_eq!(check(ProbeTiming { interval_ms: 1, timeout_ms: 60_000, ..unset }), None);
        let refused = check(ProbeTiming { start_period_ms: u64::MAX, ..unset });
        assert_eq!(refused.as_deref(), Some("T.StartPeriodMs"));
    }

    #[test]
    fn json_takes_defaults_and_reads_as_documented() {
        let text = r#"{"Check":{"Http":{"Path":"/","Port":80}}}"#;
        let probe: Probe = serde_json::from_str(text).expect("a valid probe");
        assert_eq!(probe, Probe::new(http("/", 80)));
        let text = r#"{"Check":{"Command":["true"]},"Retries":1}"#;
        assert!(serde_json::from_str::<Probe>(text).is_ok_and(|probe| probe.retries == 1));
        let health = Health { status: HealthState::Healthy, ready: true, message: String::new() };
        let text = serde_json::to_string(&health).expect("is written");
        assert_eq!(text, r#"{"Status":"healthy","Ready":true,"Message":""}"#);
    }
}
