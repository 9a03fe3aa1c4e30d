//! A request that creates or updates a service, from its JSON to the native spec. Pure.

use serde_json::Value;
use swarm_model::service;

use super::types::ServiceSpec;
use super::{Client, Networks, changed, empty, round_trip, stored};
use crate::body::{self, Parsed};
use crate::error::Error;
use crate::version::Version;

/// The spec that a client has sent.
#[derive(Debug)]
pub(crate) struct Request {
    /// The spec in the form that Docker's daemon would store.
    sent: Value,
    /// The fields that have an effect.
    pub(crate) wanted: ServiceSpec,
    warnings: Vec<String>,
    /// Whether the client expects to read the image back with a digest. Docker's command line adds the digest
    /// itself, and relies on it to keep the image in later updates. Here, the cluster adds it instead.
    expects_digest: bool,
}

impl Request {
    /// Reads a body. `agent` is the header `User-Agent`.
    ///
    /// # Errors
    /// When the body is not a spec.
    pub(crate) fn new(body: Value, agent: &str) -> Result<Self, Error> {
        let sent = stored::request(body);
        let Parsed { value: wanted, warnings } = body::parse(sent.to_string().as_bytes())?;
        Ok(Self { sent, wanted, warnings, expects_digest: agent.starts_with("Docker-Client/") })
    }

