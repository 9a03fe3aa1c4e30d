//! Sends the requests of the text files in this folder to a node, and checks the expectations in these files.
//!
//! In the long test, kube-apiserver gets the same requests. It has to meet the expectations too, and the
//! answers of both servers are compared field by field. `basics.txt` describes the format.

mod comparison;
mod script;
mod session;

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::KubeApiserver;
use swarm_testing::needs::KUBERNETES_TOOLS;
use tokio::process::Child;

use self::session::Session;
use super::node::{Node, with_node};
use super::tools;
use super::webhook_server::WebhookServer;

/// Relative to the crate, which is the working directory of its tests.
const FOLDER: &str = "tests/real/kubectl/original";
const CONTROLLERS: &str = "garbagecollector,namespace,serviceaccount,root-ca-cert-publisher,\
    clusterrole-aggregation,pvc-protection,pv-protection,persistentvolume-binder,\
    endpoint,endpointslice,endpointslicemirroring";

/// Starts Kubernetes in the node's network namespace. It serves plain HTTP on `original.sock`.
fn start_original(node: &Node, tools: &Path) -> Result<(KubeApiserver, [Child; 2])> {
    let server = KubeApiserver::start(tools, &node.path("original"), &node.wrapper())?;
    let config = "--kubeconfig original/kubeconfig";
    node.file_has("original/kube-apiserver.log", "Serving securely")?;
    node.soon_says(&format!("kubectl {config} get --raw /readyz"), "^ok$")?;
    let proxy = node.spawn(&format!("kubectl {config} proxy -u original.sock"), "proxy.log")?;
    let options = format!("--secure-port 0 --leader-elect=false --controllers {CONTROLLERS}");
    let manager =
        node.spawn(&format!("kube-controller-manager {config} {options}"), "manager.log")?;
    node.file_has("proxy.log", "Starting to serve")?;
    node.soon_says(&format!("kubectl {config} get serviceaccounts"), "^default ")?;
    Ok((server, [proxy, manager]))
}

/// Runs one file, and returns what is wrong.
async fn findings(node: &Node, file: &str, authority: &str, compares: bool) -> Result<Vec<String>> {
    let text = fs::read_to_string(format!("{FOLDER}/{file}.txt"))?;
    let requests = script::parse(&text.replace("<authority>", authority))?;
    let mut ours = Session::open(node.path("n0/kube.sock"), file).await?;
    let mut theirs = None;
    if compares {
        theirs = Some(Session::open(node.path("original.sock"), file).await?);
    }
    let mut found = Vec::new();
    for request in &requests {
        let mut note = |text| found.push(format!("{file} {}: {text:.600}", request.name));
        let our = ours.ask(request).await.map_err(|error| note(format!("the node: {error:#}")));
        let Some(theirs) = &mut theirs else { continue };
        match (theirs.ask(request).await, our) {
            (Err(error), _) => note(format!("Kubernetes: {error:#}")),
            (Ok(their), Ok(our)) => {
                comparison::differences(request, &their, &our).into_iter().for_each(note);
            }
            (Ok(_), Err(())) => {}
        }
    }
    Ok(found)
}

#[test(needs(SITE, KUBECTL))]
fn a_node_gives_the_answers_that_the_scripts_expect() -> Result<()> {
    with_node(|node| run_scripts(node, false))
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS, OPENSSL))]
fn a_node_answers_as_kube_apiserver_does() -> Result<()> {
    with_node(|node| {
        let _original =
            start_original(node, &KUBERNETES_TOOLS.path()).context("start Kubernetes")?;
        run_scripts(node, true)
    })
}

fn run_scripts(node: &Node, compares: bool) -> Result<()> {
    let mut found = Vec::new();
    let hooks = WebhookServer::start(node)?;
    let names = tools::selected(Path::new(FOLDER))?;
    for file in names.iter().filter_map(|it| it.strip_suffix(".txt")) {
        let run = node.block_on(Box::pin(findings(node, file, &hooks.authority, compares)));
        found.extend(run.unwrap_or_else(|error| vec![format!("{file}: {error:#}")]));
    }
    ensure!(found.is_empty(), "{} findings:\n{}", found.len(), found.join("\n"));
    Ok(())
}
