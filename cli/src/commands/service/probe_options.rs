//! The probe options of `service create` and `service update`: health, readiness and draining.

use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use clap::builder::RangedU64ValueParser;
use swarm_manifest::duration;
use swarm_model::probe::{Check, PROBE_RETRIES_MAX, Probe, ProbeTiming};
use swarm_model::runtime::RuntimeSpec;
use swarm_model::task_template::TaskTemplate;

use crate::exit::Failure;

/// The path and port of an HTTP probe.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Target {
    path: String,
    port: u16,
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let hint = || format!("\"{text}\" is not PATH:PORT: write it like /healthz:8080 or :8080");
        let (path, port) = text.rsplit_once(':').unwrap_or(("", text));
        let port = port.parse().ok().filter(|port| *port > 0).ok_or_else(hint)?;
        match path {
            "" => Ok(Self { path: "/".to_owned(), port }),
            path if path.starts_with('/') => Ok(Self { path: path.to_owned(), port }),
            _ => Err(hint()),
        }
    }
}

fn port(text: &str) -> Result<u16, String> {
    let port = text.parse().ok().filter(|port| *port > 0);
    port.ok_or_else(|| format!("\"{text}\" is not a port: use a number from 1 to 65535"))
}

fn retries() -> RangedU64ValueParser<u32> {
    RangedU64ValueParser::new().range(1..=u64::from(PROBE_RETRIES_MAX))
}

/// Options for probes. An absent option changes nothing.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Health")]
pub(super) struct ProbeOptions {
    /// Disable the health probe, including the image's probe
    #[arg(long)]
    no_healthcheck: bool,
    /// Remove the readiness probe
    #[arg(long)]
    no_readycheck: bool,
    /// Health probe: a shell command inside the task, healthy if its exit code is 0
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["health_http", "health_tcp"])]
    health_cmd: Option<String>,
    /// Health probe: an HTTP GET, healthy if the status is 200 to 399
    #[arg(long, value_name = "[PATH]:PORT", conflicts_with = "health_tcp")]
    health_http: Option<Target>,
    /// Health probe: a TCP connection, healthy if the port accepts it
    #[arg(long, value_name = "PORT", value_parser = port)]
    health_tcp: Option<u16>,
    /// Time between two health probes [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    health_interval: Option<Duration>,
    /// Time limit of a health probe; after it, the probe has failed [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    health_timeout: Option<Duration>,
    /// Consecutive failures that make a task unhealthy; an unhealthy task is stopped [default: 3]
    #[arg(long, value_name = "N", value_parser = retries())]
    health_retries: Option<u32>,
    /// Time after the start in which failures do not count [default: 0s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    health_start_period: Option<Duration>,
    /// Longest time between probes before the first success [default: 1s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    health_start_interval: Option<Duration>,
    /// Readiness probe: a shell command inside the task, ready if its exit code is 0
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["ready_http", "ready_tcp"])]
    ready_cmd: Option<String>,
    /// Readiness probe: an HTTP GET, ready if the status is 200 to 399
    #[arg(long, value_name = "[PATH]:PORT", conflicts_with = "ready_tcp")]
    ready_http: Option<Target>,
    /// Readiness probe: a TCP connection, ready if the port accepts it
    #[arg(long, value_name = "PORT", value_parser = port)]
    ready_tcp: Option<u16>,
    /// Time between two readiness probes [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    ready_interval: Option<Duration>,
    /// Time limit of a readiness probe; after it, the probe has failed [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    ready_timeout: Option<Duration>,
    /// Consecutive failures that make a task not ready [default: 3]
    #[arg(long, value_name = "N", value_parser = retries())]
    ready_retries: Option<u32>,
    /// Time after the start in which failures of the readiness probe do not count [default: 0s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    ready_start_period: Option<Duration>,
    /// Longest time between readiness probes before the first success [default: 1s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    ready_start_interval: Option<Duration>,
    /// Count a task as running only once it has been ready, so that updates wait for readiness [default: false]
    #[arg(long, value_name = "true|false", num_args = 0..=1)]
    #[arg(require_equals = true, default_missing_value = "true")]
    wait_for_ready: Option<bool>,
    /// Time between marking a task as not ready and sending its stop signal [default: 0s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    drain_delay: Option<Duration>,
}

