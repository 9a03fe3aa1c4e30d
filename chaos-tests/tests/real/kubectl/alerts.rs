//! The problems of pods.

use anyhow::Result;

use super::manifests::{IDLE, workload};
use super::node::with_node;

#[test(needs(SITE, KUBECTL))]
fn a_crash_loop_and_a_deleted_secret_are_problems() -> Result<()> {
    with_node(|node| {
        node.run("swarm alert settings --group 1s")?;
        node.run("kubectl create secret generic db --from-literal a=1 --from-literal b=2")?;
        let from = |name, optional| {
            format!("{{secretKeyRef: {{name: {name}, key: a, optional: {optional}}}}}")
        };
        let (db, other) = (from("db", false), from("other", true));
        let reader =
            format!("{IDLE}, env: [{{name: A, valueFrom: {db}}}, {{name: B, valueFrom: {other}}}]");
        let objects = [
            workload("Deployment", "web", &reader, ""),
            workload("Deployment", "crash", "args: [sh, -c, 'exit 3']", ""),
        ];
        node.apply(&objects.concat(), "created")?;
        node.rolled_out("deploy/web")?;
        let list = "swarm alert ls --no-trunc";
        node.soon_says(list, "crash is down.*exit code 3")?;
        node.run("! swarm alert ls | grep web")?;

        node.refuses("swarm secret rm db.a", "in use by service web")?;
        node.patch("secret/db", r#"{"data":{"a":null}}"#)?;
        node.soon_says(list, "web could not start again.*key a of Secret db no longer exists")?;
        node.delete("secret/db")?;
        node.soon_says(list, "web could not start again[^k]*Secret db no longer exists")
    })
}
