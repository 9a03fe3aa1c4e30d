//! Commands through a hub, the rights that sites give it, and its tenants on sites.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::process::Child;
use tokio::time::timeout;

use super::lab::{Lab, Place};
use crate::pages::{commands, page};
use crate::support::{LONG, fails};

const SITE: &str = "swarm --site berlin-7";
/// Makes the rest of a line run as `user:tech1`, with the same contexts on all machines.
const TECH: &str = "unset SWARM_DATA_DIR; export XDG_CONFIG_HOME=$PWD/tech1;";
const APP: &str = "busybox mkdir -p /tmp; echo ready; echo served >/tmp/index.html; exec busybox httpd -f -p 8000 -h /tmp";
const COMPOSE: &str =
    "services:\n  pos:\n    image: app:1\n    command: [/bin/app]\n    stop_grace_period: 0s\n";

/// A hub with `user:tech1`, and a site with `--rights tenants` that runs the fleet `pos`.
async fn start() -> Result<(Lab, Place)> {
    let lab = Lab::start(1, 0).await?;
    let site = lab.cluster("berlin-7", 1, 0).await?;
    lab.join(&site, "region=de", "--rights tenants").await?;
    lab.hub.image("app:1", APP, 0).await?;
    lab.file("compose.yaml", COMPOSE)?;
    lab.hub.run("swarm fleet deploy pos -f compose.yaml --sites region==de --detach").await?;
    lab.hub.run("swarm update --api-listen on; swarm user invite tech1 >code").await?;
    lab.hub.run(&format!("{TECH} swarm context add hub - <code; swarm context use hub")).await?;
    lab.hub.shows(&format!("{SITE} service logs pos"), "ready").await?;
    Ok((lab, site))
}

/// Starts a line that does not end by itself, and waits for its first output.
async fn begin(place: &Place, line: &str) -> Result<Child> {
    let mut child = place.command(0, line)?.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    timeout(LONG, child.stdout.as_mut().context("no pipe")?.read_u8())
        .await?
        .context(line.to_owned())?;
    Ok(child)
}

#[test(needs(SITE, NFT, OPENSSL))]
async fn a_hub_acts_on_a_site_within_the_rights_that_both_give() -> Result<()> {
    let (lab, mut site) = start().await?;
    let hub = &lab.hub;
    commands_reach_the_site(hub, &site).await?;
    tenants_stay_apart_from_local_ones(hub, &site).await?;
    grants_select_sites_and_their_removal_ends_streams(hub, &site).await?;
    keys_work_offline_until_they_are_revoked(hub, &site).await?;
    only_a_command_removes_a_namespace(hub, &site).await?;
    only_the_site_changes_the_rights(hub, &site).await?;
    site.run("swarm hub leave").await?;
    ensure!(site.run("swarm -n hub service ls").await?.contains("pos_pos"));
    site.kill()?;
    hub.shows("swarm --sites region==de node ls", "queued: berlin-7").await?;
    fails(&hub.output(&format!("{SITE} node ls")).await?, 5, "is offline")?;
    let both = hub.output("swarm --sites 'name==local|berlin-7' node ls").await?;
    ensure!(both.stdout.starts_with("local    | "), "{}", both.stdout);
    fails(&both, 5, "berlin-7")
}

async fn commands_reach_the_site(hub: &Place, site: &Place) -> Result<()> {
    let shown =
        hub.run(&commands(&page("docs/sites/site-access.md")?, "Commands")?.join("\n")).await?;
    ensure!(shown.contains("pos_pos") && shown.contains("berlin-7 | "), "{shown}");
    hub.run(&format!(
        "head -c 3000000 /dev/urandom >big; {SITE} cp big pos_pos:/tmp/big
         {SITE} exec -i pos_pos busybox cmp - /tmp/big <big
         echo text | swarm --sites all config create note -"
    ))
    .await?;
    ensure!(site.run("swarm -n hub config inspect note").await?.contains("dGV4dAo="));
    site.image("unlisted:1", "", 0).await?;
    ensure!(site.run("swarm system df -v").await?.contains("unlisted"));
    ensure!(!hub.run(&format!("{SITE} system df -v")).await?.contains("unlisted"));
    hub.shows("swarm audit", "sites/proxy berlin-7").await?;
    site.shows("swarm audit | grep note", "hub:uid 0").await?;
    for (words, code, text) in [
        ("--site absent node ls", 3, "not found"),
        ("--sites region==fr node ls", 3, "matches no site"),
        ("--sites region node ls", 2, "invalid selector"),
        ("--sites all service inspect absent", 3, "failed on: berlin-7"),
        ("--site berlin-7 leave --force", 2, "leave out --site"),
        ("node ls --site berlin-7", 2, "before the command"),
        ("--site berlin-7 namespace update hub --allow bind=/etc", 1, "--rights tenants"),
        (
            "--site berlin-7 service create -d --name p --runtime process -- /bin/true",
            1,
            "baseline",
        ),
    ] {
        fails(&hub.output(&format!("swarm {words}")).await?, code, text).context(words)?;
    }
    Ok(())
}

