//! The addresses that a container chooses with `--ip`, `--ip6` and `--mac-address`. Pure.
//!
//! The MAC address is stored as an annotation. The cluster checks that an IPv4 address is in the subnet and free.
//! Annotations also keep the other requested addresses, so that `inspect` shows them as they were sent.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde_json::{Map, Value, json};
use swarm_model::id::ObjectId;
use swarm_model::standalone::StandaloneSpec;
use swarm_native::ObjectEntry;
use swarm_runtime::standalone_options::MAC_ADDRESS;

use super::request::Chosen;
use crate::body::is_set;
use crate::error::Error;
use crate::objects;

/// Why a container cannot have both a chosen MAC address and IPv6.
pub(super) const MAC_WITH_IPV6: &str = "in networks with IPv6, the cluster chooses the MAC address";

/// The IPv4 address that the container has chosen in `network`, if any. `wanted` has the values of `--ip` and
/// `--ip6`.
///
/// # Errors
/// When an address is malformed.
pub(super) fn address(
    network: &ObjectEntry,
    wanted: &Chosen,
    warnings: &mut Vec<String>,
) -> Result<Option<Ipv4Addr>, Error> {
    let mut address = parse::<Ipv4Addr>(&wanted.ipv4, "IPv4")?;
    if let Some(ipv6) = parse::<Ipv6Addr>(&wanted.ipv6, "IPv6")? {
        // A container's IPv6 address ends with its IPv4 address, so choosing either address determines the other.
        let [.., a, b, c, d] = ipv6.octets();
        let ipv4 = address.unwrap_or(Ipv4Addr::new(a, b, c, d));
        let reason = match (objects::ipv6_address(network, ipv4), network.ipv6_subnet.as_deref()) {
            (Some((own, _)), _) if own == ipv6 => None,
            (_, Some(subnet)) => {
                Some(format!("it has to be in {subnet}, and end with the IPv4 address"))
            }
            (_, None) => Some("the network has no IPv6".to_owned()),
        };
        match reason {
            None => address = Some(ipv4),
            Some(reason) => warnings.push(format!("{}: {reason}", no_effect(ipv6.into()))),
        }
    }
    for text in &wanted.link_local {
        let warning = |it| format!("{}: containers get no link-local addresses", no_effect(it));
        warnings.extend(parse::<IpAddr>(text, "link-local")?.map(warning));
    }
    Ok(address)
}

/// The start of the warning about an address that a container does not get.
fn no_effect(address: IpAddr) -> String {
    format!("the address {address} has no effect")
}

/// The key of the annotation with the fields of `IPAMConfig` in `network`, except for the IPv4 address.
fn key(network: ObjectId) -> String {
    format!("swarm.requested.{network}")
}

/// Stores the IPv6 address and the link-local addresses that the client has asked for in `network`.
pub(super) fn remember(spec: &mut StandaloneSpec, network: ObjectId, wanted: &Chosen) {
    let fields = [("IPv6Address", json!(wanted.ipv6)), ("LinkLocalIPs", json!(wanted.link_local))];
    let fields = fields.into_iter().filter(|(_, value)| is_set(value));
    let fields: Map<String, Value> = fields.map(|(name, it)| (name.to_owned(), it)).collect();
    if fields.is_empty() {
        spec.annotations.remove(&key(network));
    } else {
        spec.annotations.insert(key(network), Value::Object(fields).to_string());
    }
}

/// Docker's `IPAMConfig` of a container in `network`, where it has chosen `ipv4`. `None` if it has chosen nothing.
pub(super) fn requested(
    spec: Option<&StandaloneSpec>,
    network: ObjectId,
    ipv4: Option<Ipv4Addr>,
) -> Option<Map<String, Value>> {
    let text = spec.and_then(|it| it.annotations.get(&key(network)));
    let mut fields: Map<String, Value> =
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    fields.extend(ipv4.map(|address| ("IPv4Address".to_owned(), json!(address))));
    (!fields.is_empty()).then_some(fields)
}

fn parse<T: std::str::FromStr>(text: &str, kind: &str) -> Result<Option<T>, Error> {
    let address = (!text.is_empty()).then(|| text.parse::<T>()).transpose();
    address.map_err(|_text| Error::invalid(format!("invalid {kind} address: {text}")))
}