/// The options for one probe.
struct Given {
    name: &'static str,
    check: Option<Check>,
    interval: Option<Duration>,
    timeout: Option<Duration>,
    retries: Option<u32>,
    start_period: Option<Duration>,
    start_interval: Option<Duration>,
}

/// The check from the options. As in Docker, a command is run by a shell.
fn check(command: Option<String>, http: Option<Target>, tcp: Option<u16>) -> Option<Check> {
    let command =
        command.map(|text| Check::Command(vec!["/bin/sh".to_owned(), "-c".to_owned(), text]));
    let http = http.map(|Target { path, port }| Check::Http { path, port });
    command.or(http).or(tcp.map(|port| Check::Tcp { port }))
}

impl Given {
    /// Applies the options to the health probe. If a container has no probe of its own and no check is given, the
    /// options apply to the health check of its image.
    fn apply_to_health(self, template: &mut TaskTemplate) -> Result<(), Failure> {
        if let RuntimeSpec::Container(container) = &mut template.runtime
            && template.health.is_none()
            && !container.no_healthcheck
        {
            let old = container.health_timing.take().unwrap_or_default();
            let Some(check) = &self.check else {
                container.health_timing = self.timing(old).non_empty();
                return Ok(());
            };
            // Earlier options stay in effect, as they do when the check of any other probe is replaced.
            template.health = Some(old.applied_to(Probe::new(check.clone())));
        } else if let RuntimeSpec::Container(container) = &mut template.runtime {
            // A setting that is given no longer comes from the image.
            container.health_timing = container.health_timing.map(|old| self.timing(old));
        }
        self.apply(&mut template.health)
    }

    /// `old` with the settings that are given.
    fn timing(&self, old: ProbeTiming) -> ProbeTiming {
        let or = |span: Option<Duration>, kept: u64| span.map_or(kept, duration::millis);
        ProbeTiming {
            interval_ms: or(self.interval, old.interval_ms),
            timeout_ms: or(self.timeout, old.timeout_ms),
            retries: self.retries.unwrap_or(old.retries),
            start_period_ms: or(self.start_period, old.start_period_ms),
            start_interval_ms: or(self.start_interval, old.start_interval_ms),
        }
    }

    fn apply(self, probe: &mut Option<Probe>) -> Result<(), Failure> {
        let Self { name, check, interval, timeout, retries, start_period, start_interval } = self;
        let spans = [interval, timeout, start_period, start_interval];
        if probe.is_none() && check.is_none() {
            if retries.is_none() && spans.iter().all(Option::is_none) {
                return Ok(());
            }
            let message = format!(
                "the service has no {name} probe: give --{name}-cmd, --{name}-http or --{name}-tcp, \
                 too"
            );
            return Err(Failure::usage(message));
        }
        let old = match (probe.take(), check) {
            (Some(old), Some(check)) => Probe { check, ..old },
            (Some(old), None) => old,
            (None, Some(check)) => Probe::new(check),
            (None, None) => return Ok(()),
        };
        let millis = |span: Option<Duration>| span.map(duration::millis);
        let interval_ms = millis(interval).unwrap_or(old.interval_ms);
        // If the user shortened the interval but gave no timeout, the timeout is shortened to match the interval.
        // Docker's timing allows a longer timeout.
        let kept_timeout_ms =
            if old.docker_timing { old.timeout_ms } else { old.timeout_ms.min(interval_ms) };
        *probe = Some(Probe {
            interval_ms,
            timeout_ms: millis(timeout).unwrap_or(kept_timeout_ms),
            retries: retries.unwrap_or(old.retries),
            start_period_ms: millis(start_period).unwrap_or(old.start_period_ms),
            start_interval_ms: millis(start_interval).unwrap_or(old.start_interval_ms),
            ..old
        });
        Ok(())
    }
}