async fn tenants_stay_apart_from_local_ones(hub: &Place, site: &Place) -> Result<()> {
    site.run("swarm namespace create shop --allow device=gpu; echo x | swarm -n shop config create own -").await?;
    hub.run(&commands(&page("docs/sites/site-access.md")?, "Tenants on sites")?.join("\n")).await?;
    hub.shows("swarm site inspect berlin-7", "another namespace shop").await?;
    fails(&hub.output(&format!("{SITE} -n shop config ls")).await?, 1, "--rights tenants")?;
    ensure!(!hub.run(&format!("{SITE} namespace ls")).await?.contains("shop"));
    site.run("swarm namespace update shop --hub on").await?;
    site.shows("swarm namespace inspect shop", "port=8000-8099").await?;
    ensure!(hub.run(&format!("{SITE} -n shop config ls")).await?.contains("own"));
    let more = "--level privileged --allow bind=/etc,port=22,port=9000 --allow-rm port=8000-8099";
    hub.run(&format!("swarm namespace update shop {more}")).await?;
    let shown =
        site.shows("swarm namespace inspect shop", "Allowed: port=9000, device=gpu\n").await?;
    ensure!(shown.contains("baseline") && shown.contains("2GiB"), "{shown}");
    Ok(())
}

async fn grants_select_sites_and_their_removal_ends_streams(
    hub: &Place,
    site: &Place,
) -> Result<()> {
    hub.run("swarm grant add admin --to tech1 --sites region==fr").await?;
    fails(&hub.output(&format!("{TECH} {SITE} service ls")).await?, 1, "no rights")?;
    let id = hub.run("swarm grant add editor --to tech1 --sites 'name==berlin-7|local'").await?;
    for own in ["", "--site local"] {
        fails(&hub.output(&format!("{TECH} swarm {own} service ls")).await?, 1, "may not")?;
    }
    let logs = begin(hub, &format!("{TECH} exec {SITE} service logs -f pos_pos")).await?;
    let exec =
        begin(hub, &format!("{TECH} exec {SITE} exec pos_pos sh -c 'echo in; busybox sleep 999'"))
            .await?;
    hub.run(&format!("swarm grant rm {id}")).await?;
    for mut stream in [logs, exec] {
        ensure!(!timeout(LONG, stream.wait()).await??.success());
    }
    hub.run(&commands(&page("docs/sites/site-access.md")?, "Grants")?.join("\n")).await?;
    hub.run(&format!("{TECH} {SITE} service scale -d pos_pos=1")).await?;
    fails(&hub.output(&format!("{TECH} {SITE} config rm note")).await?, 1, "no grant on the hub")?;
    ensure!(!hub.run(&format!("{TECH} {SITE} config inspect note")).await?.contains("dGV4dAo="));
    site.shows("swarm audit", "hub:user:tech1").await.map(drop)
}

