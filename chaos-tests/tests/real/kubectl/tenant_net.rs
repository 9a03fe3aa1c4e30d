//! Two tenants deploy the same files on three nodes, and get nothing of each other, of `default` or of the nodes.

use anyhow::{Result, ensure};
use swarm_chaos::real::Cluster;
use swarm_chaos::real::site::{Site, ip};
use swarm_model::node::Role;

use super::shell::Shell;

/// `by TENANT COMMAND` runs a client as an editor of the tenant.
const BY: &str = r#"#!/bin/bash
unset SWARM_DATA_DIR; export SWARM_CONTEXT=$1 KUBECONFIG=$HOME/$1.kube; source ~/$1.env; shift; exec "$@""#;
/// The image serves the name of its namespace. `get` prints one word for each address: the page, or `no`.
const IMAGE: &str = r#"mkdir -p image/bin; cp /bin/busybox image/bin
for it in sh httpd wget nslookup timeout sleep hostname; do ln -s busybox image/bin/$it; done
printf '#!/bin/sh\ntrap exit TERM; httpd -p 80 -h /; sleep 999 & wait' >image/bin/serve
printf '#!/bin/sh\necho $(for it; do timeout 5 wget -qO- http://$it/ 2>/dev/null || echo no; done)' >image/bin/get
chmod +x image/bin/*; mkdir pages; echo host >pages/index.html
for it in default shop bank; do
  echo $it >image/index.html; tar -C image -c . | swarm -n $it image import - app:1
done"#;
const TENANTS: &str = r"swarm update --api-listen on; swarm network create proxy
swarm namespace create shop --allow port=8000-8009,network=proxy,address=172.28.0.0/16
swarm namespace create bank --allow port=9000-9009
for it in shop bank; do
  code=$(swarm user invite $it | grep -o 'SWMCTX[^ ]*'); swarm grant add editor --to user:$it -n $it
  swarm context add $it $code; swarm context use local
  (umask 077; swarm --context $it kubeconfig >$it.kube; swarm --context $it docker-env >$it.env)
done";
const COMPOSE: &str = "version: '3.8'
services:
  front: {image: 'app:1', command: serve, ports: ['80']}
  db: {image: 'app:1', command: serve}";
const CHART: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - {name: web, image: 'app:1', command: [serve], envFrom: [{secretRef: {name: key}}],
         volumeMounts: [{name: data, mountPath: /data}]}
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
---
{apiVersion: v1, kind: Secret, metadata: {name: key}, stringData: {KEY: '{{ .Release.Namespace }}'}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {storageClassName: disk}}
---
{apiVersion: v1, kind: Service, metadata: {name: web},
 spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}}";
const CREATE: &str = "service create --detach --name";

#[test(needs(SITE, KUBECTL, DOCKER, HELM))]
fn tenants_have_their_own_networks_names_and_ports() -> Result<()> {
    let (site, mut cluster) = (Site::build(4)?, Cluster::empty()?);
    let shell = Shell::new(cluster.scratch(), &site.network("0"))?;
    for role in [None, Some(Role::Worker), Some(Role::Worker)] {
        shell.block_on(site.start(&mut cluster, role))?;
    }
    // The last machine is the outside. It has a link-local address, and a node has a second address.
    ip(&format!("-n {} addr add 169.254.7.7/32 dev lan", site.network("3")))?;
    ip(&format!("-n {} addr add 10.66.0.22/24 dev lan", site.network("1")))?;
    swarm_testing::write_program(shell.path("bin/by"), BY)?;
    for script in ["ip route add 169.254.7.7 dev lan", TENANTS, IMAGE] {
        shell.run(script)?;
    }
    same_stack(&shell)?;
    same_chart(&shell)?;
    sandbox(&shell, &site)?;
    shared_network(&shell)?;
    refusals(&shell)
}

fn same_stack(shell: &Shell) -> Result<()> {
    shell.write("compose.yaml", COMPOSE)?;
    shell.run("by shop swarm stack deploy --detach -c compose.yaml app")?;
    shell.run("by bank docker stack deploy -c compose.yaml app")?;
    for (it, other, ports) in [("shop", "bank", 800), ("bank", "shop", 900)] {
        let names = format!("db db.{it} db.{it}.svc.cluster.local db.{other}");
        shell.soon_says(
            &format!("by {it} swarm exec app_front get {names}"),
            &format!("^({it} ){{3}}no$"),
        )?;
        shell.says(&format!("by {it} swarm service ls"), &format!("{ports}[0-9]->80"))?;
    }
    let db = shell.run("by bank swarm exec app_db hostname -i")?;
    shell.says(&format!("by bank swarm exec app_front get {db}"), "^bank$")?;
    shell.says(&format!("by shop swarm exec app_front get {db}"), "^no$")?;
    shell.says(&format!("by bank swarm exec app_front nslookup {db}"), "app_db")?;
    shell.says(&format!("by shop swarm exec app_front nslookup {db} || true"), "NXDOMAIN")
}

fn same_chart(shell: &Shell) -> Result<()> {
    shell.run("mkdir -p chart/templates disk; echo '{apiVersion: v2, name: web, version: 1.0.0}' >chart/Chart.yaml")?;
    shell.write("chart/templates/all.yaml", CHART)?;
    shell.run(
        "umask 077; swarm kubeconfig >.kube/config
         echo \"{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk},
           spec: {storageClassName: disk, hostPath: {path: $PWD/disk}}}\" >disk.yaml; swarm apply -f disk.yaml",
    )?;
    shell.run("by shop helm install web chart; by bank helm install web chart; helm install web chart -n old")?;
    for (it, other, ports) in [("shop", "bank", 800), ("bank", "shop", 900)] {
        let names = format!("web web.{it} web.{it}.svc.cluster.local web.{other} web.old");
        let pages = format!("^({it} ){{3}}no no$");
        shell.soon_says(&format!("by {it} swarm exec web get {names}"), &pages)?;
        shell.says(&format!("by {it} docker run --rm app:1 get {names}"), &pages)?;
        shell.says(
            &format!("by {it} swarm exec web sh -c 'echo $KEY; : >/data/$KEY'"),
            &format!("^{it}$"),
        )?;
        shell.says(&format!("by {it} kubectl get service web"), &format!("80:{ports}[0-9]"))?;
    }
    shell.soon_says("swarm -n old exec web get web web.shop", "^default no$")?;
    shell.says("swarm -n old exec web sh -c ': >/data/$KEY'; echo disk/*", "^disk/old$")?;
    let seen = shell.run("for it in service balancer secret volume network; do swarm $it ls --format {{.Name}}; done")?;
    let is_global =
        |name: &str| name.contains(".old") || ["proxy", "cluster.local"].contains(&name);
    ensure!(seen.lines().all(is_global), "a request without a namespace sees a tenant: {seen}");
    Ok(())
}

fn sandbox(shell: &Shell, site: &Site) -> Result<()> {
    let serve = |(machine, port)| {
        let network = site.network(machine);
        shell.spawn(
            &format!("nsenter --net=/run/netns/{network} busybox httpd -f -p {port} -h pages"),
            "httpd.log",
        )
    };
    let servers = [("0", 81), ("1", 81), ("1", 7001), ("3", 81)].map(serve);
    let _servers = servers.into_iter().collect::<Result<Vec<_>>>()?;
    shell.run(&format!(
        "swarm namespace update bank --allow port=7001-7002
         by bank swarm {CREATE} open --constraint node.ip==10.66.0.2 -p 7001:80 \
           -p mode=host,published=7002,target=80 app:1 serve
         by shop swarm {CREATE} probe --constraint node.role==manager app:1 serve
         swarm {CREATE} probe --network proxy --container-label app=probe \
           --constraint node.role==manager app:1 serve"
    ))?;
    let closed = "10.66.0.{1,2,22}:81 169.254.{1.1,1.2,7.7}:81";
    shell.soon_says(&format!("swarm exec probe get {closed} 10.66.0.2:7001"), "^(host ?){7}$")?;
    let open = "10.66.0.4:81 10.66.0.{1,2,3}:7001 169.254.1.1:7001 10.66.0.2:7002";
    shell.soon_says(&format!("by shop swarm exec probe get {open}"), "^host( bank){5}$")?;
    shell.soon_says(
        "echo $(for it in 1 3; do busybox wget -qO- 10.66.0.$it:7001; done)",
        "^bank bank$",
    )?;
    // The host refuses a new address before the daemon has noticed it.
    let probe = format!("by shop swarm exec probe get 10.66.0.11:81 {closed}");
    shell.says(&format!("ip addr add 10.66.0.11/24 dev lan; {probe}"), "^(no ?){7}$")
}

fn shared_network(shell: &Shell) -> Result<()> {
    let guest = format!(
        "swarm {CREATE} guest --network proxy,alias=probe --container-label app=probe app:1 serve"
    );
    shell.refuses(&format!("by bank {guest}"), "proxy")?;
    shell.run(&format!("by shop {guest}"))?;
    shell.run(
        r#"swarm balancer create all --network proxy --mode dnsrr --selector '{"app":"probe"}'"#,
    )?;
    shell.soon_says("swarm exec probe get guest.shop.svc guest all", "^shop no default$")?;
    shell.says("swarm exec probe get probe{,,,} all{,,,}", "^(default ?){8}$")?;
    shell.says("by shop docker run --rm --network proxy app:1 get probe", "^default$")
}

fn refusals(shell: &Shell) -> Result<()> {
    let balancer = r#"swarm balancer create b --selector '{"a":"b"}' --network"#;
    // A command, an argument that is refused with the given text, and one that is accepted.
    let cases = [
        (
            "swarm service create -d --replicas 0 --name a -p %:80 app:1 serve",
            "9500",
            "port 9500",
            "7005",
        ),
        ("docker create -p %:80 app:1 serve", "22", "port 22", "7006"),
        ("docker create -p %:7006:80 app:1 serve", "10.66.0.1", "address=", "127.0.0.1"),
        ("docker network create --subnet % a", "10.200.0.0/20", "address=", "172.28.1.0/24"),
        (
            "docker create --network a --network % app:1 serve",
            "cluster.local",
            "not found",
            "proxy",
        ),
        (
            "swarm service create -d --name c --network name=% app:1 serve",
            "proxy,ip=10.128.0.99",
            "address=",
            "proxy",
        ),
        ("swarm network create %", "ingress", "reserved", "b"),
        ("swarm network rm %", "proxy", "may not", "b"),
        (&format!("{balancer} %"), "proxy", "another namespace", "default"),
        ("kubectl create service nodeport c --tcp 80 --node-port %", "30001", "port 30001", "7007"),
    ];
    shell.run("swarm namespace update shop --allow port=7005-7007")?;
    for (command, bad, text, good) in cases {
        shell.refuses(&format!("by shop {}", command.replace('%', bad)), text)?;
        shell.run(&format!("by shop {}", command.replace('%', good)))?;
    }
    shell.says(
        "by shop docker port $(by shop docker run -d -p 127.0.0.1::80 app:1 serve)",
        "127.0.0.1:[78]00[0-9]$",
    )
}
