//! Health checks in Docker's form.

use swarm_model::probe::{Check, Probe};
use swarm_model::template::literal;

/// Docker's defaults in milliseconds.
const INTERVAL: u64 = 30_000;
const TIMEOUT: u64 = 30_000;

/// The timing of a health check in milliseconds. 0 selects the default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Timing {
    /// Time between two checks.
    pub interval: u64,
    /// Time limit of a check.
    pub timeout: u64,
    /// Failures within this time after the start do not count.
    pub start_period: u64,
    /// Time between two checks before the first success.
    pub start_interval: u64,
    /// Number of consecutive failures after which the container is unhealthy.
    pub retries: u32,
}

impl Timing {
    /// The probe that runs `command`.
    pub fn probe(self, command: Vec<String>) -> Probe {
        let mut probe = Probe::new(Check::Command(command));
        probe.timeout_ms = if self.timeout > 0 { self.timeout } else { TIMEOUT };
        // Docker measures the interval from the end of a check, whereas swarm measures it from the start. The
        // interval is therefore raised to at least the timeout.
        let interval = if self.interval > 0 { self.interval } else { INTERVAL };
        probe.interval_ms = interval.max(probe.timeout_ms);
        probe.start_period_ms = self.start_period;
        if self.start_interval > 0 {
            probe.start_interval_ms = self.start_interval;
        }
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