impl ProbeOptions {
    /// Applies the options to `template`.
    ///
    /// # Errors
    /// When settings of a probe are given, but the service has no such probe.
    pub(super) fn apply(self, template: &mut TaskTemplate) -> Result<(), Failure> {
        if self.no_healthcheck {
            template.health = None;
            if let RuntimeSpec::Container(container) = &mut template.runtime {
                container.no_healthcheck = true;
                container.health_timing = None;
            }
        }
        if self.no_readycheck {
            template.ready = None;
        }
        Given {
            name: "health",
            check: check(self.health_cmd, self.health_http, self.health_tcp),
            interval: self.health_interval,
            timeout: self.health_timeout,
            retries: self.health_retries,
            start_period: self.health_start_period,
            start_interval: self.health_start_interval,
        }
        .apply_to_health(template)?;
        Given {
            name: "ready",
            check: check(self.ready_cmd, self.ready_http, self.ready_tcp),
            interval: self.ready_interval,
            timeout: self.ready_timeout,
            retries: self.ready_retries,
            start_period: self.ready_start_period,
            start_interval: self.ready_start_interval,
        }
        .apply(&mut template.ready)?;
        template.wait_for_ready = self.wait_for_ready.unwrap_or(template.wait_for_ready);
        if let Some(delay) = self.drain_delay {
            template.drain_delay_ms = duration::millis(delay);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timing_without_a_check_applies_to_the_health_check_of_the_image() {
        let changed = |options: ProbeOptions, old: &TaskTemplate| {
            let mut template = old.clone();
            options.apply(&mut template).expect("is valid");
            template
        };
        let timing = |it: &TaskTemplate| it.runtime.container().and_then(|it| it.health_timing);
        let none = ProbeOptions::default;
        let runtime = RuntimeSpec::Container(Box::default());
        let plain = TaskTemplate { runtime, ..TaskTemplate::default() };
        assert_eq!(changed(none(), &plain), plain);
        let health_start_period = Some(Duration::from_secs(50));
        let first = changed(ProbeOptions { health_start_period, ..none() }, &plain);
        let both = changed(ProbeOptions { health_retries: Some(9), ..none() }, &first);
        let want = ProbeTiming { start_period_ms: 50_000, retries: 9, ..ProbeTiming::default() };
        assert_eq!((timing(&both), both.health.is_some()), (Some(want), false));
        let own = changed(ProbeOptions { health_tcp: Some(80), ..none() }, &both);
        assert_eq!(timing(&own), None);
        assert_eq!(own.health.map(|it| (it.start_period_ms, it.retries)), Some((50_000, 9)));
        assert_eq!(timing(&changed(ProbeOptions { no_healthcheck: true, ..none() }, &both)), None);
        let of_stack = TaskTemplate { health: Some(want.docker_probe(vec!["ok".into()])), ..both };
        let given = changed(ProbeOptions { health_retries: Some(3), ..none() }, &of_stack);
        assert_eq!(timing(&given), Some(ProbeTiming { retries: 3, ..want }));
    }

    #[test]
    fn targets_are_path_and_port() {
        let is = |text: &str, path: &str, port| {
            assert_eq!(text.parse(), Ok(Target { path: path.to_owned(), port }), "{text}");
        };
        is("/healthz:8080", "/healthz", 8080);
        is(":8080", "/", 8080);
        is("8080", "/", 8080);
        is("/a:b:80", "/a:b", 80);
        for text in ["", "/healthz", ":0", "/:65536", "healthz:80", "http://x:80", "/x:"] {
            let refused = text.parse::<Target>().expect_err(text);
            assert!(refused.contains("PATH:PORT"), "{refused}");
        }
        assert_eq!(port("80"), Ok(80));
        assert!(port("0").is_err() && port("http").is_err());
    }
}
