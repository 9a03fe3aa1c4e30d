//! Alerts of real nodes, with shortened times. `node/alerts/tests` has the default times on a virtual clock.

mod deferral;
mod originals;
pub(crate) mod receiver;
mod tenant_limits;
mod tenants;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, spec, wait_until};
use swarm_native::types::{AlertEntry, ChannelEntry};

use self::receiver::{HANGS, QUICK, Receiver, shell};
use crate::pages::{commands, page};
use crate::support::{LONG, create};

const HOSTILE: &str = "FATAL <!channel> \"no\" database";

/// Waits until the channel `name` has nothing left to deliver.
async fn drained(cluster: &Cluster, node: usize, name: &str) -> Result<()> {
    wait_until("the delivery is recorded", LONG, async || {
        let all: Vec<ChannelEntry> = cluster.client(node).get("/v1/alerts/channels").await.ok()?;
        all.iter().any(|it| it.name.as_str() == name && it.waiting == 0).then_some(())
    })
    .await
}

#[test]
async fn a_dead_node_gives_one_message_that_outlives_the_leader() -> Result<()> {
    let mut cluster = Cluster::start(3, 1).await?;
    let (receiver, worker) = (Receiver::start(&cluster).await?, cluster.ids().await[3]);
    for name in ["a", "b", "c"] {
        let mut spec = spec::service(name, 10, &spec::STAYS)?;
        spec.task_template.placement.constraints.push(format!("node.id=={worker}").parse()?);
        create(&cluster, &spec).await?;
        cluster.converged(0, name, LONG).await?;
    }
    let url = &receiver.url;
    let channels =
        format!("for it in slow fast; do swarm alert channel add $it webhook {url}/$it; done");
    shell(&cluster, 0, &format!("{QUICK}; swarm alert rule reset no-quorum; {channels}")).await?;
    receiver.set("/slow", HANGS);
    cluster.node(3).lose_machine()?;
    let told = receiver.told("/fast", &["firing node-down"]).await?;
    ensure!(told[0].body.contains("affected: "), "{told:?}");
    let shown = shell(&cluster, 1, "swarm alert ls").await?;
    ensure!(shown.matches("absorbed").count() == 3, "{shown}");

    let (first, leader) = (receiver.got("/slow", HANGS, 1).await?, cluster.leader().await?);
    drained(&cluster, leader, "fast").await?;
    shell(&cluster, leader, "swarm alert rule set node-down --for 1h").await?;
    cluster.node(leader).kill()?;
    receiver.set("/slow", 200);
    let again = receiver.told("/slow", &["firing node-down"]).await?;
    let [id, same] = [&first, &again].map(|it| it[0].header("idempotency-key"));
    ensure!(id.is_some() && id == same && first[0].body == again[0].body, "{first:?} {again:?}");

    let (second, last) = ((leader + 1) % 3, (leader + 2) % 3);
    drained(&cluster, last, "slow").await?;
    shell(&cluster, last, "swarm alert rule set no-quorum --for 1s").await?;
    cluster.node(second).kill()?;
    receiver.told("/fast", &["firing node-down", "firing no-quorum"]).await?;
    let shown = shell(&cluster, last, "swarm alert ls; swarm alert channel ls").await?;
    ensure!(shown.contains("reaches 1 of 3 voters") && shown.contains("slow"), "{shown}");
    cluster.node(second).restart()?;
    receiver.told("/fast", &["firing node-down", "firing no-quorum", "resolved no-quorum"]).await?;
    Ok(())
}

#[test]
async fn the_end_of_an_outage_is_sent_although_its_sender_has_restarted() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let receiver = Receiver::start(&cluster).await?;
    let channel = format!("swarm alert channel add hook webhook {}/hook", receiver.url);
    shell(&cluster, 0, &format!("{QUICK}; swarm alert rule set node-down --off; {channel}"))
        .await?;
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    receiver.told("/hook", &["firing no-quorum"]).await?;
    let file = cluster.nodes()[0].dir.join("quorum-alert.json");
    wait_until("the alert is stored", LONG, async || file.exists().then_some(())).await?;
    cluster.node(0).kill()?;
    for number in 0..3 {
        cluster.node(number).restart()?;
    }
    receiver.told("/hook", &["firing no-quorum", "resolved no-quorum"]).await?;
    wait_until("the alert is forgotten", LONG, async || (!file.exists()).then_some(())).await
}

