//! The options for updates and rollbacks in `service create` and `service update`.

use std::time::Duration;

use clap::Args;
use swarm_manifest::duration;
use swarm_model::service::ServiceSpec;
use swarm_model::share::Share;
use swarm_model::update::{FailureAction, Order, UpdatePolicy};

/// The value of an option for the update order; `None` means automatic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct GivenOrder(Option<Order>);

fn parse_order(text: &str) -> Result<GivenOrder, String> {
    if text == "auto" {
        return Ok(GivenOrder(None));
    }
    let order = text.parse().map(|order| GivenOrder(Some(order)));
    order.map_err(|_unknown| format!("\"{text}\" is not one of: start-first, stop-first, auto"))
}

/// A share of all tasks, in thousandths.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Ratio(u16);

fn ratio(text: &str) -> Result<Ratio, String> {
    let hint = || format!("\"{text}\" is not a ratio: write it like 0.25, from 0 to 1");
    let decimals = text.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    if decimals > 3 {
        return Err(format!("\"{text}\" is finer than a thousandth"));
    }
    let permille = duration::scaled(text, 1000).filter(|permille| *permille <= 1000);
    permille.and_then(|permille| u16::try_from(permille).ok()).map(Ratio).ok_or_else(hint)
}

fn rollback_action(text: &str) -> Result<FailureAction, String> {
    match text.parse() {
        Ok(FailureAction::Rollback) => {
            Err("a rollback is never rolled back: use pause or continue".to_owned())
        }
        Ok(action) => Ok(action),
        Err(_unknown) => Err(format!("\"{text}\" is not one of: pause, continue")),
    }
}

/// Options for updates and rollbacks. An absent option changes nothing.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Update")]
pub(super) struct UpdateOptions {
    /// Number of tasks that are replaced at the same time; 0 is all [default: 1]
    #[arg(long, value_name = "N")]
    update_parallelism: Option<u32>,
    /// Pause between two replacements [default: 0s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    update_delay: Option<Duration>,
    /// How long a new task must keep running; a task that exits sooner has failed [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    update_monitor: Option<Duration>,
    /// What to do if too many tasks fail: pause, continue, rollback [default: rollback]
    #[arg(long, value_name = "ACTION")]
    update_failure_action: Option<FailureAction>,
    /// Share of the tasks that may fail, from 0 to 1 [default: 0]
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    update_max_failure_ratio: Option<Ratio>,
    /// Order of a replacement: start-first, stop-first, or auto (start-first if the node has room) [default:
    /// auto]
    #[arg(long, value_name = "ORDER", value_parser = parse_order)]
    update_order: Option<GivenOrder>,
    /// Time limit for a new task to start running; a task that takes longer has failed [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    update_start_timeout: Option<Duration>,
    /// Update only N tasks, or N%; `swarm service promote` updates the remaining tasks; 0 is no canary [default:
    /// 0]
    #[arg(long, value_name = "N|N%")]
    canary: Option<Share>,
    /// Send this percentage of the requests of routes to the canary; 0 treats all tasks alike [default: 0]
    #[arg(long, value_name = "PERCENT")]
    canary_weight: Option<u8>,
    /// Promote the canary automatically once it has run for --update-monitor [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true",
        require_equals = true)]
    auto_promote: Option<bool>,
    /// Keep at least N tasks, or N%, running during updates, drains, preemption and autoscaling; 0 is no minimum
    /// [default: 0]
    #[arg(long, value_name = "N|N%")]
    min_available: Option<Share>,
    /// How long a task waits for a node that is down before it is replaced [default: 0s; 5m for jobs]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, help_heading = "Restart")]
    reschedule_after: Option<Duration>,
    /// The targets of bind mounts that hold no task on its node, and get no backups; '' for none
    #[arg(long, value_name = "TARGET", help_heading = "Restart")]
    scratch: Option<Vec<String>>,
    /// Like --update-parallelism, for rollbacks [default: 1]
    #[arg(long, value_name = "N")]
    rollback_parallelism: Option<u32>,
    /// Like --update-delay, for rollbacks [default: 0s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    rollback_delay: Option<Duration>,
    /// Like --update-monitor, for rollbacks [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    rollback_monitor: Option<Duration>,
    /// What to do if too many tasks fail in a rollback: pause, continue [default: pause]
    #[arg(long, value_name = "ACTION", value_parser = rollback_action)]
    rollback_failure_action: Option<FailureAction>,
    /// Like --update-max-failure-ratio, for rollbacks [default: 0]
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    rollback_max_failure_ratio: Option<Ratio>,
    /// Like --update-order, for rollbacks [default: auto]
    #[arg(long, value_name = "ORDER", value_parser = parse_order)]
    rollback_order: Option<GivenOrder>,
    /// Like --update-start-timeout, for rollbacks [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    rollback_start_timeout: Option<Duration>,
}

