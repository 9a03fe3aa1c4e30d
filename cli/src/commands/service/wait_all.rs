//! Waits for several services at the same time.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarm_model::meta::Version;
use swarm_model::update::{PAUSED_BY_USER, UpdatePhase};
use swarm_native::types::ServiceEntry;
use tokio::time::Instant;

use super::ps::warn_of_conflicts;
use super::wait::{Expect, watch_beside};
use super::{WaitOptions, path};
use crate::args::Global;
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::interrupt;
use crate::output;
use crate::output::progress::{Group, Progress};

/// A crashing service is awaited again if another service has started within this time.
const RECENT: Duration = Duration::from_secs(20);

/// How far the wait for one service has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Starting,
    Failed,
    Started(Instant),
}

/// A service that has to run.
#[derive(Debug)]
pub(crate) struct Awaited {
    pub(crate) id: String,
    pub(crate) name: String,
    /// The version that the service is being updated to; `None` if it is not being updated.
    pub(crate) update: Option<Version>,
    /// The services that this service depends on.
    pub(crate) needs: Vec<String>,
}

/// Waits until all `services` run. Ctrl-C stops only this command. If a service fails and has no running task, the
/// command stops waiting for that service's dependents. After any failure, a warning names the updates that stay
/// in effect.
///
/// # Errors
/// The first failure, together with the messages of the other failures.
pub(crate) async fn wait_for_all(
    client: &Client,
    global: &Global,
    services: &[Awaited],
    options: &WaitOptions,
) -> Result<(), Failure> {
    let group = Group::default();
    let (group, stages) = (&group, &RefCell::new(vec![Stage::Starting; services.len()]));
    let each = services.iter().enumerate().map(|(at, Awaited { id, name, update, .. })| {
        let hint = format!("see `{} service ps {name}`", global.invocation());
        async move {
            let expect = Box::pin(expectation(client, id, *update)).await;
            loop {
                let progress = Progress::among(group, options.quiet, format!("service {name}: "));
                let ended = watch_beside(client, &hint, id, options, expect, progress).await;
                let now = Instant::now();
                stages.borrow_mut()[at] =
                    if ended.is_ok() { Stage::Started(now) } else { Stage::Failed };
                let crashes = ended.as_ref().is_err_and(|it| it.exit == Exit::Crashing);
                if !crashes || !may_recover(services, &stages.borrow(), now) {
                    return (at, ended);
                }
            }
        }
    });
    let mut kept = (0..services.len()).filter(|at| services[*at].update.is_some()).collect();
    let work = all(client, services, each.collect(), &mut kept);
    let rest = "the changes continue without this command: see `swarm service ls`";
    let mut failed = interrupt::watch(Box::pin(work), rest).await?.into_iter();
    let Some(mut first) = failed.next() else {
        for service in services {
            Box::pin(warn_of_conflicts(client, &service.id)).await;
        }
        return Ok(());
    };
    if !kept.is_empty() {
        let kept: Vec<&str> = kept.iter().map(|at| services[*at].name.as_str()).collect();
        output::warning(&format!(
            "the updates of {} stay in effect: `{} service rollback NAME` undoes one",
            kept.join(", "),
            global.invocation()
        ));
    }
    first.others.extend(failed.map(|failure| failure.message));
    Err(first)
}

/// Whether a crashing service may only lack another service, which is still starting or has just started. A
/// service that depends on a failed one does not count, because it never starts.
fn may_recover(services: &[Awaited], stages: &[Stage], now: Instant) -> bool {
    let all = || services.iter().zip(stages);
    let failed = all().filter(|(_, stage)| **stage == Stage::Failed);
    let mut blocked: BTreeSet<&String> = failed.map(|(service, _)| &service.name).collect();
    while let Some((dependent, _)) = all().find(|(it, _)| {
        !blocked.contains(&it.name) && it.needs.iter().any(|name| blocked.contains(name))
    }) {
        blocked.insert(&dependent.name);
    }
    all().filter(|(service, _)| !blocked.contains(&service.name)).any(|(_, stage)| match stage {
        Stage::Starting => true,
        Stage::Failed => false,
        Stage::Started(at) => now.duration_since(*at) < RECENT,
    })
}

/// The update to wait for. An earlier update that has failed and is still paused counts too, because the service
/// does not run as declared.
async fn expectation(client: &Client, id: &str, update: Option<Version>) -> Expect {
    // If this request fails, the wait that follows reports the cause.
    let entry = client.get::<ServiceEntry>(&path(id), &[]).await;
    let newest = entry.ok().and_then(|entry| entry.service.update);
    if newest.is_some_and(|it| it.phase == UpdatePhase::Paused && it.reason != PAUSED_BY_USER) {
        return Expect::resumed(false);
    }
    update.map_or(Expect::RUNNING, Expect::update)
}

/// Waits for the services and returns their failures. `updated` holds the indexes of the services whose updates
/// stay in effect. A service is removed from that set if it fails itself, but not if only one of its dependencies
/// fails.
async fn all<F: Future<Output = (usize, Result<(), Failure>)>>(
    client: &Client,
    services: &[Awaited],
    mut running: FuturesUnordered<F>,
    updated: &mut BTreeSet<usize>,
) -> Vec<Failure> {
    let mut open: BTreeSet<usize> = (0..services.len()).collect();
    let mut failed = Vec::new();
    while !open.is_empty()
        && let Some((at, ended)) = running.next().await
    {
        let Err(failure) = ended else {
            open.remove(&at);
            continue;
        };
        updated.remove(&at);
        if !open.remove(&at) {
            continue;
        }
        failed.push(failure);
        // After a failed update, the previous version of the service may still be running. In that case, the
        // service's dependents can still start.
        let entry = client.get::<ServiceEntry>(&path(&services[at].id), &[]).await;
        if entry.is_ok_and(|entry| entry.service_status.running_tasks > 0) {
            continue;
        }
        let mut lost = vec![&services[at].name];
        while let Some(name) = lost.pop() {
            for (at, service) in services.iter().enumerate() {
                if service.needs.contains(name) && open.remove(&at) {
                    let message = format!(
                        "gave up waiting for service {}: its dependency {name} failed",
                        service.name
                    );
                    failed.push(Failure::failed(message));
                    lost.push(&service.name);
                }
            }
        }
    }
    failed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crashing_service_is_awaited_while_an_independent_one_starts() {
        let service = |name: &str, needs: &[&str]| Awaited {
            id: String::new(),
            name: name.to_owned(),
            update: None,
            needs: needs.iter().map(|it| (*it).to_owned()).collect(),
        };
        let services = [service("app", &[]), service("proxy", &["app"]), service("db", &[])];
        let now = Instant::now();
        let check =
            |db, later| may_recover(&services, &[Stage::Failed, Stage::Starting, db], now + later);
        assert!(check(Stage::Starting, RECENT));
        assert!(check(Stage::Started(now), Duration::ZERO));
        assert!(!check(Stage::Started(now), RECENT), "the proxy only waits for the app");
        assert!(!check(Stage::Failed, Duration::ZERO));
    }
}
