//! The channels of a tenant, in a network without a way out.

use anyhow::{Result, ensure};

use super::receiver::QUICK;
use crate::federation::lab::Lab;

const RECEIVER: &str = "#!/bin/sh\necho \"$QUERY_STRING $(head -c $CONTENT_LENGTH)\" >>../told
    printf 'Status: 200 OK\\r\\n\\r\\n'";

#[test(needs(SITE, NFT))]
async fn a_tenants_channel_gets_its_alerts_and_reaches_only_outside_addresses() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let node = &lab.hub;
    lab.file("hook", RECEIVER)?;
    node.run("install -D hook cgi-bin/hook; touch told").await?;
    node.on_gateway("ip addr add 192.168.77.1/32 dev br0")?;
    let serve = "/bin/busybox httpd -f -p 8099";
    let _inside = node.command(0, &format!("exec {serve}"))?.spawn()?;
    let outside = format!("exec nsenter {} {serve}", node.enter("switch"));
    let _outside = node.command(0, &outside)?.spawn()?;
    node.run(&format!("{QUICK}; swarm namespace create shop")).await?;
    let add = |place: &str, name: &str, host: &str| {
        format!(
            "swarm {place} alert channel add {name} webhook http://{host}:8099/cgi-bin/hook?{name}"
        )
    };
    node.run(&add("-n shop", "own", "192.0.2.254")).await?;
    node.shows("swarm -n shop alert channel test own", "has accepted").await?;

    let mail = "--from a@example.org --to b@example.org";
    for host in ["127.0.0.1", "localhost", "192.0.2.1", "192.168.77.1"] {
        node.run(&add("", "admin", host)).await?;
        node.shows("swarm alert channel test admin", "has accepted").await?;
        node.run("swarm alert channel rm admin").await?;
        for target in [
            format!("webhook http://{host}:8099/cgi-bin/hook?closed"),
            format!("email smtp+insecure://{host}:8099 {mail}"),
            format!("email smtp://a:b@192.0.2.254:8099?token-url=https://{host}:8099/ {mail}"),
        ] {
            let channel = "swarm -n shop alert channel";
            let script = format!(
                "if {channel} add closed {target} 2>&1; then {channel} test closed 2>&1 || true; {channel} rm closed; fi"
            );
            let said = node.run(&script).await?;
            ensure!(said.contains("may not connect to a node or a private"), "{target}: {said}");
        }
    }

    node.image("app:1", "exit 0", 0).await?;
    node.run(
        "swarm image save app:1 >app.tar; swarm -n shop image load <app.tar
        nowhere='-d --constraint node.labels.none==1 app:1 /bin/app'
        swarm service create --name private $nowhere; swarm -n shop service create --name web $nowhere",
    )
    .await?;
    let told = node.shows("cat told", "Service shop/web").await?;
    ensure!(!told.contains("private") && !told.contains("closed"), "{told}");
    Ok(())
}

#[test(needs(SITE, NFT))]
async fn status_and_doctor_show_the_problems_of_all_namespaces() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let node = &lab.hub;
    node.image("app:1", "exec /bin/busybox sleep 9999", 0).await?;
    node.run(
        "swarm namespace create shop; swarm image save app:1 >app.tar; swarm -n shop image load <app.tar
        swarm -n shop service create --name db --update-monitor 100ms -v data:/data app:1 /bin/app
        swarm service create --name own --update-monitor 100ms -v data:/data app:1 /bin/app
        swarm volume update --all --backup-to $PWD/missing",
    )
    .await?;
    let problem = "The backup of volume shop/data has a problem";
    for command in ["alert ls", "status", "doctor", "-n default status"] {
        node.shows(&format!("swarm {command} || true"), problem).await?;
    }
    node.shows("swarm status", "no backup of volume data, volume data (-n shop)").await?;
    let narrow = node.run("swarm -n default alert ls").await?;
    ensure!(!narrow.contains("shop/data"), "{narrow}");

    node.run("swarm volume update --all --backup-off").await?;
    node.shows("swarm -n shop status", "`swarm volume update --all --backup-to").await.map(drop)
}