#[test]
async fn failing_receivers_are_told_to_the_working_channel_and_shown_everywhere() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let receiver = Receiver::start(&cluster).await?;
    receiver.set("/bad", 503);
    receiver.set("/logs", 401);
    let script = format!(
        "{QUICK}; for it in channel sink; do swarm alert rule set $it-failing --for 1s; done
        for it in good bad; do swarm alert channel add $it webhook {url}/$it; done
        swarm log-sink create central loki {url}/logs",
        url = receiver.url
    );
    shell(&cluster, 0, &script).await?;
    create(&cluster, &spec::service("web", 1, &["sh", "-c", "echo began; exec sleep 9999"])?)
        .await?;
    let mut told = vec!["firing sink-failing", "firing channel-failing"];
    receiver.told("/good", &told).await?;
    for command in ["alert ls", "status", "doctor"] {
        let shown = shell(&cluster, 0, &format!("swarm {command} || true")).await?;
        ensure!(shown.contains("Log sink central") && shown.contains("Channel bad"), "{shown}");
    }

    receiver.set("/bad", 200);
    told.push("resolved channel-failing");
    receiver.told("/good", &told).await?;
    receiver.told("/bad", &["firing sink-failing", "resolved channel-failing"]).await?;
    shell(&cluster, 0, "swarm log-sink rm central").await?;
    told.push("resolved sink-failing");
    receiver.told("/good", &told).await.map(drop)
}

#[test]
async fn a_flapping_service_gives_two_messages_on_each_channel() -> Result<()> {
    let cluster = Cluster::start(1, 1).await?;
    let receiver = Receiver::start(&cluster).await?;
    let url = receiver.url.replace("//", "//me:hidden-word@");
    let script = format!(
        "{QUICK}; swarm alert rule set service-down --for 1h
        for it in webhook ntfy slack heartbeat; do swarm alert channel add $it $it {url}/$it; done
        for it in away picky; do echo {url}/$it | swarm alert channel add $it webhook -; done"
    );
    shell(&cluster, 0, &script).await?;
    receiver.set("/away", 503);
    receiver.set("/picky", 400);
    let crash = format!("echo '{HOSTILE}' >&2; exit 3");
    create(&cluster, &spec::service("web", 1, &["sh", "-c", &crash])?).await?;
    wait_until("a worker shows the cause", LONG, async || {
        let all: Vec<AlertEntry> = cluster.client(1).get("/v1/alerts").await.ok()?;
        let problem = &all.first()?.problem;
        (problem.exit_code == Some(3) && problem.last_line.as_deref() == Some(HOSTILE))
            .then_some(())
    })
    .await?;
    let told = receiver.told("/webhook", &["firing restarts"]).await?;
    ensure!(told[0].json()["commonAnnotations"]["last_line"] == HOSTILE, "{told:?}");
    ensure!(told[0].header("authorization").is_some(), "{told:?}");
    a_tenant_sees_and_changes_only_its_own(&cluster).await?;

    shell(&cluster, 0, "swarm service scale web=0").await?;
    let both = ["firing restarts", "resolved restarts"];
    receiver.told("/webhook", &both).await?;
    let (ntfy, slack) =
        (receiver.got("/ntfy", 200, 2).await?, receiver.got("/slack", 200, 2).await?);
    ensure!(
        ntfy[0].body.contains(HOSTILE) && ntfy[1].head.contains("title: [resolved] service web")
    );
    ensure!(slack[0].body.contains("&lt;!channel&gt;"), "{slack:?}");
    ensure!(receiver.got("/heartbeat", 200, 1).await?[0].head.starts_with("get "));
    drained(&cluster, 0, "picky").await?;
    let shown = shell(&cluster, 0, "swarm alert channel ls --format json").await?;
    ensure!(
        shown.contains("status 503")
            && shown.contains("not sent again")
            && !shown.contains("hidden"),
        "{shown}"
    );
    receiver.set("/away", 200);
    receiver.told("/away", &both).await?;
    shell(&cluster, 0, "cd $SWARM_DATA_DIR; grep -rqs picky .; ! grep -rs hidden-word .").await?;
    bad_input_is_refused(&cluster, &receiver.url).await?;
    the_page_works(&cluster, &receiver).await
}