async fn keys_work_offline_until_they_are_revoked(hub: &Place, site: &Place) -> Result<()> {
    site.run("swarm update --api-listen on").await?;
    let lines = commands(&page("docs/sites/bundles.md")?, "Working without the hub")?.join("\n");
    let (add, list) = lines.split_once('\n').context("two commands")?;
    let list = format!("{TECH} {list}");
    hub.run(&format!("{TECH} {add}")).await?;
    site.shows(&list, "REPLICAS").await?;
    // If the site names the hub's address and CA as its own, requests still reach only the site.
    hub.run(&format!(
        r#"{TECH} cd tech1/swarm/contexts; grep '"Site": "berlin-7"' berlin/context.json
        cp -r hub misled; sed -i '1a"Site": "berlin-7",' misled/context.json
        swarm --context misled whoami | grep hub:user:tech1"#
    ))
    .await?;
    site.run("swarm hub hold --for 1h").await?;
    site.cut()?;
    site.run(&format!("{TECH} echo x | swarm --context berlin -n shop config create offline -"))
        .await?;
    fails(
        &site.output(&format!("{TECH} swarm --context berlin -n hub config ls")).await?,
        1,
        "may not",
    )?;
    site.heal()?;
    hub.run("swarm grant rm $(swarm grant ls -q -n shop)").await?;
    site.shows(&list, "revoked").await?;
    site.run("swarm hub hold --end").await?;
    let id = hub.run("swarm grant add owner --to tech1 -n shop").await?;
    let own = format!("{TECH} swarm grant add viewer --to tech1 -n shop --sites all");
    fails(&hub.output(&format!("{own} --offline 1d")).await?, 1, "only administrators")?;
    hub.run(&format!("({own}); swarm grant rm {id}")).await?;
    hub.run("swarm grant add editor --to tech1 -n shop --sites all --offline 1ms").await?;
    site.shows(&list, "expired").await.map(drop)
}

