//! The kinds Site and Fleet with kubectl, OpenTofu and Ansible: create, no change, update, drift and destroy.

use anyhow::{Context as _, Result, ensure};
use swarm_testing::needs::{ANSIBLE, OPENTOFU};

use super::lab::{Lab, Place};

const PAGE: &str = include_str!("../../../../docs/reference/fleet-kinds.md");
const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/fleet");
const FLEET: &str = "kubectl get fleet pos -o jsonpath='{.status.release} {.spec.soak}'";
const DRIFT: &str = "swarm fleet deploy pos -f compose.yaml --sites kind==store --soak 1s";

/// A hub with one site that has no labels yet.
struct Hub {
    site: Place,
    lab: Lab,
}

impl Hub {
    async fn start() -> Result<Self> {
        let lab = Lab::start(1, 0).await?;
        let site = lab.site("berlin-7", "floor=1").await?;
        lab.hub.image("till:1", "trap 'exit 0' TERM; while :; do sleep 0.2; done", 0).await?;
        lab.hub.run(&format!("cp {EXAMPLES}/* . && swarm kubeconfig >kubeconfig")).await?;
        Ok(Self { site, lab })
    }

    /// Runs a line, which must print `expected`. A line that starts with `!` must fail.
    async fn says(&self, line: &str, expected: &str) -> Result<String> {
        let settings =
            "HOME=$PWD LC_ALL=C.UTF-8 KUBECONFIG=$PWD/kubeconfig KUBE_CONFIG_PATH=$PWD/kubeconfig";
        let said = self.lab.hub.run(&format!("export {settings}; exec 2>&1; {line}")).await?;
        ensure!(said.contains(expected), "{line}: the output lacks {expected:?}: {said}");
        Ok(said)
    }

    async fn has_services(&self, count: usize) -> Result<()> {
        self.site
            .shows("echo =$(swarm service ls -q | wc -l)", &format!("={count}"))
            .await
            .map(drop)
    }
}

#[test(needs(SITE, NFT, KUBECTL))]
async fn kubectl_manages_sites_and_fleets() -> Result<()> {
    let hub = Hub::start().await?;
    let example =
        PAGE.split("```").nth(1).and_then(|it| it.strip_prefix("yaml")).context("no example")?;
    hub.lab.file("fleet.yaml", example.replace("10m", "100ms"))?;
    hub.says("! kubectl apply -f fleet.yaml", "no approved site").await?;
    hub.says("kubectl label site berlin-7 kind=store region=de", "labeled").await?;
    hub.says("kubectl get sites -l region=de", "berlin-7").await?;
    let watch = "curl -s --unix-socket $SWARM_DATA_DIR/kube.sock 'http://localhost/apis/swarm/v1/sites?watch=1&timeoutSeconds=1' \
        -H 'Accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1'";
    hub.says(watch, r#""kind":"PartialObjectMetadata""#).await?;
    hub.says("! sed s/soak/sook/ fleet.yaml | kubectl apply -f -", "spec.sook").await?;
    hub.says("kubectl apply --dry-run=server -f fleet.yaml && ! kubectl get fleet pos", "NotFound")
        .await?;
    hub.says("kubectl apply -f fleet.yaml", "created").await?;
    hub.says("kubectl wait --for=condition=Ready --timeout=60s fleet/pos", "condition met").await?;
    hub.site.shows("swarm service inspect pos_till", r#""REGION": "de""#).await?;
    hub.says("kubectl apply -f fleet.yaml", "unchanged").await?;
    hub.says(&format!("kubectl annotate fleet pos note=a && {FLEET}"), "1 100ms").await?;

    let as_viewer = "swarm update --api-listen on && swarm user invite reader | swarm context add reader - && \
        swarm grant add viewer --to user:reader && swarm --context reader kubeconfig >reader && \
        kubectl --kubeconfig reader get fleets -A -o yaml";
    let shown = hub.says(as_viewer, "kind==store").await?;
    ensure!(!shown.contains("REGION"), "a viewer sees the files: {shown}");
    hub.says("! kubectl --kubeconfig reader label site berlin-7 ring=canary", "Forbidden").await?;

    hub.says("! kubectl label site berlin-7 kind-", "would remove default/pos").await?;
    hub.says("kubectl label site local kind=hub region=eu", "labeled").await?;
    hub.says("! sed s/==store/==hub/ fleet.yaml | kubectl apply -f -", "from berlin-7: to confirm")
        .await?;
    hub.says("echo '      PIN: ${PIN:-0}' >>compose.yaml && cp compose.yaml de.yaml", "").await?;
    hub.says(&format!("PIN=7 {DRIFT} --override region==de:de.yaml && {FLEET}"), "2 1s").await?;
    let patch = r#"! kubectl patch fleet pos --type merge -p '{"spec": {"soak": "2s"}}'"#;
    hub.says(patch, "took PIN from its environment").await?;
    hub.says("swarm site update berlin-7 --label-add region=fr", "de.yaml of fleet pos no longer")
        .await?;
    hub.has_services(1).await?;
    hub.says("kubectl delete -f fleet.yaml && ! kubectl get fleet pos", "NotFound").await?;
    hub.has_services(0).await?;
    hub.says("kubectl delete site berlin-7 && ! swarm site inspect berlin-7", "deleted")
        .await
        .map(drop)
}

#[test(needs(SITE, NFT, OPENTOFU, KUBECTL))]
async fn opentofu_converges() -> Result<()> {
    let (tools, hub) = (OPENTOFU.path().display().to_string(), Hub::start().await?);
    let tofu =
        |soak: &str, verb: &str| format!("TF_VAR_soak={soak} {tools}/bin/tofu {verb} -no-color");
    hub.says(&tofu("", &format!("init -plugin-dir={tools}/mirror")), "initialized").await?;
    for (before, soak, summary) in
        [(":", "100ms", "2 added"), (":", "200ms", "1 changed"), (DRIFT, "200ms", "1 changed")]
    {
        hub.says(&format!("{before} && {}", tofu(soak, "apply -auto-approve")), summary).await?;
        hub.says(&tofu(soak, "plan -detailed-exitcode"), "No changes").await?;
        hub.says(FLEET, soak).await?;
        hub.has_services(1).await?;
    }
    hub.says(&tofu("200ms", "destroy -auto-approve"), "2 destroyed").await?;
    hub.has_services(0).await
}

#[test(needs(SITE, NFT, ANSIBLE, KUBECTL))]
async fn ansible_converges() -> Result<()> {
    let (tools, hub) = (ANSIBLE.path().display().to_string(), Hub::start().await?);
    let play = |value: &str| format!("{tools}/ansible-playbook playbook.yml -e {value}");
    for (before, soak, summary) in
        [(":", "100ms", "changed=2"), (":", "200ms", "changed=1"), (DRIFT, "200ms", "changed=1")]
    {
        hub.says(&format!("{before} && {}", play(&format!("soak={soak}"))), summary).await?;
        hub.says(&play(&format!("soak={soak}")), "changed=0").await?;
        hub.says(FLEET, soak).await?;
        hub.has_services(1).await?;
    }
    hub.says(&play("state=absent"), "changed=1").await?;
    hub.has_services(0).await
}
