//! The published ports of a service.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use swarm_model::listen::ListenAddress;
use swarm_model::port::{ANY, HostPort, Port, Protocol, PublishMode};

use super::diagnostic::{Fault, Notes};
use super::item::{Field, Item, Value};
use super::keys::PORT;
use super::section::Section;

/// The forms of a port, for messages.
const FORM: &str = "\"8080:80\", \"8080:80/udp\" or \"8080-8089:80-89\"";

/// An item of `ports`, before its ranges are resolved.
#[derive(Debug, PartialEq, Eq)]
struct Published<'a> {
    address: &'a str,
    /// The ports on the node; `None` if any free ports may be used.
    published: Option<RangeInclusive<u16>>,
    target: RangeInclusive<u16>,
    protocol: Protocol,
    mode: PublishMode,
}

impl Published<'_> {
    /// The address that the port is bound to, if the port is published on one address only.
    fn bound(&self) -> Option<Ipv4Addr> {
        self.address.parse().ok().filter(|address: &Ipv4Addr| !address.is_unspecified())
    }
}

/// The published ports of a service.
#[derive(Debug, Default)]
pub(super) struct Ports {
    /// All ports, without duplicates.
    pub(super) all: Vec<Port>,
    /// The addresses of the ports that are bound to a specific address.
    pub(super) bound: Vec<ListenAddress>,
    /// The ports that are published on 0.0.0.0, and not also on all addresses.
    pub(super) ipv4_only: Vec<Port>,
}

/// Reads the key `ports` of a service.
pub(super) fn ports(service: &Section<'_>, notes: &mut Notes) -> Ports {
    let (mut ports, mut bound) = (Vec::new(), Vec::new());
    let (mut ipv4_only, mut both) = (Vec::new(), Vec::new());
    for item in service.item("ports").map(Item::items).unwrap_or_default() {
        let found = match &item.value {
            Value::Fields(_) => long(&service.entry("ports", item, PORT, notes), item, notes),
            _ => item.text().and_then(|text| short(text).map_err(|reason| item.fault(reason))),
        };
        let address = found.as_ref().ok().and_then(Published::bound);
        let is_ipv4 = found.as_ref().is_ok_and(|it| it.address == "0.0.0.0");
        let found = found.and_then(|port| each(&port, item, notes));
        let found = found.map_err(|fault| fault.within("ports"));
        let found = found.map_err(|fault| service.fault(&fault.place, &fault.reason));
        for port in notes.kept(found).unwrap_or_default() {
            if !ports.contains(&port) {
                ports.push(port);
            }
            if is_ipv4 {
                ipv4_only.push(port);
            } else if address.is_none() {
                both.push(port);
            }
            let listen = address.map(|address| ListenAddress::new(port, address));
            bound.extend(listen.filter(|it| !bound.contains(it)));
        }
    }
    ipv4_only.retain(|port| !both.contains(port));
    Ports { all: ports, bound, ipv4_only }
}

/// The ports that the services of a stack publish. Each port is mapped to the first service that publishes it.
#[derive(Debug, Default)]
pub(super) struct Taken<'a>(BTreeMap<HostPort, (&'a str, Port)>);

impl<'a> Taken<'a> {
    /// Adds the ports of a service. Reports an error for the first port that conflicts with a port of another
    /// service.
    pub(super) fn add(&mut self, service: &'a Field, ports: &[Port], notes: &mut Notes) {
        let own = service.name.as_str();
        for port in ports {
            let (other, known) = *self.0.entry(port.host()).or_insert((own, *port));
            if other != own && port.excludes(&known) {
                let item = service.item.field("ports").unwrap_or(&service.item);
                let port = port.host();
                let reason = format!("the service {other} also publishes {port}: choose another");
                notes.refuse(item.fault(reason).within("ports").within(&format!("service {own}")));
                return;
            }
        }
    }
}

/// Expands an item into individual ports.
fn each(port: &Published<'_>, item: &Item, notes: &mut Notes) -> Result<Vec<Port>, Fault> {
    let Published { address, published, target, protocol, mode } = port;
    let all = ["", "0.0.0.0", "::", "[::]", "*"];
    let is_bound = port.bound().is_some();
    if !all.contains(address) && !is_bound {
        let reason = format!(
            "ports: the port is not published, because {address} is not an IPv4 address: use `swarm forward` \
             to reach the port from the local machine"
        );
        notes.warn(&item.place, reason);
        return Ok(Vec::new());
    }
    let one = |published: u16, target: u16| Port {
        protocol: *protocol,
        target,
        published,
        // A port that is bound to an address exists only on the node with that address.
        mode: if is_bound { PublishMode::Host } else { *mode },
    };
    let Some(published) = published else {
        return Ok(target.clone().map(|target| one(ANY, target)).collect());
    };
    if published.len() == target.len() {
        return Ok(published.clone().zip(target.clone()).map(|(it, to)| one(it, to)).collect());
    }
    if target.len() > 1 {
        let reason = format!(
            "{} published ports cannot be mapped to {} target ports",
            published.len(),
            target.len()
        );
        return Err(item.fault(reason));
    }
    let first = *published.start();
    let reason = format!("ports: only the first port of the range is published: {first}");
    notes.warn(&item.place, reason);
    Ok(vec![one(first, *target.start())])
}