async fn only_a_command_removes_a_namespace(hub: &Place, site: &Place) -> Result<()> {
    let list = format!("{TECH} {SITE} -n shop secret ls");
    hub.run(&list).await?;
    hub.run("swarm namespace rm shop; swarm namespace create shop --sites all --allow port=7000")
        .await?;
    hub.run("swarm grant add editor --to tech1 -n shop; swarm namespace create next --sites all")
        .await?;
    site.shows("swarm namespace ls", "next").await?;
    ensure!(site.run("swarm -n shop config ls").await?.contains("own"));
    // The hub's new tenant of this name gets nothing of the old one.
    fails(&hub.output(&list).await?, 1, "may not")?;
    hub.run(r#"echo '{"Configs": [{"Name": "c", "Data": "eA=="}]}' >c.json"#).await?;
    hub.run("swarm -n shop fleet deploy c -f c.json --sites all -d").await?;
    hub.shows("swarm -n shop fleet status c", "another namespace shop").await?;
    fails(&hub.output("swarm namespace rm shop").await?, 4, "the fleet c")?;
    fails(&hub.output("swarm namespace update shop --sites none").await?, 4, "still selects")?;
    hub.run("swarm namespace update shop --sites region==de").await?;
    site.run("swarm namespace create private").await?;
    fails(&hub.output(&format!("{SITE} namespace rm private")).await?, 3, "not found")?;
    hub.run(&format!("{SITE} namespace rm --force shop")).await?;
    site.shows("swarm namespace inspect shop", "Allowed: port=7000\n").await?;
    hub.run(&list).await.map(drop)
}

async fn only_the_site_changes_the_rights(hub: &Place, site: &Place) -> Result<()> {
    routes(hub, "shop", |weakest| weakest.ends_with(" shop")).await?;
    site.run("swarm hub update --rights admin").await?;
    hub.shows(&format!("{SITE} namespace ls"), "private").await?;
    for words in ["hub update --rights admin", "hub leave", "site token"] {
        fails(&hub.output(&format!("{SITE} {words}")).await?, 1, "on the site itself")?;
    }
    let mut exec =
        begin(hub, &format!("exec {SITE} -n hub exec pos_pos sh -c 'echo in; busybox sleep 999'"))
            .await?;
    hub.run("openssl ecparam -name prime256v1 -genkey | openssl pkey -pubout >key.pub").await?;
    for limit in ["--rights view", "--rights admin --require-key key.pub"] {
        site.run(&format!("swarm hub update {limit}")).await?;
        ensure!(!timeout(LONG, exec.wait()).await??.success());
        hub.shows(&format!("{SITE} -n hub service logs pos"), "ready").await?;
        fails(&hub.output(&format!("{SITE} -n hub service rm pos_pos")).await?, 1, "this site")?;
        if swarm_testing::needs::LONG.is_met() {
            routes(hub, "default", |weakest| weakest.starts_with("viewer")).await.context(limit)?;
        }
    }
    Ok(())
}

/// Calls each route of all three APIs as the hub's root. The site must refuse those for whose weakest caller
/// `is_within` is false, and admit the others that read.
async fn routes(hub: &Place, namespace: &str, is_within: fn(&str) -> bool) -> Result<()> {
    let mut wrong = Vec::new();
    // A tenant has its own images. Its hub also reads the nodes' disks, and removes its own namespaces.
    let of_tenants = page("node/api/native/tests/api/gate/tenant_routes.txt")?
        + "viewer shop    GET /system/df\nowner shop     DELETE /v1/namespaces/{ref}";
    for row in page("node/api/native/tests/api/gate/routes.txt")?.lines() {
        let row = of_tenants
            .lines()
            .find(|it| namespace == "shop" && it[15..] == row[15..])
            .unwrap_or(row);
        let (weakest, route) =
            (row[..14].trim(), row[15..].replace("{role}", "worker").replace(['{', '}', '*'], "x"));
        let is_open = ["anonymous", "no grant", "metrics"].iter().any(|it| weakest.starts_with(it));
        let is_allowed = is_within(weakest) && !weakest.starts_with("admin");
        if is_open || is_allowed && !route.starts_with("GET") {
            continue;
        }
        let line = route.replacen(' ', " /sites/berlin-7", 1);
        let mut socket = UnixStream::connect(hub.cluster.nodes()[0].dir.join("swarm.sock")).await?;
        let request =
            format!("{line} HTTP/1.1\r\nHost: swarm\r\nSwarm-Namespace: {namespace}\r\n\r\n");
        socket.write_all(request.as_bytes()).await?;
        let mut status = [0; 12];
        timeout(LONG, socket.read_exact(&mut status)).await??;
        if status.ends_with(b"403") == is_allowed || status.ends_with(b"502") {
            wrong.push(format!("{row}: {}", String::from_utf8_lossy(&status)));
        }
    }
    ensure!(wrong.is_empty(), "{wrong:#?}");
    Ok(())
}

#[test(needs(LONG, SITE, NFT, CURL, DOCKER, KUBECTL))]
async fn docker_and_kubectl_reach_a_site_through_the_hub() -> Result<()> {
    let (lab, _site) = start().await?;
    let setup = commands(&page("docs/sites/site-access.md")?, "Docker and kubectl")?.join("\n");
    lab.hub
        .run("swarm grant add editor --to tech1 --sites all; head -c 3000000 /dev/urandom >big")
        .await?;
    let work = r#"export KUBECONFIG=berlin-7.kubeconfig
        id=$(docker ps -q); pod=$(kubectl get pods -o name)
        docker logs $id | grep ready; kubectl logs $pod | grep ready
        docker cp big $id:/tmp/big
        docker exec -i $id busybox cat <big | cmp - big
        test "$(docker run --rm $(docker inspect -f '{{.Image}}' $id) sh -c 'echo ran')" = ran
        kubectl create configmap c --dry-run=client -o yaml | kubectl apply -f -
        kubectl delete configmap c
        for ws in true false; do
          export KUBECTL_REMOTE_COMMAND_WEBSOCKETS=$ws KUBECTL_PORT_FORWARD_WEBSOCKETS=$ws
          kubectl exec -i $pod -- busybox cmp - /tmp/big <big
          timeout 30 kubectl port-forward $pod 18000:8000 >/dev/null &
          curl -s --retry 20 --retry-delay 1 --retry-connrefused 127.0.0.1:18000 | grep served
          kill $!; wait
        done"#;
    for user in ["", TECH] {
        lab.hub.run(&format!("{user} {setup}\n{work}")).await?;
    }
    lab.hub.run(&format!(r"echo x | {SITE} config create --label a=$'\xe2\x80\xae' odd -")).await?;
    let terminal = format!(
        "script -qec '{SITE} config inspect --format {{{{.Spec.Labels.a}}}} odd' /dev/null"
    );
    ensure!(lab.hub.run(&terminal).await?.contains(r"\u{202e}"));
    let without_header = format!("{setup}\nDOCKER_CUSTOM_HEADERS= docker service ls");
    fails(&lab.hub.output(&without_header).await?, 1, "Swarm-Site")
}