/// The MAC address that a container has chosen.
pub(super) fn mac(spec: &StandaloneSpec) -> Option<&str> {
    spec.annotations.get(MAC_ADDRESS).map(String::as_str)
}

/// Stores the MAC address `text` in `spec`, unless `text` is empty. Returns `true` if a MAC address was added, and
/// `false` if `text` is empty or the container already has this address.
///
/// # Errors
/// When the address is invalid, or the container already has a different MAC address.
pub(super) fn set_mac(spec: &mut StandaloneSpec, text: &str) -> Result<bool, Error> {
    if text.is_empty() {
        return Ok(false);
    }
    let bytes = swarm_runtime::parse_mac(text).map_err(Error::invalid)?;
    let wanted = bytes.map(|byte| format!("{byte:02x}")).join(":");
    if let Some(other) = mac(spec).filter(|other| *other != wanted) {
        return Err(Error::invalid(format!(
            "a container has one interface for all its networks, so it cannot have both {other} and {wanted}"
        )));
    }
    Ok(spec.annotations.insert(MAC_ADDRESS.to_owned(), wanted).is_none())
}

#[cfg(test)]
mod tests {
    use swarm_model::meta::{Meta, Revision};
    use swarm_model::units::Timestamp;

    use super::*;

    #[test]
    fn an_ipv6_address_chooses_the_ipv4_address_at_its_end() {
        let meta = Meta::new(Revision(1), Timestamp::default());
        let spec = objects::parse::<swarm_model::network::NetworkSpec>(&json!({"Name": "a"}))
            .expect("is a network");
        let network = swarm_model::object::Object { id: Default::default(), meta, spec };
        let network = ObjectEntry { ipv6_subnet: Some("fd00::a00:0/120".into()), ..network.into() };
        let chosen = |ipv4: &str, ipv6: &str| {
            let mut warnings = Vec::new();
            let wanted =
                Chosen { ipv4: ipv4.to_owned(), ipv6: ipv6.to_owned(), link_local: Vec::new() };
            let address = address(&network, &wanted, &mut warnings).ok()?;
            Some((address.map(|it| it.octets()[3]), warnings.len()))
        };
        assert_eq!(chosen("", ""), Some((None, 0)));
        assert_eq!(chosen("", "fd00::a00:9"), Some((Some(9), 0)));
        assert_eq!(chosen("10.0.0.7", "fd00::a00:9"), Some((Some(7), 1)));
        assert_eq!(chosen("", "2001:db8::1"), Some((None, 1)));
        assert_eq!(chosen("10.0.0", ""), None);
    }

    #[test]
    fn requested_addresses_read_back_until_they_are_replaced() {
        let (mut spec, network) = (StandaloneSpec::default(), ObjectId::from_raw(9));
        let link_local = vec!["169.254.8.8".to_owned()];
        let wanted = Chosen { ipv4: String::new(), ipv6: "fd00::9".to_owned(), link_local };
        remember(&mut spec, network, &wanted);
        let shown = requested(Some(&spec), network, Some(Ipv4Addr::new(10, 0, 0, 7)));
        let expected = json!({
            "IPv4Address": "10.0.0.7", "IPv6Address": "fd00::9", "LinkLocalIPs": ["169.254.8.8"],
        });
        assert_eq!(json!(shown), expected);
        assert_eq!(requested(Some(&spec), ObjectId::from_raw(8), None), None);
        remember(&mut spec, network, &Chosen::default());
        assert_eq!(spec, StandaloneSpec::default());
    }

    #[test]
    fn a_container_has_one_mac_address() {
        let mut spec = StandaloneSpec::default();
        assert_eq!(set_mac(&mut spec, "02-42-AC-11-00-02"), Ok(true));
        assert_eq!(set_mac(&mut spec, "02:42:ac:11:00:02"), Ok(false));
        assert!(set_mac(&mut spec, "02:42:ac:11:00:03").is_err());
        assert_eq!(mac(&spec), Some("02:42:ac:11:00:02"));
    }
}
