//! The hub's part: it checks a call, chooses the exporting site, introduces the two sites to each other, and then
//! copies bytes that it cannot read.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use futures::FutureExt as _;
use swarm_fleet::{FleetId, Hub, Reports as _};
use swarm_link::{Kind, Stream};
use swarm_model::fnv;
use swarm_model::name::Name;
use tokio::time::{Instant, timeout};

use super::memory::{Rank, Rankings};
use super::messages::{Call, MESSAGE_BYTES_MAX, Peer, accepted, answer, in_time, refusal};
use crate::federation::Federation;
use crate::link::Links;
use crate::lock::lock;

/// How long a ranking of the sites is used. Making one visits all sites.
const RANKED_FOR: Duration = Duration::from_secs(2);
/// How long a site that has not answered is tried last. After this time, its link counts as ended anyway.
const AVOIDED_FOR: Duration = Duration::from_secs(60);
/// Time limit for a site's answer, in addition to three round trips.
const PATIENCE: Duration = Duration::from_secs(4);
/// Sites whose round trips are in the same step of this size share the callers.
const STEP_MS: u64 = 10;
/// The sites of a fleet that one call may try.
const CANDIDATES_MAX: usize = 16;

/// A permitted call.
struct Route {
    fleet: FleetId,
    service: String,
    exporter: Name,
}

impl Route {
    fn is_open(&self, hub: &Hub, caller: &Name) -> bool {
        hub.exports_to(&self.fleet, &self.service, caller)
            && hub.selects(&self.fleet, &self.exporter)
    }
}

/// Serves one call of a site, until the connection ends or the export is withdrawn.
pub(crate) async fn relay(fed: Federation, caller: Name, mut stream: Stream) {
    let opened = in_time(open(&fed, &caller, &mut stream).boxed()).await;
    if answer(&mut stream, opened.as_ref().err()).await.is_ok()
        && let Ok((route, mut exporter)) = opened
        && introduce(&fed, &caller, &mut exporter).await.is_ok()
        && introduce(&fed, &route.exporter, &mut stream).await.is_ok()
    {
        let mut views = fed.host().views();
        let withdrawn =
            async { while route.is_open(&fed.hub(), &caller) && views.changed().await.is_ok() {} };
        tokio::select! {
            () = stream.splice(exporter) => {}
            () = withdrawn => {}
        }
    }
}

async fn introduce(fed: &Federation, site: &Name, to: &mut Stream) -> io::Result<()> {
    let key = fed.hub().site(site).and_then(|it| it.key.as_slice().try_into().ok());
    to.send(&Peer { name: site.clone(), key: key.ok_or(io::ErrorKind::NotFound)? }).await
}

async fn open(fed: &Federation, caller: &Name, stream: &mut Stream) -> io::Result<(Route, Stream)> {
    let (mut call, links): (Call, _) = (stream.receive(MESSAGE_BYTES_MAX).await?, Links::of(fed));
    // The caller must not learn which other sites exist.
    let mut last = refusal("no such site is online and exports the service to this site");
    for route in routes(fed, caller, &call) {
        let Some(link) = links.presence(&route.exporter) else { continue };
        call.fleet = Some(route.fleet.name.clone());
        let offer = async {
            let mut exporter = links.open_site(&route.exporter, Kind::Service).await?;
            exporter.send(&call).await?;
            accepted(&mut exporter).await.map(|()| exporter)
        };
        match timeout(PATIENCE + 3 * Duration::from_millis(link.rtt_ms), offer).await {
            Ok(Ok(exporter)) => return Ok((route, exporter)),
            Ok(Err(error)) if call.site.is_some() => last = error,
            Ok(Err(_)) => last = refusal("no site has a ready task that listens on this port"),
            Err(_late) => {
                lock(&fed.memory().exports.rankings).silent.insert(route.exporter, Instant::now());
            }
        }
    }
    Err(last)
}

/// The permitted routes of a call, the best first.
fn routes(fed: &Federation, caller: &Name, call: &Call) -> Vec<Route> {
    let hub = fed.hub();
    let Rankings { by_service, silent } = &mut *lock(&fed.memory().exports.rankings);
    by_service.retain(|_, (made, sites)| made.elapsed() < RANKED_FOR && !sites.is_empty());
    silent.retain(|_, since| since.elapsed() < AVOIDED_FOR);
    let mut routes = BTreeMap::new();
    let fleets = hub.fleets().map(|(id, _)| id).filter(|id| id.namespace == call.namespace);
    for fleet in fleets.filter(|id| hub.exports_to(id, &call.service, caller)) {
        let sites = match &call.site {
            Some(site) => vec![(Rank::default(), site.clone())],
            None => {
                let new = || (Instant::now(), rank(fed, &hub, fleet, &call.service));
                by_service
                    .entry((fleet.clone(), call.service.clone()))
                    .or_insert_with(new)
                    .1
                    .clone()
            }
        };
        for (rank, exporter) in sites.into_iter().filter(|(_, site)| site != caller) {
            let spread = fnv::hash32(format!("{exporter} {caller} {fleet}").into_bytes());
            let order = (silent.contains_key(&exporter), rank, spread, routes.len());
            routes.insert(
                order,
                Route { fleet: fleet.clone(), service: call.service.clone(), exporter },
            );
        }
    }
    routes.into_values().filter(|it| it.is_open(&hub, caller)).collect()
}

/// The best sites for a service. All calls pass the hub, so the nearest site is the one nearest to the hub.
fn rank(fed: &Federation, hub: &Hub, fleet: &FleetId, service: &str) -> Vec<(Rank, Name)> {
    let (links, reports) = (Links::of(fed), crate::hub::reports(fed));
    let mut best = Vec::new();
    for (site, _) in hub.sites().filter(|(site, _)| hub.selects(fleet, site)) {
        let Some(link) = links.presence(site) else { continue };
        let report = reports.summary(site).and_then(|it| it.fleet(fleet));
        let has_no_share = hub.shares(fleet).is_some_and(|it| it.of(site).get(service) == Some(&0));
        let rank = (has_no_share || report.is_none_or(|it| !it.healthy), link.rtt_ms / STEP_MS);
        best.insert(best.partition_point(|(other, _)| *other <= rank), (rank, site.clone()));
        best.truncate(CANDIDATES_MAX);
    }
    best
}
