//! Pages of lists, and watches that begin at the revision of a list.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::UnixStream;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::api::{JSON, select};
use super::manifests::object;
use super::node::{Node, with_node};
use super::shell::matches;

#[test(needs(SITE, KUBECTL))]
fn pages_and_watches_continue_at_the_revision_of_their_list() -> Result<()> {
    with_node(|node| {
        all_pages_show_the_objects_as_they_were_at_the_first(node)?;
        a_watch_gets_the_changes_since_its_list(node)?;
        node.delete("configmap --all")?;
        node.has_no_native("config")
    })
}

fn all_pages_show_the_objects_as_they_were_at_the_first(node: &Node) -> Result<()> {
    let list = |query: &str| format!("/api/v1/namespaces/paged/configmaps?{query}");
    let maps =
        ["a", "b", "c", "d", "e"].map(|it| object("v1", "ConfigMap", it, "data: {word: old}"));
    node.write("maps.yaml", maps.concat())?;
    node.run("kubectl create namespace paged; kubectl create -n paged -f maps.yaml")?;
    let get = "kubectl get configmaps -n paged --chunk-size 2 --field-selector metadata.name!=kube-root-ca.crt";
    let names = "^configmap/a configmap/b configmap/c configmap/d configmap/e$";
    node.says(&format!("{get} -o name | xargs"), names)?;
    node.says(&format!("{get} | xargs"), r"^NAME DATA AGE( [a-e] 1 \S+){5}$")?;

    let token = node.field(&list("limit=2"), "/metadata/continue")?;
    node.delete("configmap -n paged c")?;
    node.run("kubectl create configmap -n paged cc --from-literal word=new")?;
    node.patch("configmap -n paged d", r#"{"data": {"word": "new"}}"#)?;
    let others =
        "metadata.name!=a,metadata.name!=b,metadata.name!=e,metadata.name!=kube-root-ca.crt";
    for (query, names, words, has_more) in [
        (format!("limit=2&continue={token}"), "c d", "old old", true),
        (
            format!("limit=3&continue={token}&fieldSelector=metadata.name!=kube-root-ca.crt"),
            "c d e",
            "old old old",
            false,
        ),
        (format!("limit=2&fieldSelector={others}"), "cc d", "new new", false),
    ] {
        let page = node.object(&list(&query))?;
        ensure!(select(&page, "/items/*/metadata/name").join(" ") == names, "{query}: {page}");
        ensure!(select(&page, "/items/*/data/word").join(" ") == words, "{query}: {page}");
        ensure!(page["metadata"]["continue"].is_string() == has_more, "{query}: {page}");
    }
    let raw = |query| format!("kubectl get --raw '{}'", list(query));
    // A token of revision 1: `[1,["","",""]]` in Base64.
    node.refuses(&raw("continue=WzEsWyIiLCIiLCIiXV0"), "Expired.*too old")?;
    node.refuses(&raw("continue=x"), "not a valid value of continue")?;
    node.delete("namespace paged")
}

fn watch(query: &str) -> String {
    format!("kubectl get --raw '/api/v1/namespaces/default/configmaps?watch=true&{query}'")
}

/// Checks the type and the name of each event of a short watch. Returns the events.
fn check(node: &Node, query: &str, expected: &str) -> Result<String> {
    let events = node.run(&watch(&format!("timeoutSeconds=1&{query}")))?;
    let mut words = Vec::new();
    for line in events.lines() {
        let event: Value = serde_json::from_str(line)?;
        words.extend([select(&event, "/type"), select(&event, "/object/metadata/name")].concat());
    }
    ensure!(words.join(" ") == expected, "{query}: {words:?}, not {expected}");
    Ok(events)
}

fn a_watch_gets_the_changes_since_its_list(node: &Node) -> Result<()> {
    let map = |name| object("v1", "ConfigMap", &format!("{name}, labels: {{group: a}}"), "");
    node.apply(&["gone", "kept", "moved"].map(map).concat(), "created")?;
    let version = node.field("configmaps", "/metadata/resourceVersion")?;
    node.delete("configmap gone --wait=false")?;
    node.run("kubectl label configmap moved group=b --overwrite")?;
    node.run("kubectl create configmap new")?;
    let since = format!("resourceVersion={version}");
    check(node, &since, "DELETED gone MODIFIED moved ADDED new")?;
    let selected = format!("{since}&labelSelector=group%3Da&allowWatchBookmarks=true");
    check(node, &selected, "DELETED gone DELETED moved BOOKMARK")?;
    let initial =
        "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let all = check(
        node,
        &format!("{initial}&labelSelector=group"),
        "ADDED kept ADDED moved BOOKMARK BOOKMARK",
    )?;
    matches(&all, "k8s.io/initial-events-end")?;
    node.says_all(&watch("resourceVersion=1"), &[r#""code":410"#, r#""reason":"Expired""#])?;
    node.refuses(&watch("resourceVersion=x"), "not a resourceVersion")
}

#[test(needs(SITE, KUBECTL))]
fn an_unread_list_keeps_its_revision_until_the_feed_drops_it() -> Result<()> {
    with_node(|node| {
        let change = |rounds: std::ops::Range<u32>| {
            for (round, number) in rounds.flat_map(|it| (10..40).map(move |own| (it, own))) {
                let (name, third) = (format!("m{number}"), (number % 3 == 0).to_string());
                let map = json!({"apiVersion": "v1", "kind": "ConfigMap",
                    "metadata": {"name": name, "labels": {"third": third}},
                    "data": {"round": round.to_string(), "fill": "x".repeat(200_000)}});
                let (method, target) = match round {
                    0 => ("POST", "configmaps".to_owned()),
                    _ => ("PUT", format!("configmaps/{name}")),
                };
                let answer = node.send(method, &target, JSON, map.to_string().as_bytes())?;
                ensure!(answer.contains("resourceVersion"), "{answer}");
            }
            anyhow::Ok(())
        };
        let begin = || {
            let mut socket = BufReader::new(UnixStream::connect(node.path("n0/kube.sock"))?);
            let path = "/api/v1/namespaces/default/configmaps?labelSelector=third=false";
            write!(socket.get_mut(), "GET {path} HTTP/1.0\r\n\r\n")?;
            socket.by_ref().lines().map_while(Result::ok).find(String::is_empty);
            anyhow::Ok(socket)
        };
        change(0..1)?;
        let (slow, too_slow) = (begin()?, begin()?);
        change(1..2)?;
        let list: Value = serde_json::from_reader(slow)?;
        ensure!(select(&list, "/items/*/data/round") == ["0"; 20]);
        change(2..6)?;
        ensure!(serde_json::from_reader::<_, Value>(too_slow).is_err_and(|it| it.is_eof()));
        Ok(())
    })
}