/// The options for one policy.
struct Given {
    parallelism: Option<u32>,
    delay: Option<Duration>,
    monitor: Option<Duration>,
    failure_action: Option<FailureAction>,
    max_failure_ratio: Option<Ratio>,
    order: Option<GivenOrder>,
    start_timeout: Option<Duration>,
}

impl Given {
    fn apply(self, policy: &mut UpdatePolicy) {
        let (old, millis) = (*policy, |span: Option<Duration>| span.map(duration::millis));
        *policy = UpdatePolicy {
            parallelism: self.parallelism.unwrap_or(old.parallelism),
            delay_ms: millis(self.delay).unwrap_or(old.delay_ms),
            monitor_ms: millis(self.monitor).unwrap_or(old.monitor_ms),
            failure_action: self.failure_action.or(old.failure_action),
            max_failure_permille: self
                .max_failure_ratio
                .map_or(old.max_failure_permille, |Ratio(permille)| permille),
            order: self.order.map_or(old.order, |GivenOrder(order)| order),
            start_timeout_ms: millis(self.start_timeout).unwrap_or(old.start_timeout_ms),
            ..old
        };
    }
}

impl UpdateOptions {
    /// Applies the options to `spec`.
    pub(super) fn apply(self, spec: &mut ServiceSpec) {
        let some = |share: Share| !matches!(share, Share::Count(0) | Share::Percent(0));
        if let Some(share) = self.min_available {
            spec.min_available = Some(share).filter(|share| some(*share));
        }
        if let Some(span) = self.reschedule_after {
            let is_default = span.is_zero() && !spec.mode.is_job();
            spec.failover.after_ms = (!is_default).then(|| duration::millis(span));
        }
        if let Some(targets) = &self.scratch {
            spec.failover.scratch = targets.iter().filter(|it| !it.is_empty()).cloned().collect();
        }
        if let Some(share) = self.canary {
            spec.update.canary = Some(share).filter(|share| some(*share));
            // Without a canary, there is nothing to promote.
            spec.update.auto_promote &= spec.update.canary.is_some();
            spec.update.canary_weight.take_if(|_| spec.update.canary.is_none());
        }
        spec.update.canary_weight =
            self.canary_weight.or(spec.update.canary_weight).filter(|it| *it > 0);
        spec.update.auto_promote = self.auto_promote.unwrap_or(spec.update.auto_promote);
        Given {
            parallelism: self.update_parallelism,
            delay: self.update_delay,
            monitor: self.update_monitor,
            failure_action: self.update_failure_action,
            max_failure_ratio: self.update_max_failure_ratio,
            order: self.update_order,
            start_timeout: self.update_start_timeout,
        }
        .apply(&mut spec.update);
        Given {
            parallelism: self.rollback_parallelism,
            delay: self.rollback_delay,
            monitor: self.rollback_monitor,
            failure_action: self.rollback_failure_action,
            max_failure_ratio: self.rollback_max_failure_ratio,
            order: self.rollback_order,
            start_timeout: self.rollback_start_timeout,
        }
        .apply(&mut spec.rollback);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_thousandths() {
        assert_eq!(ratio("0.25"), Ok(Ratio(250)));
        assert_eq!(ratio("1"), Ok(Ratio(1000)));
        for text in ["1.1", "-0.1", "a", "", "0.0001", "25%"] {
            assert!(ratio(text).is_err(), "{text}");
        }
    }

    #[test]
    fn orders_and_actions_are_words() {
        assert_eq!(parse_order("auto"), Ok(GivenOrder(None)));
        assert_eq!(parse_order("stop-first"), Ok(GivenOrder(Some(Order::StopFirst))));
        assert!(parse_order("random").expect_err("not an order").contains("start-first"));
        assert_eq!(rollback_action("pause"), Ok(FailureAction::Pause));
        let refused = rollback_action("rollback").expect_err("not an action for rollbacks");
        assert!(refused.contains("never rolled back"), "{refused}");
    }
}
