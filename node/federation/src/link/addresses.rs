//! Where a hub listens, and how a site finds it there.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, select_ok};
use rand::seq::SliceRandom as _;
use swarm_fleet::HubSettings;
use swarm_link::{ClusterKey, Dialer, Link, Stream};
use swarm_model::backoff::doubled;
use swarm_model::node::Role;
use swarm_model::public_key::PublicKey;
use swarm_model::view::View;
use swarm_net::tunnel::{Host, fall_back};
use tokio::time::{sleep, timeout};

use super::records::Membership;
use crate::error::Error;
use crate::federation::Federation;

pub(super) const ADDRESSES_MAX: usize = 16;
/// The default port is this far from the manager's port in the cluster, so nodes on one machine do not collide.
const PORT_OFFSET: u16 = 1000;
const USUAL_PORT: u16 = 2377 + PORT_OFFSET;
/// The lead of each address over the next.
const HEAD_START: Duration = Duration::from_millis(700);
const LOOKUP: Duration = Duration::from_secs(10);
/// The first and the longest pause between attempts to leave TCP.
const UDP_AGAIN: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(3600));

fn port(settings: &HubSettings, mesh: u16) -> u16 {
    match settings.port {
        0 => mesh.checked_add(PORT_OFFSET).unwrap_or_else(|| mesh - PORT_OFFSET),
        chosen => chosen,
    }
}

/// The address on which this manager listens for sites.
pub(super) async fn listening(fed: &Federation, settings: &HubSettings) -> io::Result<SocketAddr> {
    let config = fed.host().backend().mesh_addresses().await.map_err(io::Error::other)?;
    Ok(SocketAddr::new(
        settings.listen_ip.unwrap_or(config.listen.ip()),
        port(settings, config.advertise.port()),
    ))
}

/// The addresses that a hub announces.
pub(super) fn announced(view: &View, settings: &HubSettings) -> Vec<String> {
    if !settings.addresses.is_empty() {
        return settings.addresses.clone();
    }
    let managers = view.nodes.values().filter(|it| it.spec.role == Role::Manager);
    let meshes = managers.filter_map(|it| it.status.addr.parse::<SocketAddr>().ok());
    meshes
        .map(|it| SocketAddr::new(it.ip(), port(settings, it.port())).to_string())
        .take(ADDRESSES_MAX)
        .collect()
}

/// Checks what a user has written. An address without a port gets that of the first `known` address.
pub(super) fn parse(given: &[String], known: &[String]) -> Result<Vec<String>, Error> {
    if given.len() > ADDRESSES_MAX {
        return Err(Error::Invalid(format!("a hub has at most {ADDRESSES_MAX} addresses")));
    }
    let default =
        known.first().and_then(|it| it.rsplit(':').next()?.parse().ok()).unwrap_or(USUAL_PORT);
    let invalid = |text| {
        Error::Invalid(format!(
            "invalid address {text:?}: write HOST or HOST:PORT, as sites reach the hub"
        ))
    };
    given.iter().map(|text| complete(text, default).ok_or_else(|| invalid(text))).collect()
}

fn complete(text: &str, default: u16) -> Option<String> {
    let bare = text.trim_matches(['[', ']']).parse().map(|ip| SocketAddr::new(ip, default));
    if let Ok(address) = bare.or_else(|_| text.parse::<SocketAddr>()) {
        return (!address.ip().is_unspecified() && address.port() != 0)
            .then(|| address.to_string());
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, port.parse().ok().filter(|it| *it != 0)?),
        None => (text, default),
    };
    let is_name = host.len() <= 253
        && host.contains(char::is_alphabetic)
        && host.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it));
    is_name.then(|| format!("{host}:{port}"))
}

/// A connection that has not greeted yet.
pub(super) struct Dialed {
    pub(super) link: Link,
    pub(super) stream: Stream,
    /// The entry of the membership that has led to the hub.
    pub(super) address: String,
    /// The TCP port that carries the link, if UDP does not.
    pub(super) tcp: Option<Host>,
}

fn entries(membership: &Membership) -> Vec<String> {
    [&membership.own_addresses, &membership.addresses].map(|it| shuffled(it.clone())).concat()
}

fn host(entry: &str) -> Option<Host> {
    let (name, port) = entry.rsplit_once(':')?;
    Some(Host { name: name.trim_matches(['[', ']']).to_owned(), port: port.parse().ok()? })
}

