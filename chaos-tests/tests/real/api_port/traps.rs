//! Specs with which the owner of a tenant would get a part of a node, through all three APIs. The same commands
//! work in a privileged namespace, which shows that the policy is what refuses them.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};

use super::Office;

const STATE: &str = "for list in service volume config secret grant; do swarm $list ls -q; done; docker ps -aq; \
    swarm service inspect --format '{{json .Spec}}' web pod earlier; kubectl get deployments,quota -o name";

/// A request that no client would send, with the ids of another namespace's objects.
fn post(plural: &str, body: &Value) -> String {
    format!(
        "echo '{body}' | sed \"s/OTHER/$(cat container-id)/; s/SECRET/$(cat secret-id)/\" | curl -sk -d @- \
         --fail-with-body -H \"Authorization: Bearer $(cat token)\" https://10.66.0.1:2377/v1/{plural}/create"
    )
}

/// The command for a row, and whether it works in a privileged namespace.
fn command(way: &str, arguments: &str) -> Result<(String, bool)> {
    let line = match way {
        "create" => format!("swarm service create -d --replicas 0 --name $NAME {arguments} app:1"),
        "update" => format!("swarm service update -d {arguments} web"),
        "docker-create" => {
            format!("docker service create -d --replicas 0 --name $NAME {arguments} app:1")
        }
        "docker-update" => format!("docker service update -d {arguments} web"),
        "run" => format!("docker create --name $NAME {arguments} app:1 app"),
        "patch" => format!(
            "kubectl patch deploy pod -p '{{\"spec\": {{\"template\": {{\"spec\": {arguments}}}}}}}'"
        ),
        "pod" => format!(
            "kubectl create --validate=false -f - <<E\napiVersion: apps/v1\nkind: Deployment\n\
             metadata: {{name: $NAME}}\nspec: {{replicas: 0, selector: {{matchLabels: {{a: b}}}}, template: \
             {{metadata: {{labels: {{a: b}}}}, spec: {{containers: [{{name: c, image: 'app:1'}}], {arguments}}}}}}}\nE"
        ),
        "options" => {
            let standalone = json!({"Annotations": {"swarm.options": arguments}});
            let runtime = json!({"Container": {"Image": "app:1", "Network": "none", "Standalone": standalone}});
            post("containers", &json!({"Name": "forged", "TaskTemplate": {"Runtime": runtime}}))
        }
        "program" => {
            let runtime = json!({"Container": {"Image": "app:1", "Program": serde_json::from_str::<Value>(arguments)?}});
            post(
                "services",
                &json!({"Name": "forged", "Mode": {"Global": {}}, "TaskTemplate": {"Runtime": runtime}}),
            )
        }
        "plain" | "never" => arguments.to_owned(),
        other => bail!("{other} is no way"),
    };
    Ok((line, !matches!(way, "never" | "options" | "program")))
}

#[test(needs(SITE, KUBECTL, DOCKER, CURL))]
async fn each_trap_is_refused_and_changes_nothing() -> Result<()> {
    let it = Office::with_tenant(1, "--level privileged --allow bind=/srv/shop:ro").await?;
    for line in [
        "root grant add owner --to alice -n shop; root access-token create --for user:alice >token",
        "swarm service create -d --replicas 0 --name web app:1; kubectl create deploy pod --replicas 0 --image app:1",
        "swarm service create -d --replicas 0 --name earlier --cap-add SYS_ADMIN app:1",
        "swarm service update -d --cap-drop SYS_ADMIN earlier; root namespace update shop --level baseline",
        "root namespace create shop2; echo x | root -n shop2 secret create key - >secret-id",
        "root image import app.tar app:1",
        "env -i $(command -v docker) -H unix://$PWD/n0/docker.sock create app:1 app >container-id",
        &format!("({STATE}) >before"),
    ] {
        it.run(line).await?;
    }
    let table = std::fs::read_to_string("tests/real/api_port/traps.txt")?;
    let (mut wrong, mut controls) = (Vec::new(), Vec::new());
    for row in table.lines().filter(|it| !it.starts_with('#')) {
        let [ways, refusal, arguments] =
            <[&str; 3]>::try_from(row.splitn(3, " | ").collect::<Vec<_>>())
                .ok()
                .context(row.to_owned())?;
        for way in ways.split(' ') {
            let (line, is_control) = command(way, arguments)?;
            let line = format!("NAME=n{}; {line}", controls.len());
            wrong.extend(it.fails(&line, refusal).await.err());
            controls.extend(is_control.then_some(line));
        }
    }
    wrong.extend(it.run(&format!("({STATE}) | diff before -")).await.err());
    wrong.extend(
        it.fails("(swarm namespace ls; kubectl get namespaces) | grep shop2", "").await.err(),
    );
    it.run("root namespace update shop --level privileged").await?;
    for line in &controls {
        wrong.extend(it.run(line).await.err());
    }
    ensure!(
        wrong.is_empty(),
        "{}",
        wrong.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
    );
    Ok(())
}