async fn refused(cluster: &Cluster, line: &str, word: &str) -> Result<()> {
    let said = shell(cluster, 0, &format!("! {line}")).await?;
    ensure!(said.contains(word), "{line}: {said}");
    Ok(())
}

async fn a_tenant_sees_and_changes_only_its_own(cluster: &Cluster) -> Result<()> {
    let home = cluster.scratch().display();
    let user = format!("env -u SWARM_DATA_DIR HOME={home} XDG_CONFIG_HOME={home} swarm");
    let script = format!(
        "swarm namespace create shop; swarm update --api-listen on; code=$(swarm user invite dev)
        swarm grant add owner --to user:dev -n shop; {user} context add site $code
        swarm alert silence --service web --rule job-failed"
    );
    shell(cluster, 0, &script).await?;
    let alert = format!("{user} --context site alert");
    let lists = format!("{alert} ls --all; {alert} silence");
    let shown = shell(cluster, 0, &lists).await?;
    ensure!(!shown.contains("web"), "{shown}");
    for (line, word) in [
        ("silence --service web", "not found"),
        ("silence --service web -n default", "may not"),
        ("silence --all", "may not"),
        ("rule set restarts --off", "may not"),
        ("settings --log-lines off", "may not"),
        ("channel ls -n default", "may not"),
        ("channel test ntfy -n default", "may not"),
        ("channel test ntfy", "not found"),
    ] {
        refused(cluster, &format!("{alert} {line}"), word).await?;
    }
    let grant = |role| format!("swarm grant add {role} --to user:dev -n default; {lists}");
    shell(cluster, 0, "swarm role create blind --rule read:service,alert").await?;
    let shown = shell(cluster, 0, &grant("blind")).await?;
    ensure!(
        shown.contains("Service web") && shown.contains("default/web") && !shown.contains("FATAL"),
        "{shown}"
    );
    let end = format!(
        "{}; {alert} silence --service web --rule job-failed --end -n default",
        grant("operator")
    );
    let shown = shell(cluster, 0, &end).await?;
    ensure!(shown.contains("FATAL") && shown.matches("default/web").count() == 1, "{shown}");
    Ok(())
}

async fn bad_input_is_refused(cluster: &Cluster, url: &str) -> Result<()> {
    for (line, word) in [
        ("channel add ntfy ntfy http://HOST/a", "already exists"),
        ("channel add x ntfy http://HOST", "topic"),
        ("channel add x webhook ftp://HOST", "https://"),
        ("channel add x webhook $'http://HOST/a\\r\\nX: y'", "URL is invalid"),
        ("channel add x email smtp://HOST", "--from"),
        ("channel add x email smtp+insecure://a:b@HOST", "needs TLS"),
        ("channel test picky", "status 400"),
        ("channel rm x", "not found"),
        ("rule set node-down --service web --off", "not about services"),
        ("rule set disk-usage --threshold 101", "1 to 100"),
        ("settings --group 0s", "from 1s"),
        ("settings --url 'https://a|<b>'", "must look like"),
        ("silence --for 1h", "--service"),
        ("silence --all --for 400d", "366d"),
    ] {
        let line = line.replace("HOST", url.trim_start_matches("http://"));
        refused(cluster, &format!("swarm alert {line}"), word).await?;
    }
    Ok(())
}

async fn the_page_works(cluster: &Cluster, receiver: &Receiver) -> Result<()> {
    let page = page("docs/operate/alerts.md")?.replace("https://ntfy.example", &receiver.url);
    for lines in
        [commands(&page, "First steps")?, commands(&page, "Rules")?, commands(&page, "Silences")?]
    {
        shell(cluster, 0, &lines.join("\n")).await?;
    }
    ensure!(receiver.got("/site7", 200, 1).await?[0].head.contains("title: [test]"));
    let script = format!(
        "swarm alert channel add last webhook {}/last
        swarm backup create --plain - >/dev/null; ! swarm backup create --plain - >/dev/full",
        receiver.url
    );
    shell(cluster, 0, &script).await?;
    receiver.told("/last", &["firing backup-failed"]).await?;
    shell(cluster, 0, "swarm alert rule set disk-usage --on --threshold 1").await?;
    wait_until("both nodes report their disks", LONG, async || {
        let shown = shell(cluster, 1, "swarm alert ls").await.ok()?;
        (shown.matches("out of disk space").count() == 2).then_some(())
    })
    .await
}
