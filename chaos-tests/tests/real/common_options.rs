//! The options that many commands share: `--all-namespaces`, `--filter` and `--dry-run`.

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Swarm};

#[test]
async fn lists_span_namespaces_and_previews_change_nothing() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let swarm = async |line: &str| {
        let words = Vec::from_iter(line.split_whitespace());
        Swarm::at(&cluster.nodes()[0].dir, &words).run().await?.ok().context(line.to_owned())
    };
    swarm("namespace create --level privileged shop").await?;
    for namespace in ["shop", "default"] {
        swarm(&format!("-n {namespace} config create web /dev/null")).await?;
        swarm(&format!("-n {namespace} volume create web")).await?;
        let create =
            "service create -d --name web --replicas 0 --runtime process -- /bin/sleep 86400";
        swarm(&format!("-n {namespace} {create}")).await?;
    }
    for noun in ["config", "volume", "service"] {
        let list =
            swarm(&[noun, "ls -A -f name=web --format {{.Namespace}}/{{.Name}}"].join(" ")).await?;
        ensure!(list.lines().eq(["default/web", "shop/web"]), "{noun}: {list}");
    }
    ensure!(swarm("namespace ls -q --filter name=sh").await?.trim() == "shop");
    for (line, reason) in [
        ("stack ls -Aq", "cannot be used with"),
        ("node ps -A -f service=web", "names one service"),
        ("volume backup ls", "volume backup ls VOLUME"),
    ] {
        let refusal = swarm(line).await.err().context(line)?;
        ensure!(format!("{refusal:#}").contains(reason), "{refusal:#}");
    }
    swarm("fleet ls -Aq").await?;

    let specs = async || {
        let service = swarm("-n shop service inspect -f {{.Spec}} web").await?;
        anyhow::Ok([
            service,
            swarm("service ls -A --format {{.ID}}").await?,
            swarm("node inspect -f {{.Spec}} self").await?,
        ])
    };
    swarm("-n shop service update -d --env-add A=1 web").await?;
    let before = specs().await?;
    for (command, rest) in [
        ("service create", "--name api --runtime process /bin/sleep --dry-run"),
        ("service update", "--env-add A=2 web"),
        ("service scale", "web=1"),
        ("service rollback", "web"),
        ("service rm", "web"),
        ("node update", "--label-add a=b self"),
    ] {
        let apply =
            swarm(&["-n shop", command, "--dry-run --format {{.Apply}}", rest].join(" ")).await?;
        let start = format!(" -n shop {command} --if-revision ");
        ensure!(apply.contains(&start) && apply.trim().ends_with(rest), "{apply}");
    }
    ensure!(specs().await? == before);
    Ok(())
}