/// Connects to a random manager of the hub, over UDP or else over TCP. Names are resolved anew each time.
pub(super) async fn dial(
    fed: &Federation,
    membership: &Membership,
    key: &ClusterKey,
) -> io::Result<Dialed> {
    dial_through(fed.host().tunnels().map(|it| it.0), membership, key).await
}

/// Like [`dial`], without a running node. TCP needs `internet`.
pub(super) async fn dial_through(
    internet: Option<std::sync::Arc<dyn swarm_net::tunnel::Internet>>,
    membership: &Membership,
    key: &ClusterKey,
) -> io::Result<Dialed> {
    let (all, internet) = (&entries(membership), &internet);
    // A busy hub has answered, so no other way is tried.
    let judge = |dialed: io::Result<Dialed>| match dialed {
        Err(error) if error.kind() != io::ErrorKind::ConnectionRefused => Err(error.to_string()),
        decided => Ok(decided),
    };
    let tcp = |to: Host| {
        let dialing = async move {
            let internet = internet.clone().ok_or(io::ErrorKind::Unsupported)?;
            let dialer = Dialer::bind((Ipv4Addr::UNSPECIFIED, 0).into())?;
            let tunnel = dialer.tunnel(internet, to.clone()).await.map_err(io::Error::other)?;
            let (link, stream) = dialer.dial(tunnel, key, membership.hub).await?;
            let named = all.iter().filter(|it| host(it).is_some_and(|it| it.name == to.name));
            let entry = named.min_by_key(|it| host(it).as_ref() != Some(&to));
            let address = entry.cloned().unwrap_or_default();
            io::Result::Ok(Dialed { link, stream, address, tcp: Some(to) })
        };
        dialing.map(judge).boxed()
    };
    let hosts: Vec<_> = all.iter().filter_map(|it| host(it)).collect();
    let dialed =
        fall_back(over_udp(all, key, membership.hub).map(judge).boxed(), &hosts, &tcp).await;
    dialed.unwrap_or_else(|reasons| Err(io::Error::other(reasons))).map_err(|error| {
        io::Error::new(
            error.kind(),
            format!("cannot reach the hub over UDP at {}: {error}", all.join(", ")),
        )
    })
}

/// Returns when the hub answers over UDP soon enough to win against TCP.
pub(super) async fn until_udp(membership: &Membership, key: &ClusterKey) {
    for failures in 0.. {
        sleep(doubled(UDP_AGAIN, failures)).await;
        let all = entries(membership);
        let dialing = over_udp(&all, key, membership.hub);
        if let Ok(Ok(dialed)) = timeout(swarm_net::tunnel::HEAD_START, dialing).await {
            return dialed.link.close();
        }
    }
}

async fn over_udp(all: &[String], key: &ClusterKey, hub: PublicKey) -> io::Result<Dialed> {
    let attempts = all.iter().map(|it| dial_name(it, key, hub).boxed()).collect();
    race(attempts).await
}

async fn dial_name(name: &str, key: &ClusterKey, hub: PublicKey) -> io::Result<Dialed> {
    let found =
        timeout(LOOKUP, tokio::net::lookup_host(name)).await??.take(ADDRESSES_MAX).collect();
    let attempt = |to: SocketAddr| {
        let any: IpAddr =
            if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        async move {
            let (link, stream) = Dialer::bind(SocketAddr::new(any, 0))?.dial(to, key, hub).await?;
            Ok(Dialed { link, stream, address: name.to_owned(), tcp: None })
        }
        .boxed()
    };
    let attempts = shuffled(found).into_iter().map(attempt).collect();
    race(attempts).await
}

async fn race(attempts: Vec<BoxFuture<'_, io::Result<Dialed>>>) -> io::Result<Dialed> {
    let mut staggered = Vec::new();
    for (index, attempt) in (0..).zip(attempts) {
        staggered.push(sleep(HEAD_START * index).then(|()| attempt).boxed());
    }
    if staggered.is_empty() {
        return Err(io::Error::other("no address is known"));
    }
    Ok(select_ok(staggered).await?.0)
}

fn shuffled<T>(mut all: Vec<T>) -> Vec<T> {
    all.shuffle(&mut rand::rng());
    all
}
