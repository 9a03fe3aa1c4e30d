//! The service of a life: the program `rows`, its client, and the three ways to deploy it.
//!
//! Each answer has all rows, so the client sees a loss at once, and without help from the product.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use swarm_chaos::real::servers;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::feature::Property as P;
use super::ledger::{Answer, Rows};
use super::machine::Machine;
use super::plan::Plan;

pub(super) const PORT: u16 = 30080;

/// The first process of a container ignores a signal for which it has no handler.
const SERVER: &str = r#"#!/bin/sh
    [ "$RELEASE" != broken ] || exit 1
    trap exit TERM; /bin/rows & wait $!"#;

/// Writes the image and the files for the deploys into `scratch`.
pub(super) fn write_files(plan: &Plan, scratch: &Path) -> Result<()> {
    let root = scratch.join("image");
    servers::create_root(&root, &[("bin/database", SERVER)])?;
    let rows = std::env::current_exe()?.with_file_name("rows");
    ensure!(rows.exists(), "{} is missing: build all programs of the workspace", rows.display());
    servers::add_program(&root, &rows.to_string_lossy())?;
    servers::pack(&root, &scratch.join("image.tar"))?;
    write_file(plan, scratch, false)
}

/// Writes the manifest or the Compose file. With `has_copies`, the Compose file asks for mirrored volumes.
pub(super) fn write_file(plan: &Plan, scratch: &Path, has_copies: bool) -> Result<()> {
    let file = if plan.has(P::Manifest) { manifest(plan) } else { compose(plan, has_copies) };
    Ok(fs::write(scratch.join("app.yaml"), file.to_string())?)
}

/// Each volume is mounted at its name.
pub(super) fn volumes(plan: &Plan) -> &'static [&'static str] {
    match (plan.has(P::AbsoluteFolder), plan.has(P::TwoVolumes)) {
        (true, _) => &[],
        (false, true) => &["data", "log"],
        (false, false) => &["data"],
    }
}

pub(super) fn service(plan: &Plan) -> &'static str {
    if plan.has(P::Compose) { "app_db" } else { "db" }
}

/// The size of a file that the database keeps rewriting.
fn ballast(plan: &Plan) -> &'static str {
    if plan.has(P::SlowBackups) { "1000000" } else { "1000" }
}

/// The command that creates or updates the service. The release `broken` exits at once.
pub(super) fn deploy(plan: &Plan, release: &str) -> String {
    if plan.has(P::CommandLine) {
        let mounts = String::from_iter(volumes(plan).iter().map(|it| format!(" -v {it}:/{it}")));
        return format!(
            "swarm $N service update -d --env-add RELEASE={release} db || swarm $N service create -d --name db \
             -e RELEASE={release} -e BALLAST={} -p {PORT}:8000{mounts} database:1 /bin/database",
            ballast(plan)
        );
    }
    let verb = if plan.has(P::Hub) {
        "fleet deploy app --detach --sites all -f"
    } else if plan.has(P::Compose) {
        "stack deploy -d app -c"
    } else {
        "apply -d -f"
    };
    format!(
        "sed s/@RELEASE/{release}/ $S/app.yaml >/mnt/app/app.yaml && swarm $N {verb} /mnt/app/app.yaml"
    )
}

/// The command that removes the service, but not its data.
pub(super) fn remove(plan: &Plan) -> &'static str {
    match (plan.has(P::Compose), plan.has(P::Manifest)) {
        _ if plan.has(P::Hub) => "swarm fleet rm app",
        (true, _) => "swarm $N stack rm app",
        (false, true) => "swarm $N apply --delete -f $S/app.yaml",
        (false, false) => "swarm $N service rm db",
    }
}

pub(super) fn rollback(plan: &Plan) -> &'static str {
    if plan.has(P::Hub) {
        "swarm fleet rollback --detach app"
    } else {
        "swarm $N stack rollback -d app"
    }
}

