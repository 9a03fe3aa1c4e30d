//! Images that the real cosign has signed in a real registry, on three nodes.

use std::path::Path;

use anyhow::{Result, ensure};
use swarm_testing::needs::COSIGN;
use tokio::process::Child;

use crate::federation::lab::{Lab, Place};
use crate::pages::{commands, page};

const REGISTRY: &str = "192.0.2.1:5000";
/// `sign KEY IMAGE` signs an image of the registry. `id IMAGE` prints the digits of its digest.
const PRELUDE: &str = r#"
export COSIGN_PASSWORD= KUBECONFIG=$PWD/kubeconfig R=192.0.2.1:5000/shop
eval "$(swarm docker-env)"
TAGS=registry/docker/registry/v2/repositories/shop/app/_manifests/tags
cosign() {
    case $1 in sign | attest | verify) set -- "$@" --allow-http-registry --allow-insecure-registry ;; esac
    $TOOLS/bin/cosign "$@"
}
id() { cut -c8- $TAGS/$1/current/link; }
OFFLINE='--yes --tlog-upload=false --use-signing-config=false'
sign() { cosign sign $OFFLINE --key $1.key "${@:3}" $R/app@sha256:$(id $2); }
create() { swarm service create --stop-grace-period 0s --update-monitor 100ms "$@"; }
build() { printf '%s\n' "$@" >context/Dockerfile; swarm image build -t built:1 context; }
"#;
const PREPARE: &str = "
mkdir context; swarm kubeconfig >kubeconfig
cosign generate-key-pair --output-key-prefix other
sign cosign bundle & sign cosign old --new-bundle-format=false & sign other foreign &
echo {} >claim; cosign attest $OFFLINE --key cosign.key --predicate claim $R/app@sha256:$(id attested); wait
cp -r $TAGS/sha256-$(id old).sig $TAGS/sha256-$(id altered).sig
cp -r $TAGS/sha256-$(id bundle) $TAGS/sha256-$(id altered)";
const UNSIGNED: &str = "it is unsigned";

struct Shop {
    // Dropped before the machines.
    registry: Child,
    place: Place,
    prelude: String,
}

impl Shop {
    async fn start(tools: &Path) -> Result<Self> {
        let lab = Lab::start(1, 2).await?;
        let settings = "{version: 0.1, http: {addr: ':5000'}, storage: {filesystem: {rootdirectory: registry}}}";
        lab.file("registry.yaml", settings)?;
        let place = lab.hub;
        let registry =
            place.command(0, "exec docker-registry serve registry.yaml &>/dev/null")?.spawn()?;
        place.shows(": </dev/tcp/192.0.2.1/5000 && echo listens", "listens").await?;
        place.run(&format!("swarm registry mirror {REGISTRY} http://{REGISTRY}")).await?;
        for tag in ["1", "bundle", "old", "unsigned", "foreign", "altered", "attested"] {
            let name = format!("{REGISTRY}/shop/app:{tag}");
            place.image(&name, "echo began; exec sleep 9999", 0).await?;
            place.run(&format!("swarm image push {name}; swarm image rm {name}")).await?;
        }
        Ok(Self {
            registry,
            place,
            prelude: format!("TOOLS={}{PRELUDE}", tools.canonicalize()?.display()),
        })
    }

    async fn expect(&self, line: &str, success: bool, text: &str) -> Result<()> {
        let output = self.place.output(&format!("{}{line}", self.prelude)).await?;
        let said = output.stdout + &output.stderr;
        ensure!(
            (output.code == 0) == success && said.contains(text),
            "{line}: no {text:?} in {said}"
        );
        Ok(())
    }

    async fn run(&self, line: &str) -> Result<()> {
        self.expect(line, true, "").await
    }

    async fn fails(&self, line: &str, text: &str) -> Result<()> {
        self.expect(line, false, text).await
    }

    async fn soon(&self, line: &str, text: &str) -> Result<()> {
        self.place.shows(&format!("{}{line}", self.prelude), text).await.map(drop)
    }
}

#[test(needs(SITE, NFT, COSIGN, DOCKER, KUBECTL))]
async fn only_images_that_cosign_has_signed_run() -> Result<()> {
    let tools = COSIGN.path();
    let mut it = Shop::start(&tools).await?;
    let page = page("docs/secure/signatures.md")?;
    for block in [commands(&page, "Require signatures")?, commands(&page, "Replace a key")?] {
        it.run(&block.join("\n").replace("registry.example", REGISTRY)).await?;
    }
    it.run("swarm -n shop service update --detach --force web; swarm -n shop service rm web")
        .await?;
    it.run(PREPARE).await?;
    a_first_rule_stops_nothing(&it).await?;
    every_container_is_checked(&it).await?;
    nodes_check_what_was_not_pinned(&it).await?;
    signatures_travel(&it).await?;
    a_node_needs_nobody(&mut it).await
}

async fn a_first_rule_stops_nothing(it: &Shop) -> Result<()> {
    it.run(
        "create --name early $R/app:unsigned app; create --name all --mode global $R/app:old app",
    )
    .await?;
    it.run("docker create --network none --name stopped $R/app:unsigned cat /version").await?;
    it.fails("swarm trust add cosign.key --images $R/app", "is a private key, not a public key")
        .await?;
    let warning = "service early keeps running, but cannot start again";
    it.expect("swarm trust add cosign.pub --images \"$R/*\"", true, warning).await?;
    it.run("swarm exec early cat /version; swarm alert settings --group 1s").await?;
    it.soon("swarm alert ls", "could not start again").await?;
    it.fails("docker start stopped", UNSIGNED).await?;
    it.fails("swarm service update --force early", UNSIGNED).await?;
    it.run("swarm service update --image $R/app:bundle early").await?;
    it.fails("swarm service rollback early", UNSIGNED).await
}

