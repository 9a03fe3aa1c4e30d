//! The networks of a service: `host`, `none`, or networks of the cluster with aliases and an address.

use swarm_model::container::Network;
use swarm_model::id::ObjectId;
use swarm_model::runtime::NetworkReference;

/// A network that tasks can join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Joined {
    /// The node's network, or no network.
    Own(Network),
    /// A network of the cluster. The cluster fills in the id.
    Cluster(NetworkReference),
}

/// Reads `host`, `none`, `NAME`, or `name=NAME,alias=NAME,ip=ADDRESS`.
///
/// # Errors
/// When a field is unknown or a value is invalid.
pub fn parse(text: &str) -> Result<Joined, String> {
    match text {
        "host" => Ok(Joined::Own(Network::Host)),
        "none" => Ok(Joined::Own(Network::None)),
        _ => reference(text).map(Joined::Cluster),
    }
}

/// Reads a reference to a network of the cluster: `NAME` or `name=NAME,alias=NAME,ip=ADDRESS`.
///
/// # Errors
/// The same as for [`parse`].
pub fn reference(text: &str) -> Result<NetworkReference, String> {
    let (mut name, mut aliases, mut address) = (None, Vec::new(), None);
    for part in text.split(',') {
        match part.split_once('=') {
            None if name.is_none() => name = Some(part.to_owned()),
            Some(("name", value)) if name.is_none() => name = Some(value.to_owned()),
            Some(("alias", value)) => {
                aliases.push(value.parse().map_err(|error| format!("alias {value}: {error}"))?);
            }
            Some(("ip", value)) if address.is_none() => {
                let invalid = |_text| format!("\"{value}\" is not an IPv4 address");
                address = Some(value.parse().map_err(invalid)?);
            }
            _ => {
                return Err(format!(
                    "\"{part}\" is unknown: write it like name=shop,alias=database,ip=10.9.0.7"
                ));
            }
        }
    }
    let name = name.filter(|name| !name.is_empty()).ok_or("the network name is missing")?;
    Ok(NetworkReference { network: ObjectId::default(), name, aliases, address })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_are_read_as_docker_writes_them() {
        assert_eq!(parse("host"), Ok(Joined::Own(Network::Host)));
        let shop = |aliases: &[&str]| {
            let aliases = aliases.iter().map(|alias| alias.parse().expect("is a name")).collect();
            NetworkReference {
                network: ObjectId::default(),
                name: "shop".to_owned(),
                aliases,
                address: None,
            }
        };
        assert_eq!(reference("shop"), Ok(shop(&[])));
        assert_eq!(reference("shop,alias=db"), Ok(shop(&["db"])));
        assert_eq!(reference("name=shop,alias=db,alias=sql"), Ok(shop(&["db", "sql"])));
        let address = Some([10, 0, 0, 1].into());
        assert_eq!(reference("shop,ip=10.0.0.1"), Ok(NetworkReference { address, ..shop(&[]) }));
        for text in ["", "name=", "shop,db", "shop,ip=10.0.0", "alias=db", "shop,alias=-"] {
            assert!(reference(text).is_err(), "{text}");
        }
    }
}
