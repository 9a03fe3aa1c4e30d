//! The rules that each node evaluates for its own machine.
//!
//! A node reports only when a summary changes, so the texts have thresholds and no measurements.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget, Alerts, HOUR};
use swarm_model::id::NodeId;
use swarm_model::namespace::Namespace;
use swarm_model::ordering::OrderBy as _;
use swarm_model::units::{Bytes, Timestamp};

use crate::advice::{Advice, Verb};
use crate::expiry;
use crate::fault::Fault;
use crate::policy::Policy;
use crate::problem::{self, one_line};

/// A reported usage must fall this many percentage points below its threshold to count as normal.
const HYSTERESIS: u32 = 2;
/// The percentage of a certificate's lifetime after which it is overdue. Nodes renew at 60.
const OVERDUE: u32 = 75;
/// How long a loss of log lines counts as a problem.
const LOSS_SHOWN: Duration = Duration::from_secs(600);
/// The number of secrets of one namespace in a report. A tenant must not crowd out the others.
const SECRETS_MAX: usize = 4;
/// The rules that the leader evaluates for the whole cluster. Its own name would mislead.
const OF_LEADER: [AlertRule; 2] = [AlertRule::SecretExpiring, AlertRule::AddressUnheld];
/// What helps with a read-only disk.
pub(crate) const REPAIR: &str =
    "Look for disk errors in the kernel's log, check the file system, and mount it for writing.";
const FREE_PORTS: &str = "Free its ports and open them in the firewall, or choose others with the options \
    --http-port and --https-port of `swarm update`. For other causes, read the node's log.";

/// A file system with data of the node or of its tasks.
#[derive(Debug, Clone, Default)]
pub struct Disk {
    /// Its mount point or its volume; empty for the disk of the data directory.
    pub name: String,
    /// The total and the available bytes.
    pub bytes: (u64, u64),
    /// The total and the available inodes.
    pub inodes: (u64, u64),
    /// When it will be full at its recent growth.
    pub full_in: Option<Duration>,
}

/// Why a running task could not start again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// The trust rules of its namespace refuse its image, for this reason.
    Distrust(String),
    /// The source of a bind mount, a device, the program or an input of a pod is gone.
    MissingPath(String),
    /// The directory of the volume with this name is gone.
    LostVolume(String),
}

/// The certificate in a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredCertificate {
    /// The namespace of the secret.
    pub namespace: Namespace,
    /// Its name.
    pub secret: String,
    /// When the certificate becomes valid, and when it expires.
    pub validity: (Timestamp, Timestamp),
}

/// What a node knows about its machine.
#[derive(Debug, Clone, Default)]
pub struct MachineFacts {
    /// The file systems with data.
    pub disks: Vec<Disk>,
    /// The total and the available bytes of memory.
    pub memory: Option<(u64, u64)>,
    /// When the node's certificate was issued, and when it expires.
    pub certificate: Option<(Timestamp, Timestamp)>,
    /// When the node's kubeconfig was issued, and when it expires.
    pub kubeconfig: Option<(Timestamp, Timestamp)>,
    /// Name, finding and remedy of a failed check of `swarm doctor`.
    pub failed_check: Option<[String; 3]>,
    /// The time of the newest loss of log lines, and its cause.
    pub log_loss: Option<(Timestamp, String)>,
    /// The name and the error of each sink that accepts nothing.
    pub failing_sinks: Vec<(String, String)>,
    /// The total and the available bytes of each storage quota.
    pub quotas: Vec<(Namespace, (u64, u64))>,
    /// The setting that limits a table of the kernel, with the total and the available entries.
    pub kernel_tables: Vec<(&'static str, (u64, u64))>,
    /// The daemon or a service, with the total and the available file descriptors of its process.
    pub open_files: Vec<(String, (u64, u64))>,
    /// The name of each other node, and the percentage of the recent packets to it that were lost.
    pub packet_losses: Vec<(String, u64)>,
    /// What has stopped working.
    pub faults: Vec<Fault>,
    /// The namespace and the name of each service with an obstacle.
    pub obstacles: Vec<(Namespace, String, Obstacle)>,
    /// The certificates in the cluster's secrets, if this node leads.
    pub stored_certificates: Vec<StoredCertificate>,
}

/// The problems of one node, while they are collected.
struct Report<'a> {
    table: &'a Alerts,
    id: NodeId,
    name: &'a str,
    found: Vec<AlertProblem>,
}

