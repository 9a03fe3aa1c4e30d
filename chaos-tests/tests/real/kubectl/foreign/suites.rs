//! Runs the unchanged test suites of two Python clients. busybox stands in for the images that they use.
//!
//! `SWARM_ONLY` selects tests as pytest's `-k` does.

use anyhow::{Result, ensure};

use crate::kubectl::node::Node;
use crate::kubectl::node::with_node;
use crate::kubectl::samples;
use crate::kubectl::tools::python_without;

const PAGE: &str = "mkdir -p root/usr/share/nginx/html
    echo '<h1>Welcome to nginx!</h1>' >root/usr/share/nginx/html/index.html";
const SERVE: &str =
    r#"CMD ["sh", "-c", "trap exit TERM; httpd -f -h /usr/share/nginx/html & wait"]"#;
const IMAGES: &str = "busybox ubuntu nginx:1.15.4 k8s.gcr.io/pause:2.0 registry.k8s.io/pause:3.9";
/// Replaces the module with which kr8s's tests create a cluster.
const KIND: &str = "import pathlib, subprocess
class KindCluster:
    kubectl_path, kubeconfig_path = 'kubectl', pathlib.Path.home() / '.kube/config'
    def __init__(self, name, image): self.name = name
    def create(self): pass
    def kubectl(self, *words): return subprocess.check_output(['kubectl', *words], text=True)
def pytest_addoption(parser): parser.addoption('--keep-cluster', default=True)
";

fn add_images(node: &Node) -> Result<()> {
    node.image_with("nginx", PAGE, SERVE)?;
    node.run(&format!("for name in {IMAGES}; do swarm image tag nginx $name; done")).map(drop)
}

/// Runs pytest in the directory of a suite. A skipped test has not passed.
fn pytest(node: &Node, suite: &str, words: &str, wanted: usize) -> Result<()> {
    let only = std::env::var("SWARM_ONLY").unwrap_or_default();
    let (_, said) = node.attempt(&format!(
        r#"env -C "$SWARM_KUBERNETES/suites/{suite}" PYTHONPATH="$HOME" COLUMNS=200 timeout 25m python -m pytest \
            -o addopts= -p no:cacheprovider --timeout 80 --tb short -v -ra -k '{only}' {words}"#
    ))?;
    let (passed, rest): (Vec<_>, Vec<_>) = said.lines().partition(|it| it.contains(" PASSED "));
    println!("{}", rest.join("\n"));
    ensure!(passed.len() >= wanted, "{} tests have passed, not {wanted}", passed.len());
    Ok(())
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS, samples::SUITE_PYTHON, PERL))]
fn the_tests_of_the_python_client_pass() -> Result<()> {
    with_node(|node| {
        add_images(node)?;
        node.image_with("python", &python_without("site-packages"), "")?;
        let files = "kubernetes/e2e_test/test_{apps,batch,client,informer,utils,watch}.py";
        pytest(node, "python", files, 41)
    })
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS, samples::SUITE_KR8S, PERL))]
fn the_tests_of_kr8s_pass() -> Result<()> {
    with_node(|node| {
        add_images(node)?;
        node.run("mkdir pytest_kind")?;
        node.write("pytest_kind/cluster.py", KIND)?;
        // The tests take the pods of Kubernetes itself as their examples, and a node has none.
        node.run("kubectl -n kube-system create deployment example --image nginx --replicas 2")?;
        node.rolled_out("-n kube-system deployment/example")?;
        pytest(node, "kr8s", "-p pytest_kind.cluster kr8s/tests/test_{api,objects}.py", 160)
    })
}
