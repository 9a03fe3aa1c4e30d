//! The probes and hooks of a container.

use swarm_model::pod::Handler;
use swarm_model::probe::{
    Check, PROBE_RETRIES_MAX, PROBE_TIME_MAX_MS, Probe, ProbeRequest, ProbeScheme,
};
use swarm_model::template::literal;

use super::draft::Pod;
use super::network::named_port;
use crate::cursor::Cursor;

impl Pod<'_> {
    /// The probe in the container's field `name`.
    pub(super) fn probe(&self, container: &Cursor<'_>, name: &str) -> Option<Probe> {
        let at = container.get(name).given()?;
        let count = |field| at.get(field).count().filter(|it| *it > 0);
        let millis = |field| count(field).map(|it| (u64::from(it) * 1000).min(PROBE_TIME_MAX_MS));
        let successes = count("successThreshold").filter(|it| *it > 1);
        if successes.is_some() && name != "readinessProbe" {
            at.get("successThreshold").refuse("must be 1");
        }
        let mut check = check(container, &at)?;
        if let Some(words) = check.command_mut() {
            // As in the kubelet, `$(NAME)` is the unexpanded `value` of an entry in `env`.
            let variable = |it: &Cursor<'_>| {
                (it.get("name").str().to_owned(), literal(it.get("value").str()).into())
            };
            let variables = container.get("env").items().iter().map(variable).collect();
            words.iter_mut().for_each(|it| *it = self.expanded(it, &variables));
        }
        Some(Probe {
            interval_ms: millis("periodSeconds").unwrap_or(10_000),
            timeout_ms: millis("timeoutSeconds").unwrap_or(1000),
            retries: count("failureThreshold").unwrap_or(3).min(PROBE_RETRIES_MAX),
            start_period_ms: 0,
            delay_ms: millis("initialDelaySeconds"),
            grace_ms: millis("terminationGracePeriodSeconds"),
            successes,
            ..Probe::new(check)
        })
    }
}

/// The hook in the field `name` of the container's `lifecycle`.
pub(super) fn handler(container: &Cursor<'_>, name: &str) -> Option<Handler> {
    let at = container.get("lifecycle").get(name).given()?;
    match at.get("sleep").given() {
        Some(sleep) => Some(Handler::SleepMs(
            sleep.get("seconds").millis().unwrap_or(0).min(PROBE_TIME_MAX_MS),
        )),
        None => check(container, &at).map(Handler::Run),
    }
}

fn check(container: &Cursor<'_>, probe: &Cursor<'_>) -> Option<Check> {
    let given = ["exec", "httpGet", "tcpSocket", "grpc"].into_iter();
    let given: Vec<_> = given.filter_map(|kind| Some((kind, probe.get(kind).given()?))).collect();
    let [(kind, at)] = &given[..] else {
        probe.refuse("needs one of exec, httpGet, tcpSocket and grpc");
        return None;
    };
    let path = at.get("path").str().replace(' ', "%20");
    let path = format!("/{}", path.strip_prefix('/').unwrap_or(&path));
    let (scheme, path) = match (*kind, at.get("scheme").str()) {
        ("exec", _) => {
            return Some(Check::Command(
                at.get("command").texts().into_iter().map(literal).collect(),
            ));
        }
        ("tcpSocket", _) => (ProbeScheme::Tcp, String::new()),
        ("grpc", _) => (ProbeScheme::Grpc, at.get("service").str().to_owned()),
        (_, "HTTPS") => (ProbeScheme::Https, path),
        _ => (ProbeScheme::Http, path),
    };
    let name = at.get("port").given()?;
    let Some(port) = name.port().or_else(|| named_port(container, name.str())) else {
        name.refuse(format!("the container has no port called {}", name.str()));
        return None;
    };
    let header = |it: &Cursor<'_>| format!("{}: {}", it.get("name").str(), it.get("value").str());
    let headers: Vec<_> = at.get("httpHeaders").items().iter().map(header).collect();
    Some(match (scheme, at.get("host").non_empty().map(str::to_owned)) {
        (ProbeScheme::Http, None) if headers.is_empty() => Check::Http { path, port },
        (ProbeScheme::Tcp, None) => Check::Tcp { port },
        (_, host) => Check::Request(Box::new(ProbeRequest { scheme, host, port, path, headers })),
    })
}
