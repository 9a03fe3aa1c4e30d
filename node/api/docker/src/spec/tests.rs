//! Tests with specs as Docker's client sends them.

use std::collections::BTreeMap;

use swarm_model::container::Network;
use swarm_model::endpoint::{Balance, EndpointMode, EndpointSpec};
use swarm_model::fuzz::sample;
use swarm_model::id::ObjectId;
use swarm_model::mount::MountSource;
use swarm_model::probe::{Check, Probe, ProbeTiming};
use swarm_model::runtime::{ConfigReference, NetworkReference, RuntimeSpec};
use swarm_model::service::{self, ServiceMode};
use swarm_model::share::Share;
use swarm_model::update::{FailureAction, Order};

use super::{Client, Request, ServiceSpec, changed, empty, round_trip};
use crate::body::{Parsed, parse};
use crate::error::Error;
use crate::version::{NEWEST, Version};

/// `docker service create` with many options.
const WEB: &str = r#"{"Name":"web","Labels":{"a":"b"},"TaskTemplate":{"ContainerSpec":{"Image":"app:1",
    "Args":["httpd","-f"],"Env":["A=1","ON={{.Node.Hostname}}"],"Init":false,"Mounts":[
    {"Type":"volume","Source":"data","Target":"/data"},
    {"Type":"bind","Source":"/srv","Target":"/srv","ReadOnly":true}],"StopGracePeriod":1000000000,
    "Healthcheck":{"Test":["CMD-SHELL","test -e /x"],"Interval":5000000000,"Timeout":1000000000},
    "DNSConfig":{},"Secrets":[{"File":{"Name":"key","UID":"0","GID":"0","Mode":292},
    "SecretID":"0000000000000000000000007","SecretName":"key"}],
    "CapabilityAdd":["CAP_NET_ADMIN"]},"Resources":{"Limits":{"MemoryBytes":67108864,"NanoCPUs":500000000},
    "Reservations":{}},"RestartPolicy":{"Condition":"on-failure","Delay":5000000000,"MaxAttempts":0},
    "Placement":{"Constraints":["node.role == manager"]},"Networks":[{"Target":"shop","Aliases":["www"]}],
    "LogDriver":{"Name":"syslog"},"ForceUpdate":0},"Mode":{"Replicated":{"Replicas":3}},
    "UpdateConfig":{"Parallelism":2,"FailureAction":"pause","Monitor":5000000000,"MaxFailureRatio":0.07,
    "Order":"stop-first"},"EndpointSpec":{"Mode":"vip","Ports":[
    {"Protocol":"tcp","TargetPort":80,"PublishedPort":8080,"PublishMode":"host"}]}}"#;

fn client(version: Version, warnings: Vec<String>) -> Client {
    let network = (ObjectId::from_raw(5), "shop".to_owned());
    let id = network.0.to_string();
    let networks = [("shop".to_owned(), network.clone()), (id, network)].into();
    Client { version, networks, warnings }
}

/// Applies the request `body` to the spec `before`, for a client that uses API `version`. Returns the new spec and
/// the warnings.
fn sent(
    before: &service::ServiceSpec,
    body: &str,
    version: Version,
) -> Result<(service::ServiceSpec, Vec<String>), Error> {
    let Parsed { value, warnings } = parse::<ServiceSpec>(body.as_bytes())?;
    let mut client = client(version, warnings);
    let spec = changed(before, value, &mut client)?;
    Ok((spec, client.warnings))
}

fn created(body: &str) -> (service::ServiceSpec, Vec<String>) {
    sent(&empty("web").expect("a name"), body, NEWEST).expect("is valid")
}

