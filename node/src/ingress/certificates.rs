//! The leader's work for the certificates of routes. [`swarm_certificates`] decides and does each step, and this
//! module stores its result before the next one, so a new leader continues any order.

use std::collections::BTreeSet;
use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use swarm_certificates::{
    Account, Acme, Challenge, Demand, Due, Host, LocalCa, Promise, Record, Settings, Source,
};
use swarm_file::blocking::Blocking;
use swarm_gate::remote::checkup_messages::Question;
use swarm_ingress::table;
use swarm_model::fnv;
use swarm_model::node::Reachability;
use swarm_model::record::{RecordChange, with_prefix};
use swarm_model::route::{HOSTS, LOCAL_CA, OTHER_HOSTS, RouteCertificate, RoutingSpec};
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use tokio::time::{Instant, sleep, timeout};

use super::stored::{self, HostKeys, StoredHost};
use super::supplied::Supplied;
use super::wishes::Wishes;
use crate::remote::checkup;
use crate::worker::Worker;

/// The key of the record with the ACME account.
const ACCOUNT: &str = "route/account";
/// The key of the record with the [`RoutingSpec::key_generation`] of all others.
const GENERATION: &str = "route/generation";
/// The pause after a failure to read or store, and the longest pause. The clock may jump meanwhile.
const RETRY: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_mins(5);
/// The number of hosts whose requests to the CA run at once.
const ORDERS_MAX: usize = 8;
/// How long a challenge waits for all proxies, before one is enough, and the pause between two looks.
const PRESENTATION: (Duration, Duration) = (Duration::from_secs(10), Duration::from_millis(250));

struct Round<'a> {
    worker: &'a Arc<Worker>,
    wishes: &'a Wishes,
    local: LocalCa,
    acme: Option<(&'a Settings, &'a Acme)>,
}

/// Runs on the leader.
pub(crate) async fn run(worker: &Arc<Worker>) {
    let (mut tasks, mut cluster) =
        (worker.consensus.task_views(), worker.consensus.cluster_views());
    // A simulated node must not reach real servers.
    if worker.work != Blocking::Threads {
        return pending().await;
    }
    loop {
        let current = Wishes::of(&tasks.peek());
        let is_changed = |view: &Arc<View>| Wishes::of(view) != current;
        let changed = tokio::select! {
            () = Box::pin(fulfil(worker, &current)) => return,
            changed = tasks.wait_for(is_changed) => changed,
            changed = cluster.wait_for(is_changed) => changed,
        };
        if changed.is_err() {
            break;
        }
    }
    pending().await
}

/// Does all work that is due, for as long as the wishes stay. Cancel safe.
async fn fulfil(worker: &Arc<Worker>, wishes: &Wishes) {
    let has_work = || {
        !wishes.hosts.is_empty()
            || with_prefix(&worker.consensus.view().records, HOSTS).next().is_some()
    };
    while has_work() {
        let settings = settings(worker, &wishes.settings).await;
        let client = settings.clone().map(|it| Acme::new(it, None)).transpose();
        let client =
            client.inspect_err(|error| tracing::error!(%error, "ACME is off")).ok().flatten();
        let next = match round(worker, wishes, settings.as_ref().zip(client.as_ref())).await {
            Ok(next) => {
                next.map_or(PAUSE_MAX, |time| time.since(worker.clock.now()).min(PAUSE_MAX))
            }
            Err(error) => {
                tracing::warn!(error, "the certificates of routes are not up to date");
                RETRY
            }
        };
        sleep(next).await;
    }
    pending().await
}

async fn settings(worker: &Worker, spec: &RoutingSpec) -> Option<Settings> {
    let directory = spec.directory()?.to_owned();
    let file = worker
        .work
        .run(|| swarm_file::system_text::read("/etc/resolv.conf"))
        .await
        .unwrap_or_default();
    let servers =
        file.lines().filter_map(|line| line.strip_prefix("nameserver")?.trim().parse().ok());
    Some(Settings {
        directory,
        authorities: spec.acme_authorities.clone(),
        email: spec.acme_email.clone(),
        binding: None,
        resolvers: servers.map(|address| SocketAddr::new(address, 53)).collect(),
        dns_domains: Vec::new(),
    })
}

