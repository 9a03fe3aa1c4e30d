//! Installs, upgrades and uninstalls common charts with their default values.
//!
//! `stand_in.py` takes the place of the charts' programs, so this test does not show that the applications work.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::kubectl::api::select;
use crate::kubectl::node::{Node, with_closed_node};
use crate::kubectl::samples;
use crate::kubectl::tools::{python_without, selected};

/// Most of the time goes into the initial delays of probes, so several clusters share the charts.
const CLUSTERS: usize = 5;
/// A rolling update of these charts needs a second node, as in Kubernetes: for a host port, or for anti-affinity.
const ON_THREE_NODES: [&str; 2] = ["metallb", "vault"];
const PLUGIN: &str = "{apiVersion: v1, type: postrenderer/v1, name: stand-in, version: 1.0.0,
  runtime: subprocess, runtimeConfig: {platformCommand: [{command: python, args: [stand_in.py, render]}]}}";
/// Shows why a chart has failed.
const STATE: &str = "$k get pods,pvc; $k events --types Warning | tail -5
    $k get pods -o name | xargs -rn1 $k logs --all-containers --prefix --tail 8 || true";

fn prepare(node: &Node) -> Result<()> {
    node.run(
        "umask 077; swarm kubeconfig >.kube/config; mkdir -p .local/share/helm/plugins/stand-in",
    )?;
    node.write(".local/share/helm/plugins/stand-in/plugin.yaml", PLUGIN)?;
    node.write("stand_in.py", std::fs::read("tests/real/kubectl/foreign/stand_in.py")?)?;
    let fill = "cp stand_in.py root/
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=stand-in \
            -keyout /dev/stdout | cat >root/stand_in.pem";
    let fill = format!("{}\n{fill}", python_without("site-packages"));
    node.image_with("stand-in:1", &fill, "USER 65532")?;
    node.run("swarm image tag stand-in:1 stand-in:2").map(drop)
}

fn helm(node: &Node, chart: &str, words: &str) -> Result<()> {
    let (is_done, said) =
        node.attempt(&format!("helm {words} -n {chart} --wait --timeout 200s"))?;
    for line in said.lines().filter(|it| it.contains("Warning:")) {
        println!("{chart}: {line:.400}");
    }
    ensure!(is_done, "{:.2000}", said.split_once("Error:").map_or(said.as_str(), |it| it.1));
    Ok(())
}

/// Requires that each workload has ready pods with the image, none of which has crashed.
fn runs(node: &Node, chart: &str, image: &str) -> Result<()> {
    let nodes = select(&node.object("/api/v1/nodes")?, "/items/*/metadata/name").len();
    let mut pods = 0;
    for kind in ["deployments", "statefulsets", "daemonsets"] {
        let list = format!("/apis/apps/v1/namespaces/{chart}/{kind}");
        for name in select(&node.object(&list)?, "/items/*/metadata/name") {
            let target = format!("{list}/{name}");
            let workload = node.object(&target)?;
            let count = workload["spec"]["replicas"].as_u64().unwrap_or(nodes as u64);
            node.has(&target, "/status/readyReplicas /status/numberReady", &count.to_string())?;
            if workload["spec"]["updateStrategy"]["type"] != "OnDelete" {
                pods += usize::try_from(count)?;
            }
        }
    }
    let running = format!("/api/v1/namespaces/{chart}/pods?fieldSelector=status.phase=Running");
    let images = node.field(&running, "/items/*/spec/containers/0/image")?;
    ensure!(pods > 0 && images.matches(image).count() >= pods, "not {pods} of {image}: {images}");
    let restarts = node.field(&running, "/items/*/status/containerStatuses/*/restartCount")?;
    ensure!(restarts.split(' ').all(|it| it == "0"), "containers have restarted: {restarts}");
    Ok(())
}

fn release(node: &Node, chart: &str) -> Result<()> {
    for (verb, image) in [("install --create-namespace", "stand-in:1"), ("upgrade", "stand-in:2")] {
        let renderer = format!("--post-renderer stand-in --post-renderer-args {image}");
        let words = format!(r#"{verb} {chart} "$SWARM_KUBERNETES/charts/{chart}" {renderer}"#);
        helm(node, chart, &words).and_then(|()| runs(node, chart, image)).context(verb)?;
    }
    helm(node, chart, &format!("uninstall {chart}")).context("uninstall")?;
    let running = format!("/api/v1/namespaces/{chart}/pods?fieldSelector=status.phase=Running");
    node.has(&running, "/items/*/metadata/name", "")?;
    node.delete(&format!("namespace/{chart}"))
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS, samples::CHARTS, OPENSSL, PERL))]
fn common_charts_are_installed_upgraded_and_uninstalled() -> Result<()> {
    let folder = samples::CHARTS.path();
    let (charts, next, passed) = (selected(&folder)?, AtomicUsize::new(0), AtomicUsize::new(0));
    let until_failure = |node: &mut Node| {
        prepare(node)?;
        while let Some(chart) = charts.get(next.fetch_add(1, Ordering::Relaxed)) {
            let has_three = ON_THREE_NODES.contains(&chart.as_str());
            let three = has_three.then(Node::on_three_machines).transpose()?;
            three.iter().try_for_each(prepare)?;
            let node = three.as_ref().unwrap_or(node);
            if let Err(error) = release(node, chart) {
                let state = node.run(&format!("k='kubectl -n {chart}'; {STATE}"))?;
                println!("{chart}: FAILED: {error:#}\n{state}");
                break;
            }
            println!("{chart}: passed");
            passed.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    };
    // A chart that has failed leaves objects behind, so the next chart gets a new cluster.
    let work = || {
        let mut rounds = charts.iter().take_while(|_| next.load(Ordering::Relaxed) < charts.len());
        rounds.try_for_each(|_| with_closed_node(until_failure))
    };
    thread::scope(|scope| {
        let all: Vec<_> = (0..CLUSTERS.min(charts.len())).map(|_| scope.spawn(work)).collect();
        all.into_iter().try_for_each(|it| it.join().unwrap_or_else(|_| Err(anyhow!("a panic"))))
    })?;
    let passed = passed.into_inner();
    println!("{passed} of {} charts", charts.len());
    ensure!(passed * 10 >= charts.len() * 9, "fewer than 90 % of the charts have passed");
    Ok(())
}