#[test]
fn the_options_of_a_new_service_are_translated() {
    let (spec, warnings) = created(WEB);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].starts_with("TaskTemplate.LogDriver has no effect"), "{warnings:?}");
    assert_eq!(spec.mode, ServiceMode::Replicated { replicas: 3 });
    assert_eq!((spec.update.parallelism, spec.update.max_failure_permille), (2, 70));
    assert_eq!(spec.update.failure_action, Some(FailureAction::Pause));
    assert_eq!(spec.update.order, Some(Order::StopFirst));
    assert_eq!(spec.rollback, swarm_model::update::UpdatePolicy::default());
    let template = &spec.task_template;
    assert_eq!((template.stop_grace_ms, template.restart_policy.delay_ms), (1000, Some(5000)));
    assert_eq!(template.resources.limits.cpu.map(|cpu| cpu.0), Some(500));
    assert_eq!(template.placement.constraints[0].to_string(), "node.role==manager");
    let health = template.health.as_ref().expect("a probe");
    assert_eq!((health.interval_ms, health.timeout_ms), (5000, 1000));
    let container = template.runtime.container().expect("a container");
    assert!(container.new_privileges, "Docker's default");
    assert!(container.capability_add.contains("NET_ADMIN"));
    let program = &container.program;
    assert_eq!(program.env["ON"], "{{.Node.Hostname}}");
    assert_eq!(program.secrets[0].secret, ObjectId::from_raw(7));
    assert_eq!((program.networks[0].name.as_str(), program.networks[0].aliases.len()), ("shop", 1));
    assert!(matches!(&program.mounts[1].source, MountSource::Bind(bind) if bind.read_only));
    assert_eq!(spec.clone().declared().map(drop), Ok(()));
}

#[test]
fn a_health_check_keeps_an_interval_that_is_shorter_than_its_timeout() {
    let (spec, warnings) = created(
        r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"app:1",
        "Healthcheck":{"Test":["CMD","check"],"Interval":10000000000}}}}"#,
    );
    assert!(warnings.is_empty(), "{warnings:?}");
    let health = spec.task_template.health.as_ref().expect("a probe");
    assert_eq!((health.interval_ms, health.timeout_ms), (10_000, 30_000));
    assert!(health.docker_timing);
    assert_eq!(spec.validate(), Ok(()));
}

#[test]
fn a_health_check_without_a_test_changes_the_timing_of_the_images_check() {
    let body = |health: &str| {
        format!(
            r#"{{"Name":"web","TaskTemplate":{{"ContainerSpec":{{"Image":"app:1"{health}}}}}}}"#
        )
    };
    let timing = |spec: &service::ServiceSpec| {
        spec.task_template.runtime.container().and_then(|it| it.health_timing)
    };
    let (spec, warnings) = created(&body(r#","Healthcheck":{"StartPeriod":60000000000}"#));
    assert!(warnings.is_empty() && spec.task_template.health.is_none(), "{warnings:?}");
    let expected = ProbeTiming { start_period_ms: 60_000, ..ProbeTiming::default() };
    assert_eq!(timing(&spec), Some(expected));
    let after = |body: &str| timing(&sent(&spec, body, NEWEST).expect("is valid").0);
    assert_eq!(after(&round_trip::show(&spec, false).to_string()), Some(expected));
    assert_eq!(after(&body("")), None);
    let given = ProbeTiming { retries: 3, ..ProbeTiming::default() };
    assert_eq!(after(&body(r#","Healthcheck":{"Test":["CMD","check"],"Retries":3}"#)), Some(given));
}

#[test]
fn an_update_of_an_inheriting_health_check_gives_only_the_setting_that_it_names() {
    let (mut of_stack, _) = created(
        r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"app:1",
        "Healthcheck":{"Test":["CMD","check"]}}}}"#,
    );
    of_stack.labels.remove(round_trip::LABEL);
    let updated = |before: &service::ServiceSpec, field: &str, value: u64| {
        let mut shown = round_trip::show(before, true);
        shown["TaskTemplate"]["ContainerSpec"]["Healthcheck"][field] = value.into();
        sent(before, &shown.to_string(), NEWEST).expect("is valid").0
    };
    let given = |spec: &service::ServiceSpec| spec.task_template.runtime.container()?.health_timing;
    let none = ProbeTiming::default();

    let patient = updated(&of_stack, "Retries", 5);
    assert_eq!(given(&patient), Some(ProbeTiming { retries: 5, ..none }));
    for (before, retries) in [(&of_stack, 0), (&patient, 5)] {
        let slow = updated(before, "Interval", 30_000_000_000);
        assert_eq!(given(&slow), Some(ProbeTiming { interval_ms: 30_000, retries, ..none }));
    }
}

#[test]
fn a_service_without_options_has_the_defaults_of_swarm_but_pauses_a_failed_update() {
    let (spec, warnings) = created(
        r#"{"Labels":{},"TaskTemplate":{"ContainerSpec":{"Image":"app:1","Init":false,"DNSConfig":{}},
        "Resources":{"Limits":{},"Reservations":{}},"Placement":{},"ForceUpdate":0},
        "Mode":{"Replicated":{}},"EndpointSpec":{"Mode":"vip"},"Name":"web"}"#,
    );
    let mut expected = empty("web").expect("a name");
    if let RuntimeSpec::Container(container) = &mut expected.task_template.runtime {
        container.image = "app:1".to_owned();
    }
    expected.update.failure_action = Some(FailureAction::Pause);
    assert_eq!((spec, warnings), (expected, vec![]));
}

