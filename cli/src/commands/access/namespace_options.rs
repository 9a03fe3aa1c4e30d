//! The options that set the level, quota, default limits and allowances of a namespace.

use clap::Args;
use swarm_model::tenant::{Allowance, Level, NamespaceSpec};
use swarm_model::units::{Bytes, MilliCpu, parse_size, scaled};

use crate::exit::Failure;

#[derive(Debug, Args)]
pub(crate) struct Settings {
    /// What specs may ask for: privileged, baseline (for a new tenant) or restricted
    #[arg(long)]
    level: Option<Level>,
    /// Most cpu, memory, reserved-cpu, reserved-memory, tasks, or storage on each node; `none` lifts a quota
    #[arg(long, value_name = "KEY=AMOUNT", value_delimiter = ',')]
    quota: Vec<String>,
    /// The cpu, memory or pids of a task that declares no limit
    #[arg(long, value_name = "KEY=AMOUNT", value_delimiter = ',')]
    default_limit: Vec<String>,
    /// Allow port=8000-8099, bind=PATH[:ro], device=, node=, toleration=, priority=, network=, address=, host=
    /// or host-users
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',')]
    allow: Vec<Allowance>,
    /// On a hub: also create the namespace on these sites, each with these settings; `none` selects no site
    #[arg(long, value_name = "SELECTOR")]
    sites: Option<String>,
}

impl Settings {
    pub(super) fn apply(self, spec: &mut NamespaceSpec) -> Result<(), Failure> {
        spec.level = self.level.unwrap_or(spec.level);
        spec.sites = self.sites;
        spec.allow.extend(self.allow);
        let (quota, limits) = (&mut spec.quota, &mut spec.default_limits);
        for text in &self.quota {
            let item = Item::new("--quota", text);
            match item.key {
                "cpu" => quota.cpu = item.cpu()?,
                "memory" => quota.memory = item.size()?,
                "reserved-cpu" => quota.reserved_cpu = item.cpu()?,
                "reserved-memory" => quota.reserved_memory = item.size()?,
                "tasks" => quota.tasks = item.count()?,
                "storage" => quota.storage = item.size()?,
                _ => {
                    return Err(item
                        .invalid("cpu, memory, reserved-cpu, reserved-memory, tasks or storage"));
                }
            }
        }
        for text in &self.default_limit {
            let item = Item::new("--default-limit", text);
            match item.key {
                "cpu" => limits.cpu = item.cpu()?,
                "memory" => limits.memory = item.size()?,
                "pids" => limits.pids = item.count()?,
                _ => return Err(item.invalid("cpu, memory or pids")),
            }
        }
        Ok(())
    }
}

/// One `KEY=AMOUNT` of an option.
struct Item<'a> {
    option: &'static str,
    key: &'a str,
    value: &'a str,
}

impl<'a> Item<'a> {
    fn new(option: &'static str, text: &'a str) -> Self {
        let (key, value) = text.split_once('=').unwrap_or((text, ""));
        Self { option, key: key.trim(), value: value.trim() }
    }

    fn invalid(&self, expected: &str) -> Failure {
        Failure::usage(format!("{} {}={}: use {expected}", self.option, self.key, self.value))
    }

    fn or_none<T>(&self, parsed: Option<T>, expected: &str) -> Result<Option<T>, Failure> {
        if parsed.is_some() || self.value == "none" {
            Ok(parsed)
        } else {
            Err(self.invalid(expected))
        }
    }

    fn cpu(&self) -> Result<Option<MilliCpu>, Failure> {
        let milli = self
            .value
            .strip_suffix('m')
            .map_or_else(|| scaled(self.value, 1000), |it| it.parse().ok());
        self.or_none(milli.map(MilliCpu), "a number of cores like 4 or 0.5, or none")
    }

    fn size(&self) -> Result<Option<Bytes>, Failure> {
        let size = parse_size(self.value).filter(|it| it.0 == 0 || it.0 >= 1 << 20);
        self.or_none(size, "a size like 256m or 8g, or none")
    }

    fn count(&self) -> Result<Option<u64>, Failure> {
        self.or_none(self.value.parse().ok(), "a whole number, or none")
    }
}
