//! Who can use the API and read Secrets, and the examples of the manual that set up the access.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use swarm_chaos::real::wait_until;

use super::node::{Node, with_closed_node, with_node};
use crate::pages::page;
use crate::support::SOON;

/// curl as a user who may use the socket, but is not an administrator.
const AS_MEMBER: &str = "chmod g+x . n0; setpriv --reuid 1234 --regid $(stat -c %g n0/kube.sock) \
    --clear-groups curl -sSi --unix-socket n0/kube.sock";

#[test(needs(SITE, KUBECTL, CURL))]
fn the_port_accepts_only_the_current_certificate_of_the_administrator() -> Result<()> {
    with_closed_node(|node| {
        let anonymous = "curl -sSk https://127.0.0.1:6443/version";
        node.refuses(anonymous, "connect")?;
        node.run("swarm kubeconfig >.kube/config")?;
        node.says(anonymous, r#""reason":"Unauthorized""#)?;
        node.says("kubectl get nodes", "Ready +control-plane")?;
        let open = format!("{AS_MEMBER} -X POST http://localhost/swarm/port");
        node.says(&open, "only root and the node's own user")?;

        let mut config: Value = serde_json::from_str(&node.run("cat .kube/config")?)?;
        let identity = node.run("find ~/n0 -name identity.pem")?;
        config["users"][0]["user"] =
            json!({"client-certificate": identity, "client-key": identity});
        node.write("node-config", config.to_string())?;
        node.refuses("kubectl --kubeconfig node-config get nodes", "no certificate of a node")?;

        a_restart_ends_watches_and_opens_the_port_again(node)?;
        node.run("swarm kubeconfig --off")?;
        node.refuses("kubectl get nodes", "refused")?;
        node.run("swarm kubeconfig >other; sed /certificate-authority-data/d .kube/config >old")?;
        let revoked = "kubectl --insecure-skip-tls-verify --kubeconfig old get nodes";
        node.refuses(revoked, "run .swarm kubeconfig")?;
        node.says("kubectl --kubeconfig other get nodes", "Ready")
    })
}

fn a_restart_ends_watches_and_opens_the_port_again(node: &mut Node) -> Result<()> {
    let mut watch = node.spawn("kubectl get nodes --watch", "watched")?;
    node.file_has("watched", "Ready")?;
    node.stop()?;
    node.block_on(wait_until("the watch ends", SOON, async || watch.try_wait().ok()?))?;
    node.restart()?;
    node.soon_says("kubectl get nodes", "Ready")
}

#[test(needs(SITE, KUBECTL, CURL, HELM))]
fn only_the_administrator_of_a_manager_reads_the_values_of_secrets() -> Result<()> {
    with_node(|node| {
        node.says("kubectl create secret generic mine --from-literal a=tuna-fish", "created")?;
        node.run("kubectl get secret mine -o yaml >stale.yaml")?;
        node.patch("secret mine", r#"{"stringData":{"b":"sardines"}}"#)?;
        node.has("secrets/mine", "/data/a /data/b", "dHVuYS1maXNo c2FyZGluZXM=")?;
        node.refuses("kubectl replace -f stale.yaml", "the object has been modified")?;
        let _watch = node.spawn("kubectl get secret mine -w -o json", "watched")?;
        node.file_has("watched", r#""b": "c2FyZGluZXM=""#)?;
        let files =
            node.run("grep -rslE 'tuna-fish|dHVuYS1maXNo|sardines' -D skip n0 n0.log || true")?;
        ensure!(files.is_empty(), "a value is on the disk: {files}");
        let read = format!("{AS_MEMBER} http://localhost/api/v1/namespaces/default/secrets/mine");
        node.says(&read, "hidden: only root and the node's own user")?;
        native_secrets_stay_hidden(node)?;
        a_worker_says_that_it_cannot_decrypt(node)
    })
}

fn native_secrets_stay_hidden(node: &Node) -> Result<()> {
    node.run("swarm secret rm mine.b; printf native | swarm secret create mine.b -")?;
    node.has("secrets/mine", "/data", r#"{"a":"dHVuYS1maXNo"}"#)?;
    let spec = json!({"Name": "mine.b", "Labels": {"kubernetes.io/object": "Secret/default/mine"}});
    let update = "curl -sS --unix-socket n0/swarm.sock http://localhost/v1/secrets/mine.b/update";
    node.says(&format!("{update} -d '{spec}'"), "together with new content")?;
    node.run("swarm secret rm mine.b").map(drop)
}

fn a_worker_says_that_it_cannot_decrypt(node: &mut Node) -> Result<()> {
    node.run("helm create empty; rm -r empty/templates/*")?;
    node.says("helm install empty empty", "STATUS: deployed")?;
    node.add_worker()?;
    node.run("umask 077; swarm --data-dir n1 kubeconfig --listen 127.0.0.1:6444 >worker")?;
    node.says_all(
        "kubectl --kubeconfig worker get secret mine -o yaml",
        &["Warning: the values of Secrets are hidden: this node is a worker", "a: KGhpZGRlbik="],
    )?;
    node.refuses("helm --kubeconfig worker list", "use the kubeconfig of a manager")?;
    node.says("helm uninstall empty", "uninstalled")
}

/// The first code block below a heading of any level.
fn example<'a>(page: &'a str, heading: &str) -> Result<&'a str> {
    let below = page.split_once(&format!("# {heading}\n"));
    let block = below.and_then(|(_, rest)| rest.split("```\n").nth(1));
    block.with_context(|| format!("no example below {heading}"))
}

#[test(needs(SITE, KUBECTL))]
fn the_page_on_kubernetes_shows_what_happens() -> Result<()> {
    with_node(|node| {
        let page = page("docs/run/kubernetes.md")? + &page("docs/run/kubectl.md")?;
        node.stand_in("nginx:1.27")?;
        let print = "kubectl create deployment --image nginx:1.27 --dry-run=client -o yaml";
        node.run(&format!(
            "mkdir k8s; {print} guestbook | tee guestbook.yaml >k8s/guestbook.yaml"
        ))?;
        node.run(&format!("{print} front >shop.yaml"))?;
        // A function takes the place of helm and its chart.
        let commands = example(&page, "Kubernetes manifests")?;
        node.says(&format!("helm() {{ {print} chart; }}\n{commands}"), r#""Name":"guestbook""#)?;
        node.says("swarm service ls --format {{.Name}}", "^chart.shop$")?;
        node.says("swarm secret ls --format {{.Name}}", "^db.password$")?;
        node.says(example(&page, "kubectl and helm")?, "^front-.* Running")?;
        node.refuses("kubectl get nodes", "refused")
    })
}