#[test]
fn an_omitted_failure_action_means_pause() {
    let body = |image: &str| {
        format!(r#"{{"Name":"web","TaskTemplate":{{"ContainerSpec":{{"Image":"{image}"}}}}}}"#)
    };
    let after =
        |before: &service::ServiceSpec, body: &str| sent(before, body, NEWEST).expect("is valid").0;
    let (paused, _) = created(&body("app:1"));
    assert_eq!(after(&paused, &body("app:1")), paused);
    let edit = [("/UpdateConfig/FailureAction", "rollback".into())];
    let chosen = after(&paused, &edited(&paused, &edit));
    assert_eq!(chosen.update.failure_action, Some(FailureAction::Rollback));
    assert_eq!(after(&chosen, &body("app:1")), paused);

    let mut native = paused.clone();
    native.update.failure_action = None;
    assert_eq!(after(&native, &body("app:1")), paused);
    assert_eq!(after(&native, &body("app:2")).update, paused.update);
    let edit = [("/TaskTemplate/ContainerSpec/Image", "app:2".into())];
    assert_eq!(after(&native, &edited(&native, &edit)).update, native.update);

    let (job, _) = created(
        r#"{"Name":"web","Mode":{"GlobalJob":{}},"TaskTemplate":{"ContainerSpec":{"Image":"app:1"}}}"#,
    );
    assert_eq!(job.update.failure_action, None, "a job has no updates");
}

const BIND: &str = r#"{"Type":"bind","Source":"/srv/db","Target":"/d"}"#;
const VOLUME: &str = r#"{"Type":"volume","Source":"data","Target":"/d"}"#;

/// A spec as `docker stack deploy` sends it. `update` is the JSON of `UpdateConfig`.
fn mounting(mount: &str, update: &str) -> String {
    format!(
        r#"{{"Name":"web","UpdateConfig":{update},
        "TaskTemplate":{{"ContainerSpec":{{"Image":"app:1","Mounts":[{mount}]}}}}}}"#
    )
}

#[test]
fn a_default_order_is_shown_only_on_request_and_a_sent_order_is_stored() {
    for (mount, default) in [("", "start-first"), (BIND, "stop-first"), (VOLUME, "stop-first")] {
        let (plain, _) = created(&mounting(mount, "null"));
        assert_eq!((plain.update.order, plain.rollback.order), (None, None), "{mount}");
        let inspected = round_trip::show(&plain, true);
        assert_eq!(inspected["UpdateConfig"]["Order"], default, "{mount}");
        assert_eq!(inspected["RollbackConfig"]["Order"], default, "{mount}");

        let mut shown = round_trip::show(&plain, false);
        assert_eq!(sent(&plain, &shown.to_string(), NEWEST).expect("is valid").0, plain, "{mount}");
        for order in [Order::StartFirst, Order::StopFirst] {
            shown["UpdateConfig"]["Order"] = order.to_string().into();
            let (after, _) = sent(&plain, &shown.to_string(), NEWEST).expect("is valid");
            assert_eq!(after.update.order, Some(order), "{mount}");
            let (again, _) = sent(&after, &mounting(mount, "null"), NEWEST).expect("is valid");
            assert_eq!(again.update.order, None, "{mount}");
        }
    }
}

#[test]
fn parent_directories_in_mount_paths_are_resolved() {
    let with_parents = r#"{"Type":"bind","Source":"/srv/app/../db","Target":"/a/../d"}"#;
    assert_eq!(created(&mounting(with_parents, "null")), created(&mounting(BIND, "null")));
}

