//! The `--autoscale` option of `service create` and `service update`. This module also checks that a number of
//! replicas is within the autoscaling bounds.

use std::time::Duration;

use clap::Args;
use swarm_manifest::duration;
use swarm_model::autoscale::{Autoscale, DEFAULT_WINDOW_MS};
use swarm_model::service::{ServiceMode, ServiceSpec};

use crate::exit::Failure;

/// The default target for CPU use, in percent.
const CPU_PERCENT: u32 = 70;

/// The value of the option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Autoscaling {
    /// The number of tasks is set by users.
    Off,
    /// The number of tasks is adjusted to their CPU use.
    On(Given),
}

/// The settings that the user gave in `--autoscale`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Given {
    min: Option<u32>,
    max: Option<u32>,
    cpu: Option<u32>,
    window: Option<Duration>,
}

const HINT: &str = "write it like min=1,max=10,cpu=70%,window=5m, or none";

fn parse(text: &str) -> Result<Autoscaling, String> {
    if text == "none" {
        return Ok(Autoscaling::Off);
    }
    let mut given = Given::default();
    for part in text.split(',') {
        let wrong = || format!("\"{part}\" is not understood: {HINT}");
        let (key, value) = part.split_once('=').ok_or_else(wrong)?;
        let number = |text: &str| text.parse::<u32>().map_err(|_nan| wrong());
        let before = match key {
            "min" => given.min.replace(number(value)?).is_some(),
            "max" => given.max.replace(number(value)?).is_some(),
            "cpu" => given.cpu.replace(number(value.trim_end_matches('%'))?).is_some(),
            "window" => given.window.replace(duration::parse(value)?).is_some(),
            _ => return Err(wrong()),
        };
        if before {
            return Err(format!("{key} is given twice"));
        }
    }
    Ok(Autoscaling::On(given))
}

// Autoscaling. Settings that are not given keep their values.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(super) struct AutoscaleOptions {
    /// Adjust the number of tasks to their CPU use, between min and max; none disables it
    #[arg(long, value_name = "min=N,max=N,cpu=N%,window=DURATION", value_parser = parse)]
    #[arg(
        long_help = "Adjust the number of tasks to their CPU use. cpu is the target use per task, \
        70% by default. The percentage refers to the CPU reservation if there is one, otherwise to \
        the CPU limit, or to one CPU if neither is set. min (default 1) and max limit the number \
        of tasks. Tasks are added at once, and removed once they have not been needed for a whole \
        window (default 5m). none turns autoscaling off"
    )]
    autoscale: Option<Autoscaling>,
}

impl AutoscaleOptions {
    /// Applies the option to `spec` and clamps the number of replicas to the bounds.
    ///
    /// # Errors
    /// When the service cannot be scaled automatically.
    pub(super) fn apply(self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        match self.autoscale {
            None => return Ok(()),
            Some(Autoscaling::Off) => spec.autoscale = None,
            Some(Autoscaling::On(given)) => spec.autoscale = Some(given.upon(spec)?),
        }
        if let (Some(bounds), ServiceMode::Replicated { replicas }) =
            (spec.autoscale, &mut spec.mode)
        {
            *replicas = bounds.nearest(*replicas);
        }
        Ok(())
    }
}

impl Given {
    /// The complete settings. Settings that were not given are taken from `spec`, or from the defaults.
    fn upon(self, spec: &ServiceSpec) -> Result<Autoscale, Failure> {
        if !matches!(spec.mode, ServiceMode::Replicated { .. }) {
            let mode = spec.mode.word();
            return Err(Failure::usage(format!(
                "--autoscale requires --mode replicated, not {mode}"
            )));
        }
        let old = spec.autoscale;
        let max = self.max.or(old.map(|old| old.max));
        let max = max.ok_or_else(|| {
            Failure::usage(format!("--autoscale needs max, the maximum number of tasks: {HINT}"))
        })?;
        Ok(Autoscale {
            min: self.min.or(old.map(|old| old.min)).unwrap_or(1),
            max,
            cpu_percent: self.cpu.or(old.map(|old| old.cpu_percent)).unwrap_or(CPU_PERCENT),
            window_ms: self
                .window
                .map(duration::millis)
                .or(old.map(|old| old.window_ms))
                .unwrap_or(DEFAULT_WINDOW_MS),
            rules: old.and_then(|old| old.rules),
        })
    }
}

/// Refuses a number of replicas outside the bounds of autoscaling.
///
/// # Errors
/// When the number is out of bounds. The message names the bounds and how to change them.
pub(super) fn fits(spec: &ServiceSpec, replicas: u32) -> Result<(), Failure> {
    let leaves_out =
        |bounds: &Autoscale| bounds.min <= bounds.max && bounds.nearest(replicas) != replicas;
    let Some(bounds) = spec.autoscale.filter(leaves_out) else { return Ok(()) };
    let (name, Autoscale { min, max, .. }) = (&spec.name, bounds);
    let bound = if replicas > max { "max" } else { "min" };
    let moved = match replicas {
        0 => String::new(),
        _ => format!(
            "`swarm service update --autoscale {bound}={replicas} {name}` changes the \
            bound, "
        ),
    };
    Err(Failure::usage(format!(
        "service {name} is scaled automatically between {min} and {max} tasks, so it cannot have \
         {replicas}: {moved}`swarm service update --autoscale none --replicas {replicas} {name}` \
         turns autoscaling off"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn autoscaling_has_bounds_a_target_and_a_window() {
        let full = Given {
            min: Some(2),
            max: Some(10),
            cpu: Some(80),
            window: Some(Duration::from_secs(120)),
        };
        assert_eq!(parse("min=2,max=10,cpu=80%,window=2m"), Ok(Autoscaling::On(full)));
        let some = Given { max: Some(3), cpu: Some(150), ..Given::default() };
        assert_eq!(parse("cpu=150,max=3"), Ok(Autoscaling::On(some)));
        assert_eq!(parse("none"), Ok(Autoscaling::Off));
        for text in ["", "max", "max=", "max=-1", "cpu=%", "memory=70%", "max=3,", "off"] {
            let refused = parse(text).expect_err(text);
            assert!(refused.contains("min=1,max=10"), "{text}: {refused}");
        }
        assert_eq!(parse("max=3,max=4"), Err("max is given twice".to_owned()));
        assert!(parse("max=3,window=soon").expect_err("invalid").contains("is not a duration"));
    }
}