    /// Applies the request to the service `before`, or to a new service. Returns the spec with the warnings.
    ///
    /// # Errors
    /// When a value is invalid or unsupported.
    pub(crate) fn apply(
        mut self,
        before: Option<&service::ServiceSpec>,
        version: Version,
        networks: Networks,
    ) -> Result<(service::ServiceSpec, Vec<String>), Error> {
        round_trip::forget_newer(&mut self.sent, version);
        let mut client = Client { version, networks, warnings: self.warnings };
        // Version 0.6.0 only echoed the log driver. Scaling such a service must not replace its tasks.
        let driver = |spec: &Value| spec.pointer("/TaskTemplate/LogDriver").cloned();
        if let Some(before) =
            before.filter(|it| driver(&round_trip::show(it, false)) == driver(&self.sent))
        {
            self.wanted.task_template.log_driver = ServiceSpec::of(before).task_template.log_driver;
        }
        let mut spec = match before {
            Some(before) => changed(before, self.wanted, &mut client)?,
            None => changed(&empty(&self.wanted.name)?, self.wanted, &mut client)?,
        };
        spec.settle_volume_names();
        let same_image = before.filter(|before| round_trip::repeats_image(before, &self.sent));
        if let Some(before) = same_image {
            round_trip::keep_digest(before, &mut spec);
        }
        round_trip::remember(&mut spec, &self.sent, !self.expects_digest || same_image.is_some());
        Ok((spec, client.warnings))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarm_model::container::ContainerSpec;
    use swarm_model::id::ObjectId;
    use swarm_model::labels::LABEL_MAX;
    use swarm_model::runtime::RuntimeSpec;
    use swarm_model::update::FailureAction;

    use super::round_trip::show;
    use super::*;
    use crate::version::NEWEST;

    const TOOL: &str = "Go-http-client/1.1";
    const CLI: &str = "Docker-Client/29.0.0 (linux)";
    const LABEL: &str = "swarm.docker.sent";
    const IMAGE: &str = "/TaskTemplate/ContainerSpec/Image";

    fn send(
        before: Option<&service::ServiceSpec>,
        body: &Value,
        agent: &str,
        version: Version,
    ) -> service::ServiceSpec {
        let network = (ObjectId::from_raw(5), "shop".to_owned());
        let networks = [("shop".to_owned(), network.clone()), (network.0.to_string(), network)];
        let request = Request::new(body.clone(), agent).expect("is a spec");
        request.apply(before, version, networks.into()).expect("is valid").0
    }

    fn container(spec: &mut service::ServiceSpec) -> &mut ContainerSpec {
        let RuntimeSpec::Container(container) = &mut spec.task_template.runtime else {
            unreachable!("Docker's API creates only containers")
        };
        container
    }

    /// Creates a service, and adds a digest to its image as the cluster does.
    fn create(body: &Value, agent: &str) -> service::ServiceSpec {
        let mut spec = send(None, body, agent, NEWEST);
        container(&mut spec).image += &format!("@sha256:{}", "a".repeat(64));
        spec
    }

    fn plain() -> Value {
        json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": { "Image": "app:1" } } })
    }

    /// Requests, and the specs that dockerd 20.10 returns for them.
    fn samples() -> [(Value, Value); 3] {
        let mode = json!({ "Replicated": { "Replicas": 1 } });
        let shown = json!({ "Name": "web", "Labels": {}, "Mode": mode, "TaskTemplate": {
            "ContainerSpec": { "Image": "app:1", "Isolation": "default" },
            "ForceUpdate": 0, "Runtime": "container" } });
        let blank = json!({ "Name": "web", "Mode": { "replicated": {} }, "EndpointSpec": {},
            "TaskTemplate": { "ContainerSpec": { "Image": "app:1", "Healthcheck": {}, "Args": null },
            "Resources": { "Limits": {} }, "RestartPolicy": {}, "Placement": {}, "LogDriver": {} } });
        let blank_shown = json!({ "Name": "web", "Labels": {}, "Mode": mode,
            "EndpointSpec": { "Mode": "vip" }, "TaskTemplate": {
            "ContainerSpec": { "Image": "app:1", "Healthcheck": {}, "Isolation": "default" },
            "Resources": { "Limits": {} }, "RestartPolicy": { "Condition": "any", "MaxAttempts": 0 },
            "Placement": {}, "LogDriver": {}, "ForceUpdate": 0, "Runtime": "container" } });
        let full = json!({ "Name": "web", "Labels": { "a": "" },
            "Mode": { "Replicated": { "Replicas": 0 } },
            "UpdateConfig": { "MaxFailureRatio": 0.1, "Order": "stop-first" },
            "EndpointSpec": { "Ports": [{ "Name": "web", "TargetPort": 80, "PublishedPort": 8080 }] },
            "TaskTemplate": { "Networks": [{ "Target": "shop", "Aliases": ["b", "a"] }],
            "ContainerSpec": { "Image": "app:1", "Env": ["B=hunter2", "A=2", "C"], "Init": false,
            "Privileges": {}, "DNSConfig": {}, "StopSignal": "TERM", "StopGracePeriod": 0,
            "Hosts": ["192.0.2.1 a b"], "CapabilityAdd": ["sys_time", "NET_ADMIN"],
            "Ulimits": [{ "Name": "nproc", "Soft": 9, "Hard": 9 }, { "Name": "core", "Soft": 0, "Hard": 0 }],
            "Healthcheck": { "Test": ["CMD-SHELL", "true"] }, "Mounts": [
            { "Source": "/etc", "Target": "/e" }, { "Type": "volume", "Source": "v", "Target": "/v" },
            { "Type": "tmpfs", "Target": "/t", "TmpfsOptions": {} }] } } });
        let mut full_shown = full.clone();
        let update = &mut full_shown["UpdateConfig"];
        (update["Parallelism"], update["FailureAction"]) = (json!(0), json!("pause"));
        full_shown["EndpointSpec"] = json!({ "Mode": "vip", "Ports": [{ "Name": "web",
            "Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress" }] });
        let template = &mut full_shown["TaskTemplate"];
        (template["ForceUpdate"], template["Runtime"]) = (json!(0), json!("container"));
        template["Networks"][0]["Target"] = json!(ObjectId::from_raw(5).to_string());
        let container = &mut template["ContainerSpec"];
        container["Isolation"] = json!("default");
        container["Privileges"] = json!({ "CredentialSpec": null, "SELinuxContext": null });
        container["Mounts"][0]["Type"] = json!("bind");
        [(plain(), shown), (blank, blank_shown), (full, full_shown)]
    }

    #[test]
    fn a_spec_reads_back_as_from_dockerd_and_sending_it_back_changes_nothing() {
        for (body, expected) in samples() {
            let spec = create(&body, TOOL);
            assert_eq!(show(&spec, false), expected);
            assert!(!spec.labels[LABEL].contains("hunter2"), "{}", spec.labels[LABEL]);
            assert_eq!(send(Some(&spec), &expected, TOOL, NEWEST), send(None, &body, TOOL, NEWEST));
        }
    }

    #[test]
    fn defaults_are_shown_on_request() {
        let shown = show(&create(&plain(), TOOL), true);
        assert_eq!(shown["TaskTemplate"]["ContainerSpec"]["StopGracePeriod"], 10_000_000_000_u64);
        assert_eq!(shown["TaskTemplate"]["RestartPolicy"]["Condition"], "any");
        assert_eq!(shown["RollbackConfig"]["Parallelism"], 1);
    }

    #[test]
    fn changes_of_other_clients_are_never_hidden() {
        let [_, _, (full, _)] = samples();
        let mut spec = create(&full, TOOL);
        spec.rollback.failure_action = Some(FailureAction::Continue);
        spec.task_template.ports[0].target = 81;
        container(&mut spec).capability_add.remove("SYS_TIME");
        container(&mut spec).program.env.insert("D".to_owned(), "4".to_owned());
        container(&mut spec).image = "app:2".to_owned();
        let shown = show(&spec, false);
        assert_eq!(shown["RollbackConfig"]["FailureAction"], "continue");
        assert_eq!(shown["EndpointSpec"]["Ports"][0].get("Name"), None);
        let shown = &shown["TaskTemplate"]["ContainerSpec"];
        assert_eq!(shown["CapabilityAdd"], json!(["CAP_NET_ADMIN"]));
        assert_eq!(shown["Env"], json!(["A=2", "B=hunter2", "D=4"]));
        assert_eq!(shown["Image"], "app:2");
    }

    #[test]
    fn a_port_that_the_cluster_has_numbered_reads_back_without_its_number() {
        let shown = |sent: u16, stored: u16| {
            let mut body = plain();
            body["EndpointSpec"] =
                json!({ "Ports": [{ "TargetPort": 80, "PublishedPort": sent }] });
            let mut spec = create(&body, TOOL);
            spec.task_template.ports[0].published = stored;
            show(&spec, false)["EndpointSpec"]["Ports"][0]["PublishedPort"].as_u64()
        };
        assert_eq!(shown(0, 30_118), None);
        assert_eq!(shown(30_118, 30_118), Some(30_118));
        assert_eq!(shown(0, 8080), Some(8080), "another client has set the number");
    }

    #[test]
    fn a_setting_that_an_early_client_does_not_know_stays_visible() {
        let mut body = plain();
        body["TaskTemplate"]["ContainerSpec"]["Privileges"] = json!({ "NoNewPrivileges": true });
        let spec = send(Some(&create(&body, TOOL)), &plain(), TOOL, Version(1, 41));
        let shown = show(&spec, false);
        assert_eq!(shown["TaskTemplate"]["ContainerSpec"]["Privileges"]["NoNewPrivileges"], true);
    }

    #[test]
    fn a_setting_that_is_too_new_for_the_api_version_does_not_read_back() {
        let mut body = plain();
        body["TaskTemplate"]["ContainerSpec"]["CapabilityDrop"] = json!(["ALL"]);
        let shown = show(&send(None, &body, TOOL, Version(1, 40)), false);
        assert_eq!(shown["TaskTemplate"]["ContainerSpec"].get("CapabilityDrop"), None);
    }

    #[test]
    fn scaling_keeps_the_digest_whether_or_not_the_client_sees_it() {
        for (creator, sees_digest) in [(CLI, true), (TOOL, false)] {
            let spec = create(&plain(), creator);
            let mut body = show(&spec, false);
            let image = body.pointer(IMAGE).cloned().unwrap_or_default();
            assert_eq!(image != "app:1", sees_digest, "{image}");
            body["Mode"]["Replicated"]["Replicas"] = json!(3);
            let scaled = send(Some(&spec), &body, CLI, NEWEST);
            assert_eq!(scaled.task_template, spec.task_template);
            assert_eq!(show(&scaled, false).pointer(IMAGE), Some(&image));
            let mut again = send(Some(&spec), &plain(), creator, NEWEST);
            assert_eq!(container(&mut again).image, "app:1", "the name is resolved again");
        }
    }

    #[test]
    fn a_value_that_is_too_large_for_the_label_does_not_displace_the_others() {
        let mut body = plain();
        body["TaskTemplate"]["LogDriver"] = json!({ "Name": "x".repeat(LABEL_MAX) });
        let spec = create(&body, TOOL);
        assert!(spec.labels[LABEL].len() <= LABEL_MAX);
        assert_eq!(show(&spec, false), show(&create(&plain(), TOOL), false));
    }

    #[test]
    fn a_log_driver_that_was_only_echoed_stays_without_effect_until_it_changes() {
        let mut spec = create(&plain(), TOOL);
        let sum = swarm_model::fnv::hash32("null".bytes());
        let label = json!({ "/TaskTemplate/LogDriver": [sum, { "Name": "none" }] });
        spec.labels.insert(LABEL.to_owned(), label.to_string());
        let log = |body: Value| {
            let request = Request::new(body, TOOL).expect("is a spec");
            let (spec, _) =
                request.apply(Some(&spec), Version(1, 45), Networks::new()).expect("is valid");
            spec.task_template.runtime.container().and_then(|it| it.log).map(|it| it.files)
        };
        let mut body = show(&spec, false);
        assert_eq!(log(body.clone()), None);
        body["TaskTemplate"]["LogDriver"] = json!({ "Options": { "max-file": "7" } });
        assert_eq!(log(body), Some(7));
    }

    #[test]
    fn a_volume_reads_back_with_the_template_and_the_options_that_were_sent() {
        let mut body = plain();
        let share =
            json!({ "type": "cifs", "device": "//nas/a", "o": "password=swordfish,vers=3" });
        let options = json!({ "DriverConfig": { "Options": share } });
        let mounts = json!([{ "Type": "volume", "Source": "a-{{.Task.Slot}}", "Target": "/a", "VolumeOptions": options }]);
        body["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts.clone();
        let spec = create(&body, TOOL).declared().expect("is valid");
        assert_eq!(show(&spec, false)["TaskTemplate"]["ContainerSpec"]["Mounts"], mounts);
        assert!(!spec.labels[LABEL].contains("swordfish"));
    }

    #[test]
    fn the_label_of_the_previous_version_is_still_read() {
        let mut spec = create(&plain(), TOOL);
        let sum = swarm_model::fnv::hash32("null".bytes());
        let label = json!({ "/TaskTemplate/LogDriver": [sum, { "Name": "syslog" }] });
        spec.labels.insert(LABEL.to_owned(), label.to_string());
        let shown = show(&spec, false);
        assert_eq!(shown["TaskTemplate"]["LogDriver"]["Name"], "syslog");
        assert_eq!(shown["TaskTemplate"]["ContainerSpec"]["Args"], json!([]));
    }
}