/// Services with settings that Docker does not have.
fn own_services() -> Vec<service::ServiceSpec> {
    let (mut web, _) = created(WEB);
    web.min_available = Some(Share::Count(1));
    web.endpoint = EndpointSpec { mode: EndpointMode::Dnsrr, balance: Balance::Near };
    web.update.canary = Some(Share::Count(1));
    web.task_template.ready = Some(Probe::new(Check::Tcp { port: 80 }));
    web.task_template.placement.preferences = vec!["binpack".parse().expect("a goal")];
    let program = web.task_template.runtime.program_mut();
    program.configs = vec![ConfigReference {
        config: ObjectId::from_raw(9),
        name: "page".to_owned(),
        target: "/page".to_owned(),
        uid: Some(0),
        gid: None,
        mode: 0o444,
        version: Some(swarm_model::meta::Version(4)),
    }];
    let mut probed = web.clone();
    probed.task_template.health = Some(Probe::new(Check::Http { path: "/".into(), port: 80 }));
    let mut alone = web.clone();
    if let RuntimeSpec::Container(container) = &mut alone.task_template.runtime {
        container.program.networks.clear();
        container.network = Some(Network::None);
        container.no_healthcheck = true;
    }
    alone.task_template.health = None;
    let of_host = [ServiceMode::Replicated { replicas: 2 }, ServiceMode::Global {}];
    let of_host = of_host.into_iter().map(sample::service);
    [web, probed, alone, sample::job()].into_iter().chain(of_host).collect()
}

#[test]
fn a_spec_that_is_sent_back_changes_nothing() {
    for before in own_services() {
        let shown = ServiceSpec::of(&before);
        let text = serde_json::to_string(&shown).expect("serializes");
        for version in [NEWEST, Version(1, 41), Version(1, 24)] {
            let after = sent(&before, &text, version).expect("is valid");
            assert_eq!(after, (before.clone(), vec![]), "{text}");
        }
    }
}

#[test]
fn a_service_of_another_client_keeps_its_settings_over_several_round_trips() {
    for before in own_services() {
        let mut spec = before.clone();
        for _ in 0..3 {
            let request = Request::new(round_trip::show(&spec, false), "").expect("is a spec");
            let networks = client(NEWEST, Vec::new()).networks;
            spec = request.apply(Some(&spec), NEWEST, networks).expect("is valid").0;
            assert_eq!(
                service::ServiceSpec { labels: before.labels.clone(), ..spec.clone() },
                before
            );
        }
    }
}

/// The body of an update: the current spec with `edits` applied.
fn edited(before: &service::ServiceSpec, edits: &[(&str, serde_json::Value)]) -> String {
    let mut shown = serde_json::to_value(ServiceSpec::of(before)).expect("serializes");
    for (path, value) in edits {
        *shown.pointer_mut(path).expect(path) = value.clone();
    }
    shown.to_string()
}

#[test]
fn a_change_keeps_the_settings_that_docker_does_not_have() {
    let before = own_services().remove(0);
    let edits = [
        ("/Mode/Replicated/Replicas", 5.into()),
        ("/UpdateConfig/Parallelism", 4.into()),
        ("/TaskTemplate/ContainerSpec/Env", vec!["A={{x}}"].into()),
    ];
    let (after, _) = sent(&before, &edited(&before, &edits), NEWEST).expect("is valid");
    let mut expected = before.clone();
    expected.mode = ServiceMode::Replicated { replicas: 5 };
    expected.update.parallelism = 4;
    let braces = r#"{{"{{"}}x}}"#.to_owned();
    expected.task_template.runtime.program_mut().env = BTreeMap::from([("A".to_owned(), braces)]);
    assert_eq!(after, expected);
}

#[test]
fn an_early_client_does_not_reset_what_it_does_not_know() {
    let mut before = own_services().remove(0);
    if let RuntimeSpec::Container(container) = &mut before.task_template.runtime {
        container.new_privileges = false;
    }
    let mut shown = serde_json::to_value(ServiceSpec::of(&before)).expect("serializes");
    let container = shown.pointer_mut("/TaskTemplate/ContainerSpec").expect("is there");
    container["Privileges"] = serde_json::Value::Null;
    let after = |version| sent(&before, &shown.to_string(), version).map(|(spec, _)| spec);
    assert_eq!(after(Version(1, 41)), Ok(before.clone()));
    let after = after(NEWEST).expect("is valid");
    assert!(after.task_template.runtime.container().is_some_and(|it| it.new_privileges));
}

