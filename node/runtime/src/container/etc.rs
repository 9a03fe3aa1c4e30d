//! Generates `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf` of a container. The functions are pure.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};

use swarm_model::container::NODE_ADDRESS;
use swarm_network::DNS_SERVER;

use super::spec::{Container, Dns, Network};
use crate::Interface;

/// The hosts file of a container that does not use the host's network.
const ALONE: &str = "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n";

/// The first line of that file in a pod, by which programs recognize it.
const OF_POD: &str = "# Kubernetes-managed hosts file.\n";

/// The host's own files.
#[derive(Debug, Default)]
pub(super) struct Host {
    pub(super) hosts: String,
    pub(super) resolver: String,
    pub(super) name: String,
}

/// The path and content of each of the three files.
pub(super) fn files(
    spec: &Container,
    interface: Option<&Interface>,
    host: &Host,
) -> [(&'static str, String); 3] {
    [
        ("/etc/hosts", hosts(spec, interface, &host.hosts, &host.name)),
        ("/etc/hostname", format!("{}\n", field(&host.name))),
        (
            "/etc/resolv.conf",
            match interface {
                None => resolver(&spec.dns, &host.resolver),
                Some(_) => resolver(&in_network(&spec.dns), ""),
            },
        ),
    ]
}

/// The content of the file at `path` for a task that runs in the cluster's networks without a container. The
/// result is the host's content `old` with the necessary changes, or empty for an unknown `path`. `name` is the
/// task's host name.
pub(crate) fn of_program(interface: &Interface, name: &str, path: &str, old: &str) -> String {
    match path {
        "/etc/hosts" => hosts(&Container::default(), Some(interface), old, name),
        "/etc/resolv.conf" => resolver(&in_network(&Dns::default()), old),
        "/etc/nsswitch.conf" => old.lines().map(|line| without_resolved(line) + "\n").collect(),
        _ => String::new(),
    }
}

/// Removes systemd-resolved from the sources of host names. systemd-resolved does not know the cluster's names,
/// and no other source is tried after it has answered.
fn without_resolved(line: &str) -> String {
    let Some(sources) = line.strip_prefix("hosts:") else { return line.to_owned() };
    let mut kept = vec!["hosts:"];
    let mut is_kept = true;
    for word in sources.split_whitespace() {
        // An action in brackets belongs to the source before it.
        is_kept = if word.starts_with('[') { is_kept } else { word != "resolve" };
        kept.extend(is_kept.then_some(word));
    }
    if !kept.contains(&"dns") {
        kept.push("dns");
    }
    kept.join(" ")
}

/// A host name as one field of a file. The name comes from a template, and can hold any text of a label.
fn field(name: &str) -> String {
    name.replace(|c: char| c.is_whitespace() || c.is_control() || c == '#', "-")
}

fn hosts(spec: &Container, interface: Option<&Interface>, of_host: &str, name: &str) -> String {
    let name = field(name);
    let name = name.as_str();
    let mut text = match spec.network {
        Network::Host => of_host.to_owned(),
        Network::None if spec.pod.is_some() => [OF_POD, ALONE].concat(),
        Network::None => ALONE.to_owned(),
    };
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    let is_known = |text: &str, name: &str| {
        let words = text.lines().flat_map(|line| line.split('#').next());
        words.flat_map(str::split_whitespace).any(|word| word == name)
    };
    for address in interface.iter().flat_map(|it| it.addresses.values()) {
        let full =
            spec.dns.domain.as_ref().map(|it| format!("{name}.{} ", field(it))).unwrap_or_default();
        write!(text, "{address} {full}{name}").unwrap_or_default();
        // As in Docker, a host name that includes a domain also resolves without the domain.
        if let Some((short, _domain)) = name.split_once('.') {
            write!(text, " {short}").unwrap_or_default();
        }
        text.push('\n');
    }
    if !is_known(&text, name) && spec.hosts.iter().all(|(other, _)| other != name) {
        // Programs look up their own host name, and some programs fail if that name does not resolve.
        writeln!(text, "127.0.1.1 {name}").unwrap_or_default();
    }
    // As in Kubernetes, a pod has the names of an address in one line.
    let separator = if spec.pod.is_some() { '\t' } else { ' ' };
    for aliases in spec.hosts.chunk_by(|one, next| spec.pod.is_some() && one.1 == next.1) {
        let (address, names) = (&aliases[0].1, Vec::from_iter(aliases.iter().map(|it| &*it.0)));
        let address = match spec.network {
            Network::Host if *address == NODE_ADDRESS => IpAddr::from(Ipv4Addr::LOCALHOST),
            Network::Host | Network::None => *address,
        };
        writeln!(text, "{address}{separator}{}", names.join("\t")).unwrap_or_default();
    }
    text
}

/// The DNS settings of a container in the cluster's networks. The cluster's DNS server forwards queries for
/// outside names to the service's DNS servers, or else to the host's DNS servers. A name is first looked up
/// unchanged. Search domains are added only if the service asks for them, for two reasons. Each domain costs two
/// more DNS queries, and a domain with a wildcard record would answer for services that are not running.
fn in_network(dns: &Dns) -> Dns {
    let mut dns = Dns { servers: vec![DNS_SERVER.into()], ..dns.clone() };
    if !dns.options.iter().any(|option| option.starts_with("ndots:")) {
        dns.options.push("ndots:0".to_owned());
    }
    dns
}

/// The resolver file for the settings `dns`. Settings that `dns` lacks come from the host's file.
pub(super) fn resolver(dns: &Dns, of_host: &str) -> String {
    let Dns { servers, search, options, domain: _ } = dns;
    let is_own = |line: &&str| match line.split_whitespace().next() {
        Some("nameserver") => servers.is_empty(),
        Some("search" | "domain") => search.is_empty(),
        Some("options") => options.is_empty(),
        _ => false,
    };
    let mut text = String::new();
    for line in of_host.lines().filter(is_own) {
        writeln!(text, "{line}").unwrap_or_default();
    }
    for server in servers {
        writeln!(text, "nameserver {server}").unwrap_or_default();
    }
    for (word, names) in [("search", search), ("options", options)] {
        if !names.is_empty() {
            writeln!(text, "{word} {}", names.join(" ")).unwrap_or_default();
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use swarm_model::id::ObjectId;

    use super::*;

    #[test]
    fn a_host_name_cannot_add_a_line_or_a_name() {
        let host = Host { name: "a\n10.0.0.9 db #".to_owned(), ..Host::default() };
        let [(_, hosts), (_, hostname), _] = files(&Container::default(), None, &host);
        assert!(hosts.ends_with("127.0.1.1 a-10.0.0.9-db--\n"), "{hosts}");
        assert_eq!(hostname, "a-10.0.0.9-db--\n");
    }

    #[test]
    fn the_files_are_those_of_the_host_with_the_requested_changes() {
        let host = Host {
            hosts: "127.0.0.1 localhost\n10.0.0.1 box".to_owned(),
            resolver: "# by hand\nnameserver 10.0.0.2\nsearch lan\n".to_owned(),
            name: "web".to_owned(),
        };
        let mut spec = Container {
            hosts: vec![("db".to_owned(), "10.0.0.3".parse().unwrap())],
            ..Container::default()
        };
        let text = |spec: &Container| files(spec, None, &host).map(|(_, text)| text);
        let [hosts, hostname, resolver] = text(&spec);
        assert_eq!(hosts, "127.0.0.1 localhost\n10.0.0.1 box\n127.0.1.1 web\n10.0.0.3 db\n");
        assert_eq!(
            (hostname.as_str(), resolver.as_str()),
            ("web\n", "nameserver 10.0.0.2\nsearch lan\n")
        );
        spec.network = Network::None;
        spec.dns.servers = vec!["10.0.0.4".parse().unwrap()];
        spec.dns.options = vec!["ndots:1".to_owned()];
        let [hosts, _, resolver] = text(&spec);
        assert_eq!(hosts, format!("{ALONE}127.0.1.1 web\n10.0.0.3 db\n"));
        assert_eq!(resolver, "search lan\nnameserver 10.0.0.4\noptions ndots:1\n");
    }

    #[test]
    fn a_container_in_a_network_asks_its_name_server() {
        let host =
            Host { resolver: "nameserver 10.0.0.2\nsearch lan\n".to_owned(), ..Host::default() };
        let text = |dns: Dns| {
            let spec = Container { dns, ..Container::default() };
            let [.., (_, text)] = files(&spec, Some(&Interface::default()), &host);
            text
        };
        assert_eq!(text(Dns::default()), "nameserver 127.0.0.11\noptions ndots:0\n");
        let dns = Dns {
            servers: vec!["10.0.0.4".parse().unwrap()],
            search: vec!["site".to_owned()],
            options: vec!["ndots:2".to_owned()],
            domain: None,
        };
        assert_eq!(text(dns), "nameserver 127.0.0.11\nsearch site\noptions ndots:2\n");
    }

    #[test]
    fn on_the_network_of_its_node_a_container_reaches_it_at_the_loopback_address() {
        let line = |network| {
            let hosts = vec![("node".to_owned(), NODE_ADDRESS.into())];
            let spec = Container { network, hosts, ..Container::default() };
            let [(_, text), ..] = files(&spec, None, &Host::default());
            text.lines().last().unwrap().to_owned()
        };
        assert_eq!(line(Network::Host), "127.0.0.1 node");
        assert_eq!(line(Network::None), "169.254.1.2 node");
    }

    #[test]
    fn a_program_of_the_host_in_a_network_asks_only_its_dns_server() {
        let addresses = [(ObjectId::from_raw(1), [10, 0, 0, 5].into())].into();
        let interface = Interface { addresses, ..Interface::default() };
        let text = |path, old| of_program(&interface, "web-1", path, old);
        assert_eq!(
            text("/etc/hosts", "127.0.0.1 localhost"),
            "127.0.0.1 localhost\n10.0.0.5 web-1\n"
        );
        assert_eq!(
            text("/etc/resolv.conf", "nameserver 10.0.0.2\nsearch lan\noptions ndots:5\n"),
            "search lan\nnameserver 127.0.0.11\noptions ndots:0\n"
        );
        let old = "passwd: files\nhosts: files resolve [!UNAVAIL=return] myhostname [SUCCESS=return] dns\n";
        let expect = "passwd: files\nhosts: files myhostname [SUCCESS=return] dns\n";
        assert_eq!(text("/etc/nsswitch.conf", old), expect);
        assert_eq!(text("/etc/nsswitch.conf", "hosts: files resolve"), "hosts: files dns\n");
    }

    #[test]
    fn a_comment_in_latin_1_does_not_hide_the_entries_of_the_host() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), b"# B\xfcro\n192.0.2.9 nas\n").unwrap();
        let old = swarm_file::system_text::read(file.path()).unwrap();
        let text = of_program(&Interface::default(), "web-1", "/etc/hosts", &old);
        assert!(text.contains("\n192.0.2.9 nas\n"), "{text}");
    }
}