async fn every_container_is_checked(it: &Shop) -> Result<()> {
    for (tag, reason) in [
        ("unsigned", "no referrers API"),
        ("attested", UNSIGNED),
        ("foreign", "another key"),
        ("altered", "another digest"),
    ] {
        it.fails(&format!("create --name bad $R/app:{tag} app"), reason).await?;
    }
    for line in [
        "create --name pre --pre hostname --pre-image % $R/app:old app",
        "create --name post --post hostname --post-image % $R/app:old app",
        "create --name side --sidecar a=app --sidecar-image a=% $R/app:old app",
        "docker run --rm --network none % hostname",
        "docker service create -d --name docker % app",
        "kubectl run pod --image % --command -- app; kubectl wait --for condition=Ready pod/pod",
        "kubectl debug pod --image % -- app",
        "build 'FROM '%",
        "build 'FROM scratch' 'COPY --from='%' /version /'",
        "build \"FROM $R/app:old\" 'RUN --mount=from='%',target=/m cat /m/version'",
    ] {
        it.fails(&line.replace('%', "$R/app:unsigned"), UNSIGNED).await?;
        it.run(&line.replace('%', "$R/app:bundle")).await?;
    }
    it.fails("kubectl set image pod/pod pod=$R/app:unsigned", UNSIGNED).await?;
    it.fails("create --name bad built:1 app", "has no key for").await?;
    it.fails(
        "swarm image tag built:1 $R/app:loaded; create --name bad $R/app:loaded app",
        UNSIGNED,
    )
    .await?;
    it.run("swarm service rm early pre post side docker; kubectl delete pod pod --now --wait=false")
        .await
}

async fn nodes_check_what_was_not_pinned(it: &Shop) -> Result<()> {
    it.run(
        "kubectl run late --image $R/app:late --command -- app; cp -r $TAGS/unsigned $TAGS/late",
    )
    .await?;
    it.soon("kubectl describe pod late", UNSIGNED).await?;
    it.run("sign cosign late").await?;
    it.soon("kubectl logs late", "began").await
}

async fn signatures_travel(it: &Shop) -> Result<()> {
    it.run("swarm trust add cosign.pub --images copy -n shop").await?;
    for (tag, is_bundle) in [("bundle", true), ("old", false)] {
        it.run(&format!(
            "swarm image pull $R/app:{tag}; swarm image tag $R/app:{tag} copy:{tag}
            swarm image save copy:{tag} >saved.tar; swarm -n shop image load -i saved.tar
            create -n shop --name {tag} --mode global copy:{tag} app; swarm -n shop service rm {tag}
            swarm image tag copy:{tag} $R/copy:{tag}; swarm image push $R/copy:{tag}
            cosign verify --key cosign.pub --insecure-ignore-tlog --new-bundle-format={is_bundle} $R/copy:{tag}"
        ))
        .await?;
    }
    // The cluster's own registry takes the signature of an image that was built here.
    let serve = "echo a-password-for-a-test >password; exec swarm registry serve --password-file password \
        --listen 127.0.0.1:5001 &>/dev/null";
    let _own = it.place.command(0, serve)?.spawn()?;
    it.soon(": </dev/tcp/127.0.0.1/5001 && echo listens", "listens").await?;
    it.run(
        "cosign sign $OFFLINE --key cosign.key --registry-username me --registry-password $(cat password) \
         127.0.0.1:5001/built:1; swarm trust add cosign.pub --images built; create --name built built:1 app",
    )
    .await
}

/// The service `all` is older than the rule, so its nodes have had to fetch the signature by themselves.
async fn a_node_needs_nobody(it: &mut Shop) -> Result<()> {
    it.registry.kill().await?;
    it.place.output_on(2, "swarm image prune -af").await?.ok()?;
    for number in 0..3 {
        it.place.cluster.node(number).lose_machine()?;
    }
    it.place.cluster.node(2).restart()?;
    it.place.shows("echo =$(swarm service logs all | grep -c began)", "=2").await.map(drop)
}

#[test(needs(SITE, NFT, COSIGN))]
async fn signatures_may_be_in_another_repository() -> Result<()> {
    let it = Shop::start(&COSIGN.path()).await?;
    it.run(
        "cosign generate-key-pair; swarm trust add cosign.pub --images $R/app
        # For this repository, cosign accepts plain HTTP only on the loopback address.
        export COSIGN_REPOSITORY=localhost:5000/shop/signatures
        sign cosign bundle; sign cosign old --new-bundle-format=false",
    )
    .await?;
    it.fails("create --name bundle $R/app:bundle app", UNSIGNED).await?;
    it.run("swarm trust add cosign.pub --images $R/app --signatures $R/signatures").await?;
    it.run("create --name bundle $R/app:bundle app; create --name old $R/app:old app").await?;
    it.fails("create --name bad $R/app:unsigned app", UNSIGNED).await?;
    let rules = "swarm trust add cosign.pub --images $R/app >/dev/null
        echo [$(swarm trust ls --format '{{.Signatures}}')]";
    it.expect(rules, true, &format!("[{REGISTRY}/shop/signatures]")).await
}
