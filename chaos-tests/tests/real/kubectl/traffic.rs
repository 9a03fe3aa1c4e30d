//! Services and NetworkPolicies, judged by real connections. The same checks run on one node and on three.

use anyhow::{Context as _, Result};

use super::node::{Node, with_node};
use super::storage;

/// `serve WORD PORT...` serves the word. `get ADDRESS...` prints one word for each address: the page, or `no`.
const IMAGE: &str = r#"mkdir -p web/{bin,tmp}; cp /bin/busybox web/bin
for it in sh httpd nslookup hostname cat rm touch; do ln -s busybox web/bin/$it; done
cat >web/bin/serve <<'END'
#!/bin/sh
trap exit TERM; echo $1 >/tmp/index.html; : >/tmp/up; shift
for it; do httpd -p $it -h /tmp; done; busybox sleep 999 & wait
END
cat >web/bin/get <<'END'
#!/bin/sh
at=10
echo $(for it; do
  at=$((at + 1)); echo $at $(busybox timeout 1 busybox wget -qO- http://$it/ 2>&- || echo no) &
done 2>&- | busybox sort | busybox cut -c4-)
END
chmod +x web/bin/*; cp web/bin/get bin/; tar -C web -c . | swarm image import - web:1"#;

/// Policies for `db`. Each has what the pods near, far, guest and db get from the ports 80, 81, 82 and a Service.
const INCOMING: [(&str, &str); 6] = [
    ("[]", "no no no no/no no no no/no no no no"),
    ("[{from: [{podSelector: {}}], ports: [{port: http}]}]", "db no no db/db no no db/no no no no"),
    ("[{from: [{namespaceSelector: {matchLabels: {team: a}}}, {podSelector: {matchLabels: {app: far}}}],
           ports: [{port: 81, endPort: 82}, {port: 80, protocol: UDP}]}]", "no no no no/no db db no/no db db no"),
    ("[{from: [{namespaceSelector: {},
           podSelector: {matchExpressions: [{key: app, operator: NotIn, values: [far]}]}}]}]", "db db db db/no no no no/db db db db"),
    ("[{from: [{ipBlock: {cidr: 0.0.0.0/0, except: [NEAR/32]}}], ports: [{port: 80}]}]", "no no no no/db no no db/db no no db"),
    ("[{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: other}}}]}]", "no no no no/no no no no/db db db db"),
];

pub(super) fn object(kind: &str, name: &str, fields: &str) -> String {
    let version = match kind {
        "NetworkPolicy" | "Ingress" => "networking.k8s.io/v1",
        "EndpointSlice" => "discovery.k8s.io/v1",
        "Deployment" | "StatefulSet" => "apps/v1",
        _ => "v1",
    };
    format!("---\n{{apiVersion: {version}, kind: {kind}, metadata: {{name: {name}}}, {fields}}}\n")
}

/// A pod that serves its name on `port`, which is called `http`, and on the next two ports.
pub(super) fn pod(name: &str, port: u16, spec: &str) -> String {
    let (app, more) =
        (name.split(',').next().unwrap_or(name), format!("'{}', '{}'", port + 1, port + 2));
    let spec = format!("spec: {{containers: [{{name: web, image: 'web:1', command: [serve, {app}, '{port}', {more}],
         ports: [{{name: http, containerPort: {port}}}],
         readinessProbe: {{httpGet: {{port: http, path: /up}}, periodSeconds: 1}}}}], {spec}}}");
    object("Pod", &format!("{name}, labels: {{app: {app}, all: pods}}"), &spec)
}

/// A Service for the port `http` of a pod.
pub(super) fn service(name: &str, app: &str, port: u16, spec: &str) -> String {
    let ports = format!("ports: [{{name: web, port: {port}, targetPort: http}}]");
    object("Service", name, &format!("spec: {{selector: {{app: {app}}}, {ports}, {spec}}}"))
}

fn policy(app: &str, rules: &str) -> String {
    object(
        "NetworkPolicy",
        "rule",
        &format!("spec: {{podSelector: {{matchLabels: {{app: {app}}}}}, {rules}}}"),
    )
}

impl Node {
    pub(super) fn web_image(&self) -> Result<()> {
        self.run(IMAGE).map(drop)
    }

    /// Applies a manifest, and waits for its pods.
    pub(super) fn deploy(&self, manifest: &str) -> Result<()> {
        self.write("deployed.yaml", manifest)?;
        self.run("swarm apply -f deployed.yaml").map(drop)
    }

    /// Waits until the pods get these pages, with a slash between two pods.
    fn reach(&self, pods: &str, addresses: &str, pages: &str) -> Result<()> {
        let ask =
            format!("for it in {pods}; do swarm exec $it.1 get {addresses} >$it & done; wait");
        self.soon_says(&format!("{ask}; paste -d/ {pods}"), &format!("^{pages}$"))
    }

    fn pod_address(&self, pod: &str) -> Result<String> {
        self.run(&format!("swarm exec {pod}.1 hostname -i"))
    }
}

fn start(node: &Node, [two, three]: [&str; 2]) -> Result<()> {
    node.web_image()?;
    let host = format!("nodeName: {three}, hostNetwork: true, dnsPolicy: ClusterFirstWithHostNet");
    node.deploy(
        &[
            object("Namespace", "other, labels: {team: a}", ""),
            pod("db", 80, "nodeName: one, hostname: first, subdomain: peers"),
            pod("near", 80, "nodeName: one"),
            pod("far", 90, &format!("nodeName: {two}")),
            pod("guest, namespace: other", 80, &format!("nodeName: {three}")),
            pod("host", 7000, &(host + ", automountServiceAccountToken: true")),
            service("db", "db", 8000, "type: LoadBalancer"),
            service("peers", "db", 80, "clusterIP: None"),
            service("early", "db", 80, "publishNotReadyAddresses: true"),
            service("far", "far", 81, "type: LoadBalancer"),
            service("host", "host", 8001, "type: LoadBalancer"),
            service("local", "db", 80, "internalTrafficPolicy: Local"),
            service("all", "ALL", 80, "").replace("app: ALL", "all: pods"),
            object(
                "Service",
                "alias",
                "spec: {type: ExternalName, externalName: db.default.svc.cluster.local}",
            ),
            object(
                "Service",
                "loop",
                "spec: {type: ExternalName, externalName: loop.default.svc.cluster.local}",
            ),
            object(
                "Service",
                "manual",
                "spec: {ports: [{name: a, port: 80}, {name: b, port: 81}]}",
            ),
        ]
        .concat(),
    )
}

fn services(node: &Node) -> Result<()> {
    let (db, far) = (node.pod_address("db")?, node.pod_address("far")?);
    let names = "db:8000 alias:8000 first.peers far.default:81 host:8001 manual loop";
    node.reach("near far host", names, &["db db db far host no no"; 3].join("/"))?;
    // Port 81 of the nodes leads to another pod.
    node.soon_says(
        &format!("get {db}:81 {far}:90 10.66.0.1:81 10.66.0.1:8001"),
        "^db far far host$",
    )?;
    node.soon_says(
        "swarm exec near.1 get $(yes all | head -30) | xargs -n1 | sort -u | xargs",
        "^db far host near$",
    )?;
    let full = "first.peers.default.svc.cluster.local$";
    node.says("swarm exec db.1 hostname -f", full)?;
    node.says(
        "swarm exec far.1 nslookup -type=srv _web._tcp.peers.default.svc.cluster.local",
        full,
    )?;
    let slices = [
        &format!("^far +IPv4 +90 +{far} ")[..],
        r"^all\.2 +IPv4 +7000 ",
        "^kubernetes +IPv4 +443 ",
    ];
    node.says_all("kubectl get endpointslices", &slices)?;

    let subsets =
        format!("subsets: [{{addresses: [{{ip: {far}}}], ports: [{{name: a, port: 91}}]}}]");
    let slice =
        "addressType: IPv4, endpoints: [{addresses: [10.66.0.1]}], ports: [{name: b, port: 8000}]";
    let slice = object("EndpointSlice", "own, labels: {kubernetes.io/service-name: manual}", slice);
    node.apply(&(object("Endpoints", "manual", &subsets) + &slice), "own created")?;
    node.reach("near", "manual manual:81", "far db")?;

    node.apply(
        &service("second", "near", 81, "type: LoadBalancer"),
        "pending: port 81/tcp is in use",
    )?;
    node.says_all(
        "kubectl get svc",
        &["^second .*<pending> +81:3", r"^far .*\.0\.1[ ,]", "^kubernetes "],
    )?;
    node.delete("svc far")?;
    node.soon_says("get 10.66.0.1:81", "^near$")?;

    node.run("swarm exec db.1 rm /tmp/up")?;
    node.reach("far", "db:8000 peers 10.66.0.1:8000 early", "no no no db")?;
    node.soon_says("kubectl get endpoints db -o yaml", "notReadyAddresses")?;
    node.run("swarm exec db.1 touch /tmp/up")?;
    node.reach("far", "db:8000 peers", "db db")
}

fn policies(node: &Node) -> Result<()> {
    let (db, near, far) =
        (node.pod_address("db")?, node.pod_address("near")?, node.pod_address("far")?);
    let addresses = format!("{db} {db}:81 {db}:82 db.default:8000");
    for (rules, pages) in INCOMING {
        node.deploy(&policy("db", &format!("ingress: {}", rules.replace("NEAR", &near))))?;
        node.reach("near far guest.other db", &addresses, &format!("{pages}/db db db db"))
            .context(rules)?;
    }
    // A pod's own node always reaches it, but a published port does not turn another pod into that node.
    node.soon_says(&format!("get {db}"), "^db$")?;
    node.reach("near far", "10.66.0.1:8000 169.254.1.2:8000", "no no/no no")?;

    let peers =
        "[{namespaceSelector: {matchLabels: {team: a}}}, {podSelector: {matchLabels: {pass: ok}}}]";
    node.apply(&policy("db", &format!("ingress: [{{from: {peers}}}]")), "configured")?;
    node.run("kubectl label ns other team-; kubectl label pod far pass=ok")?;
    node.reach("near far guest.other", &db, "no/db/no")?;

    let addresses = format!("db:8000 {db}:81 {far}:90 {far}:80 10.66.0.1:8001");
    for (rules, pages) in [
        ("[{to: [{podSelector: {}}], ports: [{port: http}]}]", "db no far no no"),
        ("[{to: [{ipBlock: {cidr: 10.66.0.0/24}}]}]", "no no no no host"),
    ] {
        node.deploy(&policy("near", &format!("policyTypes: [Egress], egress: {rules}")))?;
        node.reach("near", &addresses, pages).context(rules)?;
    }
    let first = format!(
        "spec: {{restartPolicy: Never,
         containers: [{{name: a, image: 'web:1', command: [get, {db}]}}]}}"
    );
    node.deploy(
        &(policy("first", "policyTypes: [Egress]")
            + &object("Pod", "first, labels: {app: first}", &first)),
    )?;
    node.says("kubectl logs first", "^no$")?;
    node.delete("networkpolicy rule")?;
    node.reach("near guest.other", &db, "db/db")
}

/// Neither a policy nor written endpoints lead across a tenant's border.
fn tenants(node: &Node) -> Result<()> {
    let db = node.pod_address("db")?;
    let open =
        "spec: {podSelector: {}, ingress: [{from: [{namespaceSelector: {}}]}, {}], egress: [{}]}";
    let open = object("NetworkPolicy", "rule", open);
    node.write("shop.yaml", pod("shop", 80, "") + &open)?;
    node.run("swarm namespace create shop; tar -C web -c . | swarm -n shop image import - web:1")?;
    node.run("swarm -n shop apply -f shop.yaml")?;
    node.deploy(&open)?;
    let shop = node.run("swarm -n shop exec shop.1 hostname -i")?;
    node.soon_says(&format!("swarm -n shop exec shop.1 get {shop} {db}"), "^shop no$")?;
    node.reach("near host", &format!("{shop} {db}"), "no db/no db")?;
    for (namespace, address, reason) in
        [("shop", &db, "outside of the tenant"), ("other", &shop, "another network")]
    {
        let subsets =
            format!("subsets: [{{addresses: [{{ip: {address}}}], ports: [{{port: 80}}]}}]");
        node.write("out.yaml", object("Endpoints", "out", &subsets))?;
        node.refuses(&format!("kubectl -n {namespace} create -f out.yaml"), reason)?;
        node.refuses(&format!("swarm -n {namespace} apply -f out.yaml"), reason)?;
    }
    node.write(
        "big.yaml",
        policy("a", &format!("ingress: [{{ports: [{}]}}]", "{port: 1},".repeat(600))),
    )?;
    node.refuses("kubectl -n shop replace -f big.yaml", "the policies of a tenant may have 512")
}

#[test(needs(SITE, KUBECTL))]
fn services_route_and_policies_isolate() -> Result<()> {
    with_node(|node| {
        start(node, ["one"; 2])?;
        services(node)?;
        policies(node)?;
        tenants(node)
    })
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS, CURL, NFT))]
fn policies_hold_for_outside_clients_and_ipv6() -> Result<()> {
    let node = Node::on_three_machines()?;
    node.run("swarm network create --ipv6 cluster.local")?;
    start(&node, ["two", "three"])?;
    let db = node.pod_address("db")?;
    node.reach("near far", "local host:8001", "db host/no host")?;
    node.says(&format!("on 3 ip route add {db} via 10.66.0.1; on 3 get {db}"), "^no$")?;
    node.says(
        "swarm exec host.1 nslookup -type=a kubernetes.default.svc.cluster.local",
        "Address: 169.254.1.53$",
    )?;
    let token = "$(swarm exec host.1 cat /var/run/secrets/kubernetes.io/serviceaccount/token)";
    node.says(
        &format!("on 2 curl -sSkm 9 --oauth2-bearer {token} https://169.254.1.53/api"),
        "APIVersions",
    )?;
    node.run("nft list ruleset >rules; unshare -n nft -f rules")?;
    node.run("for it in 0 1 2 3; do on $it ip addr add fd66::$((it + 1))/64 dev lan nodad; done")?;
    let ipv6 = node.run(
        "swarm exec db.1 busybox ip -6 addr | grep -oP 'fd[0-9a-f]{2}:[0-9a-f:]+(?=/)' | head -1",
    )?;
    let outside = "on 3 get 10.66.0.1:8000 10.66.0.2:8000 [fd66::1]:8000 [fd66::2]:8000";
    for (block, pages) in [("10.66.0.4/32", "^db db no no$"), ("fd66::4/128", "^no no db db$")] {
        let peers = format!(
            "[{{ipBlock: {{cidr: '{block}'}}}}, {{podSelector: {{matchLabels: {{app: far}}}}}}]"
        );
        node.deploy(&policy(
            "db",
            &format!("ingress: [{{from: {peers}, ports: [{{port: http}}]}}]"),
        ))?;
        node.soon_says(outside, pages)?;
        node.reach(
            "near far host",
            &format!("{db} [{ipv6}] [{ipv6}]:81"),
            "no no no/db db no/no no no",
        )?;
        let limited = service(
            "db",
            "db",
            8000,
            &format!("type: LoadBalancer, loadBalancerSourceRanges: ['{block}']"),
        );
        node.deploy(&(policy("db", "ingress: [{}]") + &limited))?;
        node.reach("near host", "db:8000", "db/db")?;
        node.soon_says(outside, pages)?;
        node.deploy(&service("db", "db", 8000, "type: LoadBalancer"))?;
        node.soon_says(outside, "^db db db db$")?;
    }
    Ok(())
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS, NFT, Program("pgrep")))]
fn three_nodes_route_and_isolate_also_without_a_leader() -> Result<()> {
    let mut node = Node::on_three_machines()?;

    start(&node, ["two", "three"])?;
    services(&node)?;
    policies(&node)?;
    tenants(&node)?;

    storage::replicas_share_a_claim(&node)?;
    node.deploy(&policy("db", "ingress: [{ports: [{port: 81}]}]"))?;
    let addresses = format!("{0} {0}:81", node.pod_address("db")?);
    node.reach("near", &addresses, "no db")?;
    [2, 1, 0].into_iter().try_for_each(|it| node.stop_daemon(it))?;
    node.soon_says(&format!("on 1 get {addresses}"), "^no db$")?;
    // The restarted node has to write its rules anew, from its own replica.
    node.run("kill -9 $(pgrep -f \"data-plan[e] $HOME/n0/\")")?;
    node.run("ip netns exec $(ip -br link | grep -oP '^swarm-\\w+') nft flush ruleset")?;
    node.restart()?;
    node.reach("near", &addresses, "no db")
}