/// Removes all keys of another generation.
async fn discard_outdated(worker: &Worker, generation: u32) -> Result<(), String> {
    let (view, wanted) = (worker.consensus.view(), generation.to_string());
    let known = view.records.get(GENERATION);
    if known.map_or(&b"0"[..], |it| it.value.as_slice()) == wanted.as_bytes() {
        return Ok(());
    }
    let hosts = with_prefix(&view.records, HOSTS).map(|(key, _)| key.to_string());
    for key in Vec::from_iter(hosts.chain([LOCAL_CA, ACCOUNT].map(str::to_owned))) {
        if let Some(record) = view.records.get(key.as_str()) {
            stored::edit(worker, (&key, Some(record.version)), RecordChange::Remove).await?;
        }
    }
    let change = RecordChange::Put { value: wanted.into_bytes().into(), sealed: None };
    stored::edit(worker, (GENERATION, known.map(|it| it.version)), change).await
}

/// Returns when the next work is due.
async fn round(
    worker: &Arc<Worker>,
    wishes: &Wishes,
    acme: Option<(&Settings, &Acme)>,
) -> Result<Option<Timestamp>, String> {
    discard_outdated(worker, wishes.settings.key_generation).await?;
    let view = worker.consensus.view();
    let local = match view.records.get(LOCAL_CA) {
        Some(record) => stored::open(worker, LOCAL_CA, record).await?,
        None => {
            let new = LocalCa::generate(&format!("swarm routes of {}", worker.cluster_id.short()));
            stored::put(worker, (LOCAL_CA, None), new.root.clone().into(), &new)
                .await
                .map(|()| new)?
        }
    };
    let mut hosts = BTreeSet::from_iter(wishes.hosts.keys().cloned());
    hosts.extend(with_prefix(&view.records, HOSTS).map(|(key, _)| key[HOSTS.len()..].to_owned()));
    drop(view);

    // No host waits for the CA before it has a local certificate, and none for the failure of another host.
    let round = Round { worker, wishes, local, acme };
    let mut results = Vec::new();
    for host in &hosts {
        results.push(round.advance(host, None).await);
    }
    if hosts.iter().any(|host| Host::parse(host).is_ok_and(|it| it.is_public()))
        && let Some((account, next)) = round.account().await?
    {
        let orders =
            Vec::from_iter(hosts.iter().map(|host| Box::pin(round.advance(host, Some(&account)))));
        results = futures::stream::iter(orders).buffer_unordered(ORDERS_MAX).collect().await;
        results.push(Ok(next));
    }
    Ok(results.into_iter().collect::<Result<Vec<_>, _>>()?.into_iter().flatten().min())
}