fn compose(plan: &Plan, has_copies: bool) -> Value {
    let options = if has_copies { json!({"copies": 2, "size": "32m"}) } else { json!({}) };
    let volume = |name: &&'static str| (*name, json!({"name": name, "driver_opts": options}));
    let mut mounts = Vec::from_iter(volumes(plan).iter().map(|it| format!("{it}:/{it}")));
    mounts.extend(plan.has(P::Folder).then(|| "./log:/log".to_owned()));
    mounts.extend(plan.has(P::AbsoluteFolder).then(|| "/mnt/db:/data".to_owned()));
    json!({
        "services": {"db": {
            "image": "database:1", "command": "/bin/database", "ports": [format!("{PORT}:8000")],
            "environment": {"RELEASE": "@RELEASE", "BALLAST": ballast(plan)}, "volumes": mounts,
        }},
        "volumes": Value::from_iter(volumes(plan).iter().map(volume)),
    })
}

fn manifest(plan: &Plan) -> Value {
    let each =
        |item: &dyn Fn(&str) -> Value| Vec::from_iter(volumes(plan).iter().map(|it| item(it)));
    let object = |version: &str, kind: &str, name: &str, spec: Value| {
        let metadata = json!({"name": name});
        json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})
    };
    let labels = json!({"app": "db"});
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "50Mi"}}});
    let deployment = json!({
        "selector": {"matchLabels": labels}, "strategy": {"type": "Recreate"},
        "template": {"metadata": {"labels": labels}, "spec": {
            "containers": [{
                "name": "db", "image": "database:1", "command": ["/bin/database"],
                "env": [{"name": "RELEASE", "value": "@RELEASE"}, {"name": "BALLAST", "value": ballast(plan)}],
                "volumeMounts": each(&|it| json!({"name": it, "mountPath": format!("/{it}")})),
            }],
            "volumes": each(&|it| json!({"name": it, "persistentVolumeClaim": {"claimName": it}})),
        }},
    });
    let port = json!({"type": "NodePort", "selector": labels, "ports": [{"port": 8000, "nodePort": PORT}]});

    let mut items = each(&|it| object("v1", "PersistentVolumeClaim", it, claim.clone()));
    items.push(object("apps/v1", "Deployment", "db", deployment));
    items.push(object("v1", "Service", "rows", port));
    json!({"apiVersion": "v1", "kind": "List", "items": items})
}

pub(super) fn runs_on(machine: &Machine) -> bool {
    machine.of_processes("cmdline").iter().any(|it| it == "/bin/sh\0/bin/database\0")
}

pub(super) fn parse_rows(text: &str) -> Rows {
    text.split(' ').flat_map(str::parse).collect()
}

/// The rows of all copies of the database below `dir`.
pub(super) fn rows_below(dir: &Path) -> Rows {
    let mut rows = parse_rows(&fs::read_to_string(dir.join("rows")).unwrap_or_default());
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|it| it.is_dir()) {
            rows.extend(rows_below(&entry.path()));
        }
    }
    rows
}

/// Sends a row from `machine` to its own published port, which also works behind a cut link.
pub(super) async fn insert(plan: &Plan, machine: &Machine, row: u32) -> Result<Answer> {
    let mut stream =
        machine.socket()?.connect(format!("{}:{PORT}", machine.address).parse()?).await?;
    stream.write_all(format!("{row:07}\n").as_bytes()).await?;
    let mut text = String::new();
    stream.read_to_string(&mut text).await?;

    let fields = Vec::from_iter(text.strip_suffix(",stored\n").context("not stored")?.split(','));
    let [writer, data, log] = fields[..] else { bail!("the answer is {text:?}") };
    let (rows, log) = (parse_rows(data), parse_rows(log));
    // A folder has no backups, so it may be ahead of a restored volume.
    let torn = if plan.has(P::Folder) { &rows - &log } else { &rows ^ &log };
    Ok(Answer { row, writer: writer.to_owned(), rows, torn })
}
