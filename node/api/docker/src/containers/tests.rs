//! Tests the round trip from the body of `create` through a template to the response of `inspect`.

use serde_json::{Value, json};
use swarm_model::task_template::TaskTemplate;
use swarm_node::api::types::{ContainerEntry, ImageDetails};

use super::request::Request;
use super::{details, list, template};
use crate::body;

fn made(mut request: Value) -> Result<(TaskTemplate, Vec<String>), String> {
    request["Image"] = json!("app");
    let image = json!({
        "ID": "sha256:0123",
        "RepoTags": ["app:latest"],
        "RepoDigests": [],
        "Platforms": [],
        "Size": 1,
        "Layers": [],
        "Config": { "Entrypoint": ["/init"], "Cmd": ["serve"], "Env": ["A=1", "B=2"], "ExposedPorts": { "80/tcp": {} },
            "Labels": { "of": "image" }, "Healthcheck": { "Test": ["CMD", "check"], "Retries": 7 } },
    });
    let image: ImageDetails = serde_json::from_value(image).expect("is an image");
    let mut request = body::parse::<Request>(request.to_string().as_bytes()).expect("is a request");
    let template = template::from_request(&request.value, &image, &mut request.warnings);
    Ok((template.map_err(|error| error.message)?, request.warnings))
}

fn entry(request: Value) -> ContainerEntry {
    let zero = "0".repeat(25);
    let entry = json!({
        "ID": zero,
        "Name": "shop-web-1",
        "ServiceID": zero,
        "ServiceName": "shop-web-1",
        "NodeID": zero,
        "CreatedAt": "2026-01-01T00:00:00Z",
        "TaskTemplate": made(request).expect("is valid").0,
        "State": "created",
        "ExitCode": 0, "Restarts": 0, "Addresses": {},
    });
    serde_json::from_value(entry).expect("is an entry")
}

#[test]
fn the_image_completes_the_request_as_in_docker() {
    for (request, pointer, expected) in [
        (json!({}), "/Args", json!(["serve"])),
        (json!({ "Cmd": ["{{.Name}}"] }), "/Args", json!(["{{.Name}}"])),
        (json!({ "Entrypoint": ["sh"] }), "/Args", json!([])),
        (json!({ "Entrypoint": [""], "Cmd": ["ls"] }), "/Path", json!("ls")),
        (json!({ "Env": ["B=3", "UNSET"] }), "/Config/Env", json!(["A=1", "B=3"])),
        (json!({ "Labels": { "a": "b" } }), "/Config/Labels", json!({ "a": "b", "of": "image" })),
        (
            json!({ "Healthcheck": { "Interval": 2_000_000_000 } }),
            "/Config/Healthcheck/Retries",
            json!(7),
        ),
        (json!({}), "/Image", json!("sha256:0123")),
        (
            json!({ "HostConfig": { "RestartPolicy": { "Name": "always" } } }),
            "/HostConfig/RestartPolicy/Name",
            json!("always"),
        ),
        (
            json!({ "HostConfig": { "PublishAllPorts": true } }),
            "/HostConfig/PortBindings/80~1tcp/0/HostPort",
            json!(""),
        ),
        (
            json!({ "HostConfig": { "CpuQuota": 50_000 } }),
            "/HostConfig/NanoCpus",
            json!(500_000_000),
        ),
    ] {
        assert_eq!(
            details::to_docker(&entry(request.clone())).pointer(pointer),
            Some(&expected),
            "{request}"
        );
    }
}

#[test]
fn containers_have_dockers_defaults() {
    let container = |host: Value| {
        json!(made(json!({ "HostConfig": host })).expect("is valid").0)["Runtime"]["Container"]
            .clone()
    };
    assert_eq!(container(json!({}))["NewPrivileges"], true);
    assert_eq!(container(json!({ "SecurityOpt": ["no-new-privileges"] }))["NewPrivileges"], false);
    let no_exec = |options| {
        container(json!({
            "Tmpfs": { "/run": options },
        }))["Program"]["Mounts"][0]["Source"]["Tmpfs"]["NoExec"]
            .clone()
    };
    assert_eq!([no_exec(""), no_exec("exec")], [true, false]);
}

#[test]
fn what_is_not_honoured_is_named() {
    let (_, warnings) = made(json!({
        "HostConfig": { "PidMode": "host", "MemorySwappiness": -1, "ConsoleSize": [0, 0] },
    }))
    .expect("is valid");
    assert_eq!(warnings, ["HostConfig.PidMode has no effect: swarm has no such setting"]);
    for (host, said) in [
        (
            json!({ "PortBindings": { "80/tcp": [{ "HostIp": "127.0.0.1", "HostPort": "80" }] } }),
            "not at 127.0.0.1 alone",
        ),
        (json!({ "PortBindings": { "80/sctp": [{}] } }), "tcp and udp"),
        (json!({ "RestartPolicy": { "Name": "sometimes" } }), "unknown policy"),
        (json!({ "SecurityOpt": ["no-new-privileges=maybe"] }), "invalid --security-opt"),
        (json!({ "Binds": ["data:/data:fast"] }), "\"fast\""),
    ] {
        assert!(made(json!({ "HostConfig": host })).is_err_and(|why| why.contains(said)), "{said}");
    }
}

#[test]
fn filters_select_by_name_label_and_image() {
    let entry = entry(json!({}));
    for (key, yes, no) in [
        ("name", "web", "^web"),
        ("name", "^/shop-web-1$", "^shop-web$"),
        ("label", "of=image", "of=client"),
        ("ancestor", "app:latest", "app:2"),
        ("status", "created", "exited"),
    ] {
        assert_eq!(
            [yes, no].map(|value| list::matches(&entry, key, value)),
            [Some(true), Some(false)],
            "{key}"
        );
    }
}