/// Reads an item in the long syntax (an object).
fn long<'a>(section: &Section<'a>, item: &Item, notes: &mut Notes) -> Result<Published<'a>, Fault> {
    let target = section.item("target").ok_or_else(|| item.fault("target is missing"))?;
    let target = target.parsed(range)?;
    let published = section.parsed("published", notes, |text| match text {
        "" | "0" => Ok(None),
        text => range(text).map(Some),
    });
    let mode = match section.text("mode", notes).as_deref() {
        Some("host") => PublishMode::Host,
        Some("ingress") | None => PublishMode::Ingress,
        Some(other) => {
            return Err(item.fault(format!("mode: {other} is neither ingress nor host")));
        }
    };
    Ok(Published {
        mode,
        address: section.item("host_ip").and_then(Item::scalar).unwrap_or_default(),
        published: published.flatten(),
        target,
        protocol: section.parsed("protocol", notes, protocol).unwrap_or_default(),
    })
}

/// Reads `[[ADDRESS:][PUBLISHED]:]TARGET[/PROTOCOL]`.
fn short(text: &str) -> Result<Published<'_>, String> {
    let (ports, own) = text.split_once('/').unwrap_or((text, "tcp"));
    let (before, target) = ports.rsplit_once(':').unwrap_or(("", ports));
    let (address, published) = before.rsplit_once(':').unwrap_or(("", before));
    // An IPv6 address is in brackets. It may be followed directly by the target, without a published port.
    let (address, published) = match published.ends_with(']') {
        true => (before, ""),
        false => (address, published),
    };
    let published = match published {
        "" | "0" => None,
        text => Some(range(text)?),
    };
    let (target, protocol) = (range(target)?, protocol(own)?);
    Ok(Published { address, published, target, protocol, mode: PublishMode::Ingress })
}

fn protocol(text: &str) -> Result<Protocol, String> {
    text.to_lowercase().parse().map_err(|error| format!("protocol: {error}"))
}

/// Reads a port, or a range like `8000-8009`.
fn range(text: &str) -> Result<RangeInclusive<u16>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let number = |text: &str| text.trim().parse::<u16>().ok().filter(|number| *number > 0);
    match (number(first), number(last)) {
        (Some(first), Some(last)) if first <= last => Ok(first..=last),
        _ => Err(format!("\"{text}\" is not a port: write it like {FORM}")),
    }
}

#[cfg(test)]
mod tests {
    use super::super::diagnostic::Place;
    use super::*;

    fn read(text: &str) -> Result<(Vec<String>, usize), String> {
        let mut notes = Notes::default();
        let item = Item::written(&Place::file("a"), text);
        let ports = each(&short(text)?, &item, &mut notes).map_err(|fault| fault.reason)?;
        let is_local = text.starts_with("127.");
        assert!(ports.iter().all(|port| port.is_ingress() != is_local), "{text}");
        Ok((ports.iter().map(ToString::to_string).collect(), notes.warnings.len()))
    }

    #[test]
    fn all_short_forms_are_read() {
        for (text, want, warnings) in [
            ("80", vec!["*:free->80/tcp"], 0),
            ("8080:80", vec!["*:8080->80/tcp"], 0),
            ("53:53/UDP", vec!["*:53->53/udp"], 0),
            ("8000-8001:90-91", vec!["*:8000->90/tcp", "*:8001->91/tcp"], 0),
            ("90-91", vec!["*:free->90/tcp", "*:free->91/tcp"], 0),
            ("0.0.0.0:8080:80", vec!["*:8080->80/tcp"], 0),
            ("[::]:8080:80", vec!["*:8080->80/tcp"], 0),
            ("0.0.0.0::80", vec!["*:free->80/tcp"], 0),
            ("127.0.0.1:8080:80", vec!["*:8080->80/tcp"], 0),
            ("[::1]:8080:80", vec![], 1),
            ("7000-7005:70", vec!["*:7000->70/tcp"], 1),
        ] {
            let want = want.into_iter().map(str::to_owned).collect();
            assert_eq!(read(text), Ok((want, warnings)), "{text}");
        }
        for text in ["", "x", "80:", "0", "70000:80", "9-8:1-2", "8000-8003:90-91", "80/icmp"] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