impl Round<'_> {
    /// The account, and when it is next registered; `None` if ACME is off.
    async fn account(&self) -> Result<Option<(Account, Option<Timestamp>)>, String> {
        let (worker, Some((settings, client))) = (self.worker, self.acme) else { return Ok(None) };
        loop {
            let (record, now) =
                (worker.consensus.view().records.get(ACCOUNT).cloned(), worker.clock.now());
            let next = match &record {
                None => Account::generate(),
                Some(record) => {
                    let account: Account = stored::open(worker, ACCOUNT, record).await?;
                    match account.due(settings, now) {
                        Some(time) if time <= now => client.register(&account, now).await,
                        later => return Ok(Some((account, later))),
                    }
                }
            };
            stored::put(worker, (ACCOUNT, record.map(|it| it.version)), Vec::new(), &next).await?;
        }
    }

    /// Works for a host until it has to wait, and returns until when. Without an account, it leaves the CA alone.
    async fn advance(
        &self,
        host: &str,
        account: Option<&Account>,
    ) -> Result<Option<Timestamp>, String> {
        let (worker, key) = (self.worker, format!("{HOSTS}{host}"));
        let wish = self.wishes.hosts.get(host);
        let supplied = Box::pin(Supplied::open(worker, host, wish)).await?;
        let demand = Demand {
            is_routed: wish.is_some(),
            supplied: supplied.certificate.as_ref(),
            acme: self.acme.map(|it| it.0).filter(|_| wish.is_none_or(|it| it.has_acme)),
        };
        let digest = (demand.is_routed, demand.acme.is_some(), &self.wishes.settings);
        let digest = fnv::hash64(serde_json::to_vec(&digest).unwrap_or_default());
        loop {
            let (before, now) =
                (worker.consensus.view().records.get(key.as_str()).cloned(), worker.clock.now());
            let place = (key.as_str(), before.as_ref().map(|it| it.version));
            let known = match &before {
                Some(record) => Some(stored::open::<StoredHost>(worker, &key, record).await?),
                None => None,
            };
            let record = match known.clone() {
                Some(known) if known.demand == digest => known.record,
                Some(known) => known.record.retried(now),
                None => Record::new(Host::parse(host).map_err(|error| error.to_string())?, now),
            };
            let (record, wait) =
                match (record.due(&demand, &self.local, now), account.zip(self.acme)) {
                    (Due::Forget, _) if before.is_none() => return Ok(None),
                    (Due::Forget, _) => {
                        return stored::edit(worker, place, RecordChange::Remove)
                            .await
                            .map(|()| None);
                    }
                    (Due::Sign, _) => {
                        (self.local.sign(&record, now).map_err(|error| error.to_string())?, None)
                    }
                    (Due::Store(next), _) => (*next, None),
                    (Due::Wait(time), _) => (record, Some(time)),
                    (Due::Step(_) | Due::Present(_), None) => (record, Some(None)),
                    (Due::Step(step), Some((account, (_, client)))) => {
                        (client.step(step, account, &record, now).await, None)
                    }
                    (Due::Present(challenge), Some(_)) => match self.is_presented(&record).await {
                        true => (record.presented(&challenge, worker.clock.now()), None),
                        false => (record, Some(Some(worker.clock.now().after(RETRY)))),
                    },
                };

            let state = serde_json::to_vec(&supplied.explain(state(&record, &demand, now)))
                .map_err(|error| error.to_string())?;
            let keys =
                HostKeys { passwords: supplied.passwords.clone(), ..keys(&record, &demand, now) };
            let next = StoredHost { keys, record, demand: digest };
            if known.as_ref() != Some(&next) || before.is_none_or(|it| it.value.as_slice() != state)
            {
                stored::put(worker, place, state, &next).await?;
            } else if wait.is_none() {
                return Ok(Some(now.after(RETRY)));
            }
            if let Some(time) = wait {
                return Ok(time);
            }
        }
    }

    /// Waits until the proxies of all nodes that answer have the host's challenge. After a while, one is enough.
    async fn is_presented(&self, record: &Record) -> bool {
        let (Some(mark), began) = (challenge(record).map(|it| it.mark()), Instant::now()) else {
            return false;
        };
        loop {
            let view = self.worker.consensus.view();
            let nodes = view
                .nodes
                .values()
                .filter(|it| it.status.reachability == Reachability::Ready && !it.is_witness());
            let ask =
                |id| timeout(RETRY, Box::pin(checkup::ask(self.worker, id, Question::Routes)));
            let answers = join_all(Vec::from_iter(nodes.map(|node| ask(node.id)))).await;
            let reports = answers.into_iter().filter_map(|answer| answer.ok()?.ok()?.routes);
            let have = Vec::from_iter(reports.map(|report| report.challenges.contains(&mark)));
            if began.elapsed() >= PRESENTATION.0 || have.contains(&true) && !have.contains(&false) {
                return have.contains(&true);
            }
            sleep(PRESENTATION.1).await;
        }
    }
}

fn identity(source: &swarm_certificates::Identity) -> table::Identity {
    table::Identity { chain: source.chain.clone(), key: source.key.0.clone() }
}

fn challenge(record: &Record) -> Option<table::Challenge> {
    let host = record.host.to_string();
    match record.challenge()?.clone() {
        Challenge::Http { token, answer } => Some(table::Challenge::Http { host, token, answer }),
        Challenge::Alpn(source) => {
            Some(table::Challenge::Alpn { host, identity: identity(&source) })
        }
        Challenge::Dns(_) => None,
    }
}

fn keys(record: &Record, demand: &Demand<'_>, now: Timestamp) -> HostKeys {
    let certificate = record.served(demand, now).map(|(source, served)| table::Certificate {
        hosts: vec![
            Some(record.host.to_string()).filter(|it| it != OTHER_HOSTS).unwrap_or_default(),
        ],
        identity: identity(&served.identity),
        is_trusted: source != Source::Local,
    });
    HostKeys { certificate, challenge: challenge(record), ..HostKeys::default() }
}

fn state(record: &Record, demand: &Demand<'_>, now: Timestamp) -> RouteCertificate {
    let served = record.served(demand, now);
    let plain = RouteCertificate {
        is_acme: served.is_some_and(|(source, _)| source == Source::Acme),
        is_supplied: served.is_some_and(|(source, _)| source == Source::Supplied),
        expires_at: served.map(|(_, served)| served.not_after),
        ..RouteCertificate::default()
    };
    match record.promise(demand, now) {
        Promise::Kept { .. } => plain,
        Promise::Pending { .. } => RouteCertificate { is_pending: true, ..plain },
        Promise::NotKept { problem, .. } => RouteCertificate {
            problem: problem.to_string(),
            advice: problem.advice().to_owned(),
            next_attempt: record.failures.as_ref().map(|_| record.next_attempt),
            ..plain
        },
    }
}
