//! Health checks in Docker's form.

use swarm_model::probe::{Check, PROBE_INTERVAL_MIN_MS, Probe};
use swarm_model::template::literal;

/// Docker's defaults in milliseconds.
const INTERVAL: u64 = 30_000;
const TIMEOUT: u64 = 30_000;
const START_INTERVAL: u64 = 5000;

/// The timing of a health check in milliseconds. 0 selects the default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Timing {
    /// Time between two checks.
    pub interval: u64,
    /// Time limit of a check.
    pub timeout: u64,
    /// Failures within this time after the start do not count.
    pub start_period: u64,
    /// Time between two checks during the start period, until the first success.
    pub start_interval: u64,
    /// Number of consecutive failures after which the container is unhealthy.
    pub retries: u32,
}

impl Timing {
    /// The probe that runs `command` with Docker's timing. Intervals are raised to the shortest one allowed.
    pub fn probe(self, command: Vec<String>) -> Probe {
        let or = |given: u64, default: u64| if given > 0 { given } else { default };
        let mut probe = Probe {
            interval_ms: or(self.interval, INTERVAL).max(PROBE_INTERVAL_MIN_MS),
            timeout_ms: or(self.timeout, TIMEOUT),
            start_period_ms: self.start_period,
            start_interval_ms: or(self.start_interval, START_INTERVAL).max(PROBE_INTERVAL_MIN_MS),
            docker_timing: true,
            ..Probe::new(Check::Command(command))
        };
        if self.retries > 0 {
            probe.retries = self.retries;
        }
        probe
    }
}

/// The command that runs `text` in a shell.
pub fn shell(text: &str) -> Vec<String> {
    ["/bin/sh", "-c", &literal(text)].map(str::to_owned).to_vec()
}

/// The command of a health check, given like `["CMD", "check", "--fast"]` or `["CMD-SHELL", "check && true"]`;
/// `None` for no check at all.
///
/// # Errors
/// When `test` has none of these forms.
pub fn command(test: &[String]) -> Result<Option<Vec<String>>, String> {
    let Some((kind, rest)) = test.split_first() else { return Ok(None) };
    match (kind.as_str(), rest) {
        ("NONE", _) => Ok(None),
        ("CMD", [_, ..]) => Ok(Some(rest.iter().map(|word| literal(word)).collect())),
        ("CMD-SHELL", [text]) => Ok(Some(shell(text))),
        _ => Err("the list must be CMD followed by a program, or CMD-SHELL followed by one string"
            .to_owned()),
    }
}
