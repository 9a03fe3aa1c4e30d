//! Firewalls of this host that drop packets between containers and the outside.

use std::io;

use crate::kernel::{Contents, tables};

/// The address family of tables for IPv6.
const IPV6: u8 = 10;

/// The program that drops the packets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HostFirewall {
    /// Docker, or another firewall on a machine with Docker.
    Docker,
    /// firewalld.
    Firewalld,
    /// ufw.
    Ufw,
    /// Rules of iptables.
    Iptables,
    /// A chain of ip6tables.
    Ip6tables(&'static str),
    /// A chain of nftables: address family, table and chain.
    Nftables(String),
}

/// The firewalls that drop packets on `interface`, the host's link to the containers' network.
///
/// # Errors
/// When the kernel has no nftables, or this process is not root.
pub fn closed_firewalls(interface: &str) -> io::Result<Vec<HostFirewall>> {
    let tables = tables(|rule| names(rule, interface))?;
    // This table exists while the node publishes ports over IPv6.
    let has_ipv6 = tables.contains_key(&(IPV6, format!("{interface}-ipv6")));
    let mut closed = Vec::new();
    for ((family, name), table) in
        tables.iter().filter(|((family, _), _)| has_ipv6 || *family != IPV6)
    {
        closed.extend(judge(*family, name, table).filter(|it| !closed.contains(it)));
    }
    Ok(closed)
}

/// Whether a rule names this interface, or uses the interface pattern `swarm-*`.
fn names(rule: &[u8], interface: &str) -> bool {
    /// The bytes of the interface pattern `swarm-*` in an encoded rule: the prefix without the `*`, padded with
    /// zeros.
    const ALL: &[u8] = b"swarm-\0";
    let has = |text: &[u8]| rule.windows(text.len()).any(|part| part == text);
    has(ALL) || has(interface.as_bytes())
}

/// The firewall that owns this table, if the table drops the packets of containers.
fn judge(family: u8, name: &str, table: &Contents) -> Option<HostFirewall> {
    // The numbers come from `include/uapi/linux/netfilter.h`.
    let family = match family {
        1 => "inet",
        2 => "ip",
        IPV6 => "ip6",
        _ => return None,
    };
    let has = |chain: &str| table.chains.contains(chain);
    if table.names_interface {
        return None;
    }
    if name == "firewalld" && has("filter_FORWARD") {
        // This chain has no `drop` policy, but its last rule rejects packets from interfaces that no rule names.
        return Some(HostFirewall::Firewalld);
    }
    let chain = table.dropping.as_ref()?;
    Some(match (name, &**chain) {
        _ if has("DOCKER-USER") && family == "ip6" => HostFirewall::Ip6tables("DOCKER-USER"),
        _ if has("DOCKER-USER") => HostFirewall::Docker,
        _ if has("ufw-before-forward") || has("ufw6-before-forward") => HostFirewall::Ufw,
        ("filter", "FORWARD") if family == "ip6" => HostFirewall::Ip6tables("FORWARD"),
        ("filter", "FORWARD") => HostFirewall::Iptables,
        _ => HostFirewall::Nftables(format!("{family} {name} {chain}")),
    })
}

impl HostFirewall {
    /// Its name.
    pub fn name(&self) -> &str {
        match self {
            Self::Docker => "Docker",
            Self::Firewalld => "firewalld",
            Self::Ufw => "ufw",
            Self::Iptables => "iptables",
            Self::Ip6tables(_) => "ip6tables",
            Self::Nftables(chain) => chain,
        }
    }

    /// The command that makes this firewall accept packets from and to containers.
    pub fn remedy(&self, interface: &str) -> String {
        let both = |from: String, to: String| format!("{from} && {to}");
        let iptables = |program: &str, chain: &str| {
            let rule = |side| format!("{program} -I {chain} {side} {interface} -j ACCEPT");
            both(rule("-i"), rule("-o"))
        };
        match self {
            Self::Docker => iptables("iptables", "DOCKER-USER"),
            Self::Iptables => iptables("iptables", "FORWARD"),
            Self::Ip6tables(chain) => iptables("ip6tables", chain),
            Self::Firewalld => both(
                format!("firewall-cmd --permanent --zone=trusted --add-interface={interface}"),
                "firewall-cmd --reload".to_owned(),
            ),
            Self::Ufw => {
                let rule = |side| format!("ufw route allow {side} on {interface}");
                both(rule("in"), rule("out"))
            }
            Self::Nftables(chain) => {
                let rule = |side| format!("nft insert rule {chain} {side} {interface} accept");
                both(rule("iifname"), rule("oifname"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(chains: &[&str], dropping: Option<&str>) -> Contents {
        let chains = chains.iter().map(|&name| name.to_owned()).collect();
        Contents { chains, dropping: dropping.map(str::to_owned), names_interface: false }
    }

    #[test]
    fn firewalls_that_drop_forwarded_packets_are_recognized() {
        use HostFirewall::{Docker, Firewalld, Ip6tables, Iptables, Nftables, Ufw};
        let own = Nftables("inet own forward".to_owned());
        let drops = Some("FORWARD");
        for (family, name, contents, expect) in [
            (2, "filter", table(&["FORWARD", "DOCKER-USER"], drops), Some(Docker)),
            (2, "filter", table(&["ufw-before-forward", "DOCKER-USER"], drops), Some(Docker)),
            (2, "filter", table(&["ufw-before-forward"], drops), Some(Ufw)),
            (2, "filter", table(&["FORWARD"], drops), Some(Iptables)),
            (2, "filter", table(&["FORWARD", "DOCKER-USER"], None), None),
            (1, "firewalld", table(&["filter_FORWARD"], None), Some(Firewalld)),
            (1, "own", table(&["forward"], Some("forward")), Some(own)),
            (10, "filter", table(&["FORWARD"], drops), Some(Ip6tables("FORWARD"))),
            (10, "filter", table(&["ufw6-before-forward"], drops), Some(Ufw)),
            (7, "filter", table(&["FORWARD"], drops), None),
            (1, "own", Contents { names_interface: true, ..table(&[], Some("forward")) }, None),
        ] {
            assert_eq!(judge(family, name, &contents), expect, "{name} {contents:?}");
        }
    }

    #[test]
    fn the_remedy_names_the_interface_in_both_directions() {
        let remedy = |firewall: HostFirewall| firewall.remedy("swarm-1");
        assert_eq!(
            remedy(HostFirewall::Docker),
            "iptables -I DOCKER-USER -i swarm-1 -j ACCEPT && iptables -I DOCKER-USER -o swarm-1 -j ACCEPT"
        );
        assert_eq!(
            remedy(HostFirewall::Ufw),
            "ufw route allow in on swarm-1 && ufw route allow out on swarm-1"
        );
        assert!(
            remedy(HostFirewall::Firewalld).contains("--add-interface=swarm-1 && firewall-cmd")
        );
    }
}