/// The problems of the machine of the node `id`, which is called `name`. The critical ones come first.
pub fn machine_problems(
    table: &Alerts,
    (id, name): (NodeId, &str),
    facts: &MachineFacts,
    now: Timestamp,
) -> Vec<AlertProblem> {
    let mut report = Report { table, id, name, found: Vec::new() };
    facts.disks.iter().for_each(|it| report.disk(it));
    facts.faults.iter().for_each(|it| report.fault(it));
    report.resources(facts);
    report.links(facts);
    report.upkeep(facts, now);
    report.obstacles(facts);
    report.secrets(facts, now);

    crate::crowding::fit_report(report.found, name)
}

impl Report<'_> {
    fn threshold(&self, rule: AlertRule) -> u32 {
        Policy(self.table).rule(rule, None).threshold
    }

    fn is_reported(&self, rule: AlertRule, part: &str) -> bool {
        let mut reported = self.table.reports.get(&self.id).into_iter().flatten();
        reported.any(|it| it.rule == rule && it.part == one_line(part))
    }

    /// The cause, if too much of `total` is in use. `amount` names the total.
    fn usage(
        &self,
        (rule, part): (AlertRule, &str),
        (total, available): (u64, u64),
        amount: &dyn Display,
    ) -> Option<String> {
        let percent = self.threshold(rule);
        let limit = percent.saturating_sub(HYSTERESIS * u32::from(self.is_reported(rule, part)));
        let used = u128::from(total.saturating_sub(available));
        (total > 0 && used * 100 >= u128::from(total) * u128::from(limit))
            .then(|| format!("{percent}% or more of {amount} are in use"))
    }

    /// Adds a problem, unless its rule is off or its alert has one. `what` follows the node's name, except in a
    /// problem that all nodes share.
    fn add(
        &mut self,
        (rule, part): (AlertRule, &str),
        [what, cause, step]: [&str; 3],
        advice: Advice<'_>,
    ) {
        let (summary, cause) = match rule.is_merged() {
            true if OF_LEADER.contains(&rule) => (what.to_owned(), cause.to_owned()),
            true => (what.to_owned(), format!("on {}: {cause}", self.name)),
            false => (format!("Node {} {what}", self.name), cause.to_owned()),
        };
        let object = (AlertTarget::Node(self.id), self.name);
        let new = problem::new(rule, object, [&summary, &cause, step], advice);
        let new = AlertProblem { part: one_line(part), ..new };
        if Policy(self.table).rule(rule, None).enabled
            && self.found.iter().all(|it| it.key() != new.key())
        {
            self.found.push(new);
        }
    }

    fn disk(&mut self, disk: &Disk) {
        let (usage, filling) =
            ((AlertRule::DiskUsage, &*disk.name), (AlertRule::DiskFilling, &*disk.name));
        let node = self.id.short();
        let (place, step, df) = match disk.name.as_str() {
            "" => (String::new(), "Free space on that node.", Verb::DiskUsage.alone()),
            name => (format!(" for {name}"), "Free space on that disk.", Verb::NodeTasks.of(&node)),
        };
        if let Some(cause) = self.usage(usage, disk.bytes, &Bytes(disk.bytes.0)) {
            self.add(usage, [&format!("is running out of disk space{place}"), &cause, step], df);
        }
        if let Some(cause) = self.usage(usage, disk.inodes, &"the inodes") {
            let step = "Delete files on that disk: their number counts, not their size. `du --inodes` finds them.";
            self.add(usage, [&format!("is running out of inodes{place}"), &cause, step], df);
        }
        let hours = self.threshold(AlertRule::DiskFilling);
        let horizon = if self.is_reported(filling.0, filling.1) { HOUR * 3 / 2 } else { HOUR };
        if disk.full_in.is_some_and(|it| it <= horizon * hours) {
            let what = format!("will have a full disk{place} within {hours} hours");
            self.add(filling, [&what, "its disk usage keeps growing", step], df);
        }
    }

    fn fault(&mut self, fault: &Fault) {
        let node = self.id.short();
        let tasks = Verb::NodeTasks.of(&node);
        match fault {
            Fault::ReadOnly(name) => {
                let place = if name.is_empty() { "its data directory" } else { name };
                let texts: [&str; _] =
                    [&format!("cannot write to {place}"), "the file system is read-only", REPAIR];
                self.add((AlertRule::DiskFault, name), texts, tasks);
            }
            Fault::Disk { name, why } => {
                let step = "Check that disk or its server, and the kernel's log of the node.";
                let texts: [&str; _] = [&format!("cannot use {name}"), why, step];
                self.add((AlertRule::DiskFault, name), texts, tasks);
            }
            Fault::Share { namespace, volume, why } => {
                let name = problem::qualified(namespace, volume);
                let step = "Check its server, and the network to it.";
                let texts: [&str; _] = [&format!("The share of volume {name} fails"), why, step];
                let advice = Verb::InspectVolume.within(namespace, volume);
                self.add((AlertRule::ShareFault, &name), texts, advice);
            }
            Fault::Networks(why) => {
                let step = "Run the command on that node: it names the remedy.";
                let texts = ["has a fault in its container networks", why, step];
                self.add((AlertRule::NetworkFault, ""), texts, Verb::Doctor.alone());
            }
            Fault::Paths { nodes, port } => {
                let texts: [&str; _] = [
                    "The port for networks is blocked between nodes",
                    &format!("no direct answer from {}", nodes.join(", ")),
                    &format!(
                        "Open UDP port {port} between the nodes. Until then, containers have at \
                         best a slower path."
                    ),
                ];
                self.add((AlertRule::PathBlocked, ""), texts, Verb::NetworkStatus.alone());
            }
            Fault::Unheld { address, why, is_taken } => {
                let step = match is_taken {
                    true => {
                        "Give that device another address, and keep this one out of the DHCP range."
                    }
                    false => "Bring up an active node in its subnet, or remove the cause.",
                };
                let texts: [&str; _] =
                    [&format!("No node holds the floating address {address}"), why, step];
                self.add((AlertRule::AddressUnheld, ""), texts, Verb::Addresses.alone());
            }
            Fault::Proxy(why) => {
                let texts = ["does not serve HTTP routes", why, FREE_PORTS];
                self.add((AlertRule::RouteBlocked, ""), texts, Verb::Routes.alone());
            }
            Fault::Provider { issuer, why } => {
                let texts: [&str; _] = [
                    &format!("Logins through {issuer} fail"),
                    why,
                    "Repeat the request on that node. Repair the provider or the way to it, or correct the \
                     cluster's --oidc settings. The node's socket needs no login.",
                ];
                self.add((AlertRule::ProviderFailing, ""), texts, Verb::Status.alone());
                let url = issuer.trim_end_matches('/').replace('\'', "%27");
                for it in self.found.iter_mut().filter(|it| it.rule == AlertRule::ProviderFailing) {
                    it.command =
                        one_line(&format!("curl '{url}/.well-known/openid-configuration'"));
                }
            }
        }
    }

    fn resources(&mut self, facts: &MachineFacts) {
        let (kind, memory) = ((AlertRule::MemoryUsage, ""), facts.memory.unwrap_or_default());
        if let Some(cause) = self.usage(kind, memory, &Bytes(memory.0)) {
            let step = "Limit the memory of its largest tasks, or move some to other nodes.";
            self.add(kind, ["is running out of memory", &cause, step], Verb::Top.alone());
        }
        for (namespace, space) in &facts.quotas {
            let kind = (AlertRule::StorageQuota, namespace.as_str());
            if let Some(cause) = self.usage(kind, *space, &Bytes(space.0)) {
                let what = format!("is reaching the storage quota of namespace {namespace}");
                let step =
                    "Delete data or raise the quota. Beyond it, tasks that write are stopped.";
                let advice = Verb::InspectNamespace.within(namespace, namespace.as_str());
                self.add(kind, [&what, &cause, step], advice);
            }
        }
        for &(setting, entries) in &facts.kernel_tables {
            let kind = (AlertRule::KernelLimit, setting);
            if let Some(cause) = self.usage(kind, entries, &format!("{} entries", entries.0)) {
                let what = format!("is reaching the limit {setting}");
                let step = "Find the task that uses them up, or raise the limit with sysctl.";
                self.add(kind, [&what, &cause, step], Verb::Top.alone());
            }
        }
        for (user, files) in &facts.open_files {
            let kind = (AlertRule::KernelLimit, user.as_str());
            if let Some(cause) = self.usage(kind, *files, &format!("{} descriptors", files.0)) {
                let what = format!("is running out of open files for {user}");
                let step = "Look for a leak, or raise the limit: --ulimit nofile of a container, or else \
                            LimitNOFILE of the daemon.";
                self.add(kind, [&what, &cause, step], Verb::Top.alone());
            }
        }
    }

    /// The measured loss swings widely, so a reported one lasts until it is below half of the threshold.
    fn links(&mut self, facts: &MachineFacts) {
        let (kind, percent) = ((AlertRule::LinkLossy, ""), self.threshold(AlertRule::LinkLossy));
        let limit = if self.is_reported(kind.0, kind.1) { percent.div_ceil(2) } else { percent };
        let lossy = facts.packet_losses.iter().filter(|(_, lost)| *lost >= u64::from(limit));
        let nodes = Vec::from_iter(lossy.map(|(name, _)| name.as_str()));
        if !nodes.is_empty() {
            let texts: [&str; _] = [
                "The network between nodes loses packets",
                &format!("{percent}% or more of the packets to {} are lost", nodes.join(", ")),
                "Check the cables, the radio links and the switches of these nodes.",
            ];
            self.add(kind, texts, Verb::NetworkStatus.alone());
        }
    }

    fn upkeep(&mut self, facts: &MachineFacts, now: Timestamp) {
        let (doctor, sinks) = (Verb::Doctor.alone(), Verb::Sinks.alone());
        if let Some((issued, expires)) = facts.certificate
            && now.since(issued) * 100 >= expires.since(issued) * OVERDUE
        {
            let texts: [&str; _] = [
                "has not renewed its certificate",
                &format!("the certificate {}", expiry::words(expires, now).1),
                "Check the clock and the log of that node.",
            ];
            self.add((AlertRule::Certificate, ""), texts, doctor);
        }
        if let Some((_, end)) = facts.kubeconfig.filter(|it| expiry::is_due(self.table, *it, now)) {
            let (state, validity) = expiry::words(end, now);
            let texts: [&str; _] = [
                &format!("has a kubeconfig that {state}"),
                &format!("its key {validity}"),
                "On that node, extend it with `swarm kubeconfig --ttl 365d`.",
            ];
            self.add((AlertRule::Certificate, "kubeconfig"), texts, Verb::Tokens.alone());
        }
        if let Some([check, found, fix]) = &facts.failed_check {
            // Two clocks that differ do not show which one is wrong.
            let (what, place) = match check.as_str() {
                "clocks" => ("and another node disagree about the time".to_owned(), "both nodes"),
                _ => (format!("fails a check: {check}"), "that node"),
            };
            let texts: [&str; _] = [&what, found, &format!("On {place}: {fix}.")];
            self.add((AlertRule::Doctor, ""), texts, doctor);
        }
        if let Some((_, cause)) = facts.log_loss.as_ref().filter(|it| now.since(it.0) < LOSS_SHOWN)
        {
            self.add(
                (AlertRule::LogsLost, ""),
                ["Log lines were lost", cause, "Check the sink."],
                sinks,
            );
        }
        for (name, error) in &facts.failing_sinks {
            let step = "Check the sink. The nodes keep its lines until their buffers are full.";
            let what = format!("Log sink {name} accepts no lines");
            self.add((AlertRule::SinkFailing, name), [&what, error, step], sinks);
        }
    }

    /// A short-lived certificate is due only after the time at which its issuer would have renewed it.
    fn secrets(&mut self, facts: &MachineFacts, now: Timestamp) {
        let notice = HOUR * 24 * self.threshold(AlertRule::SecretExpiring);
        let mut due = Vec::from_iter(facts.stored_certificates.iter().filter(|it| {
            let (start, end) = it.validity;
            end.since(now) <= notice.min(end.since(start) / 100 * (100 - OVERDUE))
        }));
        due.order_by_key(|it| it.validity.1);
        let mut told = BTreeSet::new();
        for StoredCertificate { namespace, secret, validity: (_, end) } in due {
            let count = told.iter().filter(|(it, _)| *it == namespace).count();
            if count == SECRETS_MAX || !told.insert((namespace, secret)) {
                continue;
            }
            let name = problem::qualified(namespace, secret);
            let (state, validity) = expiry::words(*end, now);
            let texts: [&str; _] = [
                &format!("The certificate in secret {name} {state}"),
                &format!("it {validity}"),
                "Renew the certificate, or check the program that renews it.",
            ];
            self.add(
                (AlertRule::SecretExpiring, &name),
                texts,
                Verb::Secrets.within(namespace, ""),
            );
        }
    }

    /// All services with one obstacle are one problem.
    fn obstacles(&mut self, facts: &MachineFacts) {
        for (namespace, service, obstacle) in &facts.obstacles {
            let (part, what, cause, step, advice) = match obstacle {
                Obstacle::Distrust(why) => (
                    namespace.to_string(),
                    format!("Tasks of namespace {namespace} could not start again"),
                    format!("service {service}: {why}"),
                    "Sign the image and deploy it again, or change the trust rules.",
                    Verb::TrustRules.within(namespace, ""),
                ),
                Obstacle::MissingPath(path) => (
                    format!("{namespace} {path}"),
                    format!(
                        "Service {} could not start again",
                        problem::qualified(namespace, service)
                    ),
                    format!("{path} no longer exists"),
                    "Bring it back, or change the service.",
                    Verb::ServiceTasks.within(namespace, service),
                ),
                Obstacle::LostVolume(volume) => (
                    format!("{namespace} volume {volume}"),
                    format!("Service {} has lost its data", problem::qualified(namespace, service)),
                    format!("the directory of volume {volume} was deleted, or its disk is gone"),
                    "Bring the directory back, or restore the volume from a backup.",
                    Verb::InspectVolume.within(namespace, volume),
                ),
            };
            self.add((AlertRule::CannotRestart, &part), [&what, &cause, step], advice);
        }
    }
}