#[test]
fn what_swarm_does_not_have_is_refused_or_named() {
    let refused = |body: &str, word: &str| {
        let error = sent(&empty("web").expect("a name"), body, NEWEST).expect_err(word);
        assert!(error.message.contains(word), "{}", error.message);
    };
    let container = |fields: &str| {
        format!(r#"{{"Name":"web","TaskTemplate":{{"ContainerSpec":{{{fields}}}}}}}"#)
    };
    refused(&container(r#""Mounts":[{"Type":"npipe","Target":"/a"}]"#), "npipe is not supported");
    let nfs = r#""Mounts":[{"Type":"volume","Source":"a","Target":"/a","VolumeOptions":
        {"DriverConfig":{"Options":{"type":"nfs"}}}}]"#;
    refused(&container(nfs), "device is missing");
    refused(&container(r#""Env":["A={{.Node.Platform}}"]"#), "unknown");
    refused(
        r#"{"Name":"web","TaskTemplate":{"Networks":[{"Target":"lan"}]}}"#,
        "network lan not found",
    );
    refused(r#"{"Name":"web","TaskTemplate":{"Runtime":"plugin"}}"#, "not supported");
    let mut process = sample::service(ServiceMode::Global {});
    process.task_template.runtime.program_mut().command = vec!["/bin/web".to_owned()];
    let edit = [("/TaskTemplate/ContainerSpec/Image", "nginx".into())];
    let error = sent(&process, &edited(&process, &edit), NEWEST).expect_err("runs on the host");
    assert!(error.message.contains("host program"), "{}", error.message);
}

#[test]
fn a_service_without_networks_is_isolated_unless_it_already_shares_that_of_its_node() {
    const PLAIN: &str = r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"app:1"}}}"#;
    let shares = |before: &service::ServiceSpec| {
        let (spec, _) = sent(before, PLAIN, NEWEST).expect("is valid");
        assert!(ServiceSpec::of(&spec).task_template.networks.is_empty());
        spec.task_template.shares_node_network()
    };
    let host = r#"{"Name":"web","TaskTemplate":{"Networks":[{"Target":"host"}]}}"#;
    let mut plain = created(PLAIN).0;
    assert!(!shares(&plain) && !shares(&created(WEB).0) && !shares(&created(host).0));
    plain.task_template.runtime.program_mut().networks.clear();
    assert!(shares(&plain));
}

#[test]
fn networks_are_joined_by_name_and_kept_by_id() {
    let (spec, _) = created(WEB);
    let shown = ServiceSpec::of(&spec);
    let id = ObjectId::from_raw(5);
    assert_eq!(shown.task_template.networks[0].target, id.to_string());
    let host = r#"{"Name":"web","TaskTemplate":{"Networks":[{"Target":"host"}]}}"#;
    let (spec, _) = created(host);
    let container = spec.task_template.runtime.container().expect("a container");
    assert_eq!(container.network, Some(Network::Host));
    let by_name = r#"{"Name":"web","Networks":[{"Target":"shop"}]}"#;
    let (spec, _) = created(by_name);
    let joined = NetworkReference {
        network: id,
        name: "shop".to_owned(),
        aliases: Vec::new(),
        address: None,
    };
    assert_eq!(spec.task_template.runtime.program().networks, [joined]);
    let (spec, warnings) = created(r#"{"Name":"web","EndpointSpec":{"Mode":"dnsrr"}}"#);
    assert_eq!((spec.endpoint.mode, warnings), (EndpointMode::Dnsrr, vec![]));
}

#[test]
fn index_on_labels_is_translated_and_other_expressions_cause_a_warning() {
    let body = r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"app:1",
        "Env":["A={{index .Service.Labels \"a.b\"}}","B={{- .Task.Slot -}}"]}}}"#;
    let (spec, warnings) = created(body);
    assert_eq!(spec.task_template.runtime.program().env["A"], "{{.Service.Labels.a.b}}");
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].starts_with("Env B: the template is not expanded"), "{warnings:?}");
    assert_eq!(sent(&spec, body, NEWEST).expect("is valid").0, spec);
}

#[test]
fn an_unchanged_health_check_of_an_older_version_replaces_no_task() {
    let body = |retries: u32| {
        let check = format!(r#""Healthcheck":{{"Test":["CMD","check"],"Retries":{retries}}}"#);
        format!(
            r#"{{"Name":"web","TaskTemplate":{{"ContainerSpec":{{"Image":"app:1",{check}}}}}}}"#
        )
    };
    let (new, _) = created(&body(5));
    let mut old = new.clone();
    if let RuntimeSpec::Container(it) = &mut old.task_template.runtime {
        assert!(it.health_timing.take().is_some());
    }
    let after = |retries| sent(&old, &body(retries), NEWEST).expect("is valid").0.task_template;
    assert_eq!(after(5), old.task_template);
    assert_eq!(after(6), created(&body(6)).0.task_template);
    for (mut declared, expect) in [(new.task_template, &old.task_template), (after(6), &after(6))] {
        declared.keep_health_timing(&old.task_template);
        assert_eq!(declared, *expect);
    }
}
