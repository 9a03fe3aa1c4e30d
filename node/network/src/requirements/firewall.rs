//! Firewalls of this host that drop packets between containers and the outside.

use std::io;

use swarm_model::port::HostPort;

use crate::kernel::{Contents, LegacyFilter, is_ufw_active, tables};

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
    /// Rules of iptables-legacy, which may be Docker's.
    IptablesLegacy {
        /// The position of the rule or the policy that drops the packets.
        position: usize,
        /// Docker's bridges.
        bridges: Vec<String>,
    },
    /// A chain of ip6tables.
    Ip6tables(&'static str),
    /// A chain of nftables: address family, table and chain.
    Nftables(String),
}

/// A firewall that blocks the ports of the host's own programs, unless a rule allows them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortFilter {
    /// firewalld.
    Firewalld,
    /// ufw.
    Ufw,
}

impl PortFilter {
    /// The filter of this host; `None` if there is none, or if this process may not read the rules.
    pub fn here() -> Option<Self> {
        if LegacyFilter::read().is_some_and(|it| it.has_ufw()) {
            return Some(Self::Ufw);
        }
        tables(|_rule| false).ok()?.iter().find_map(|((_, name), table)| {
            if name == "firewalld" && table.chains.contains("filter_INPUT") {
                return Some(Self::Firewalld);
            }
            is_ufw_active(&table.chains).then_some(Self::Ufw)
        })
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Firewalld => "firewalld",
            Self::Ufw => "ufw",
        }
    }

    /// The command that allows `ports` permanently.
    pub fn remedy(self, ports: &[HostPort]) -> String {
        let allow = |port: &HostPort| match self {
            Self::Firewalld => format!("firewall-cmd --permanent --add-port={port}"),
            Self::Ufw => format!("ufw allow {port}"),
        };
        let reload = (self == Self::Firewalld).then(|| "firewall-cmd --reload".to_owned());
        ports.iter().map(allow).chain(reload).collect::<Vec<_>>().join(" && ")
    }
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
    let legacy = LegacyFilter::read().filter(|it| !it.names(interface));
    let legacy = legacy.and_then(|it| match it.drops_at? {
        _ if it.has_ufw() => Some(HostFirewall::Ufw),
        position => Some(HostFirewall::IptablesLegacy { position, bridges: it.bridges }),
    });
    closed.extend(legacy.filter(|it| !closed.contains(it)));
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
    // Docker drops only by the policy.
    let is_docker = has("DOCKER-USER") && !table.drops_by_rule;
    Some(match (name, &**chain) {
        _ if is_ufw_active(&table.chains) => HostFirewall::Ufw,
        _ if is_docker && family == "ip6" => HostFirewall::Ip6tables("DOCKER-USER"),
        _ if is_docker => HostFirewall::Docker,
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
            Self::IptablesLegacy { .. } => "iptables-legacy",
            Self::Ip6tables(_) => "ip6tables",
            Self::Nftables(chain) => chain,
        }
    }

    /// Whether the data plane adds its own rules to this firewall when it starts.
    pub fn is_opened_by_node(&self) -> bool {
        matches!(self, Self::Docker | Self::Ip6tables("DOCKER-USER"))
    }

    /// A sentence that says which traffic this firewall stops.
    pub fn effect(&self) -> String {
        // firewalld accepts all connections that NAT has redirected.
        let effect = if *self == Self::Firewalld {
            "refuses connections from containers to the outside, but leaves their published ports open"
        } else {
            "drops packets between containers and the outside, including those to published ports"
        };
        format!("{} {effect}", self.name())
    }

    /// The command of [`Self::remedy`], and how to keep its rules after a reboot.
    pub fn advice(&self, interface: &str) -> String {
        let lasting = match self {
            Self::Docker | Self::Firewalld | Self::Ufw | Self::Ip6tables("DOCKER-USER") => "",
            Self::Iptables | Self::IptablesLegacy { .. } | Self::Ip6tables(_) => {
                ", and save the rules for the next boot, for example with `netfilter-persistent save`"
            }
            Self::Nftables(_) => {
                ", and add both rules to the file that is loaded at boot, usually /etc/nftables.conf"
            }
        };
        format!("run `{}`{lasting}", self.remedy(interface))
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
            Self::IptablesLegacy { position, bridges } => {
                // Earlier rules still count, and the ports that Docker does not publish stay closed.
                let open = ["-i", "-o"].map(|side| format!("{side} {interface} -j ACCEPT"));
                let closed = bridges.iter().map(|to| format!("-i {interface} -o {to} -j DROP"));
                let insert = |rule| format!("iptables-legacy -I FORWARD {position} {rule}");
                open.into_iter().chain(closed).map(insert).collect::<Vec<_>>().join(" && ")
            }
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
        Contents { chains, dropping: dropping.map(str::to_owned), ..Contents::default() }
    }

    #[test]
    fn firewalls_that_drop_forwarded_packets_are_recognized() {
        use HostFirewall::{Docker, Firewalld, Ip6tables, Iptables, Nftables, Ufw};
        let own = Nftables("inet own forward".to_owned());
        let drops = Some("FORWARD");
        let rejects = Contents { drops_by_rule: true, ..table(&["DOCKER-USER"], drops) };
        for (family, name, contents, expect) in [
            (2, "filter", table(&["FORWARD", "DOCKER-USER"], drops), Some(Docker)),
            (2, "filter", table(&["ufw-before-forward", "DOCKER-USER"], drops), Some(Docker)),
            (2, "filter", table(&["ufw-user-forward"], drops), Some(Ufw)),
            (2, "filter", table(&["ufw-user-forward", "DOCKER-USER"], drops), Some(Ufw)),
            (2, "filter", table(&["FORWARD"], drops), Some(Iptables)),
            (2, "filter", rejects, Some(Iptables)),
            (2, "filter", table(&["FORWARD", "DOCKER-USER"], None), None),
            (1, "firewalld", table(&["filter_FORWARD"], None), Some(Firewalld)),
            (1, "own", table(&["forward"], Some("forward")), Some(own)),
            (10, "filter", table(&["FORWARD"], drops), Some(Ip6tables("FORWARD"))),
            (10, "filter", table(&["ufw6-user-forward"], drops), Some(Ufw)),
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
