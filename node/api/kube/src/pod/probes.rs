//! The probes and lifecycle hooks of a pod's first container.

use swarm_model::probe::{Check, PROBE_RETRIES_MAX, PROBE_TIME_MAX_MS, Probe};
use swarm_model::task_template::TaskTemplate;

use super::draft::Pod;
use super::env::{Env, probe_command};
use super::network::named_port;
use crate::cursor::Cursor;

impl Pod<'_> {
    /// Adds the probes and hooks to `task`. Returns the container label that the health check needs, if any.
    pub(super) fn probes(
        &self,
        container: &Cursor<'_>,
        env: &Env,
        task: &mut TaskTemplate,
    ) -> Option<u64> {
        let delay_ms = self.checks(container, env, task);
        let hook = container.get("lifecycle.preStop");
        let command = hook.get("exec.command").texts().join(" ");
        let sleep = command.split_once(" -c ").map_or(&*command, |(_, script)| script);
        let sleep = sleep
            .rsplit_once("sleep ")
            .filter(|(path, _)| matches!(*path, "" | "/bin/" | "/usr/bin/"));
        let seconds = sleep.and_then(|(_, seconds)| seconds.trim().parse::<u32>().ok());
        match hook.get("sleep.seconds").count().or(seconds) {
            Some(seconds) => task.drain_delay_ms = u64::from(seconds) * 1000,
            None if hook.is_empty() => {}
            None => hook.warn("has no effect: the container only gets its stop signal"),
        }
        if let Some(signal) = container.get("lifecycle.stopSignal").given() {
            match signal.str().parse() {
                Ok(signal) => task.stop_signal = signal,
                Err(error) => signal.refuse(format!("{error}")),
            }
        }
        (delay_ms > 0).then_some(delay_ms)
    }

    /// Maps the three probes of a container to the two probes of a task. Returns the part of the health check's
    /// start period that a success does not end, in milliseconds.
    fn checks(&self, container: &Cursor<'_>, env: &Env, task: &mut TaskTemplate) -> u64 {
        let [live, ready, start] = ["livenessProbe", "readinessProbe", "startupProbe"]
            .map(|it| probe(container, env, &container.get(it)));
        // The kubelet does not probe during an initial delay, so an early success must not end that delay.
        let mut delay_ms =
            live.iter().chain(&start).map(|it| it.start_period_ms).max().unwrap_or(0);
        (task.health, task.ready) = (live, ready);
        if let Some(start) = start {
            let (at, is_job) = (container.get("startupProbe"), self.mode.is_job());
            let time = start.start_period_ms + start.interval_ms * u64::from(start.retries);
            // A gate holds the task back until its first success. After that, it practically never fails.
            let gate = Probe { retries: PROBE_RETRIES_MAX, ..start };
            if task.health.is_none() {
                at.warn("never restarts the pod: add a livenessProbe with the same check");
                task.health = (!is_job).then(|| gate.clone());
            }
            if let Some(health) = &mut task.health {
                health.start_period_ms = (health.start_period_ms + time).min(PROBE_TIME_MAX_MS);
                if health.check != gate.check {
                    // A success of another check does not show that the start is over.
                    delay_ms = health.start_period_ms;
                    let is_used = task.ready.as_ref().is_none_or(|it| it.check == gate.check);
                    let effect = if is_used { "only delays readiness" } else { "is not run" };
                    at.warn(format!(
                        "{effect}, and liveness failures do not count for the first {} s: use the same \
                         check as in the livenessProbe",
                        delay_ms / 1000
                    ));
                    task.ready.get_or_insert(gate);
                }
            }
        }
        task.wait_for_ready = task.ready.is_some() && !self.mode.is_job();
        delay_ms
    }
}

fn probe(container: &Cursor<'_>, env: &Env, at: &Cursor<'_>) -> Option<Probe> {
    at.node?;
    let millis = |field, default| at.get(field).millis().filter(|it| *it > 0).unwrap_or(default);
    let timeout_ms = millis("timeoutSeconds", 1000);
    if at.get("successThreshold").count() > Some(1) {
        at.get("successThreshold").warn("has no effect: one success is enough");
    }
    Some(Probe {
        // The interval is at least the timeout, so that a probe ends before the next one begins.
        interval_ms: millis("periodSeconds", 10_000).max(timeout_ms),
        timeout_ms,
        retries: at
            .get("failureThreshold")
            .count()
            .filter(|it| *it > 0)
            .unwrap_or(3)
            .min(PROBE_RETRIES_MAX),
        start_period_ms: millis("initialDelaySeconds", 0),
        ..Probe::new(check(container, env, at)?)
    })
}

fn check(container: &Cursor<'_>, env: &Env, probe: &Cursor<'_>) -> Option<Check> {
    let given = ["exec", "httpGet", "tcpSocket", "grpc"].into_iter();
    let given: Vec<_> = given.filter_map(|kind| Some((kind, probe.get(kind).given()?))).collect();
    let [(kind, at)] = &given[..] else {
        probe.refuse("needs one of exec, httpGet, tcpSocket and grpc");
        return None;
    };
    if *kind == "exec" {
        return Some(Check::Command(probe_command(container, env, at)));
    }
    let (host, name) = (at.get("host"), at.get("port").given()?);
    if !matches!(host.str(), "" | "localhost" | "127.0.0.1") {
        host.refuse("not supported: a probe can only connect to its own pod");
    }
    let Some(port) = name.port().or_else(|| named_port(container, name.str())) else {
        name.refuse(format!("the container has no port called {}", name.str()));
        return None;
    };
    let is_plain = at.get("scheme").str() != "HTTPS" && at.get("httpHeaders").is_empty();
    if *kind == "httpGet" && is_plain {
        let path = at.get("path").str();
        return Some(Check::Http {
            path: format!("/{}", path.strip_prefix('/').unwrap_or(path)),
            port,
        });
    }
    if *kind != "tcpSocket" {
        at.warn("only connects to the port: probes do not support TLS, headers or gRPC");
    }
    Some(Check::Tcp { port })
}
