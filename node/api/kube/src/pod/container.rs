//! One container of a pod: its program, user, privileges and life cycle.

use std::collections::BTreeSet;

use swarm_model::companion::{self, CompanionSpec};
use swarm_model::container::Seccomp;
use swarm_model::inputs::PullPolicy;
use swarm_model::pod::{ContainerRole, Lifecycle};
use swarm_model::standalone::Input;
use swarm_model::template::literal;

use super::draft::Pod;
use super::probes::handler;
use super::resources;
use crate::cursor::Cursor;
use crate::names::{is_dns, valid_name};

impl<'a> Pod<'a> {
    /// The start of the targets of a container's mounts.
    pub(super) fn prefix(&self, name: &str) -> String {
        if name == self.first { String::new() } else { companion::directory(name) }
    }

    /// Translates a container. Its mounts and inputs are added to the pod.
    pub(super) fn container(&mut self, at: &Cursor<'a>, role: ContainerRole) -> CompanionSpec {
        let (name, image) = (at.get("name"), at.get("image"));
        if name.non_empty().is_some_and(|it| !is_dns(it, 63) || it.contains('.')) {
            name.refuse("must have at most 63 lower-case letters, digits and '-'");
        }
        if image.str().contains(['$', '<', '{', ' ']) && !self.world.may_wait {
            image.refuse(format!(
                "{:?} is not the name of an image: replace its placeholder",
                image.str()
            ));
        }
        self.inputs.pull.extend(pull_policy(at).map(|it| (image.str().to_owned(), it)));
        let (env, mut inputs) = self.env(at);
        if role != ContainerRole::Ephemeral {
            self.mounts(at, &self.prefix(name.str()), &mut inputs);
        }
        self.inputs.containers.insert(name.str().to_owned(), inputs);
        let words = |field| Vec::from_iter(at.get(field).texts().into_iter().map(literal));
        let security = at.get("securityContext");
        let capabilities = |field| -> BTreeSet<String> {
            let names = security.get("capabilities").get(field).texts().into_iter();
            names.map(|it| it.to_ascii_uppercase().trim_start_matches("CAP_").to_owned()).collect()
        };
        let [user, group] = ["runAsUser", "runAsGroup"]
            .map(|it| self.security(at, it).count().map(|id| id.to_string()));
        CompanionSpec {
            name: valid_name(name.str()),
            runs_first: role == ContainerRole::Init,
            image: image.str().to_owned(),
            entrypoint: Some(words("command")).filter(|words| !words.is_empty()),
            command: words("args"),
            user: group.map(|it| format!("{}:{it}", user.as_deref().unwrap_or_default())).or(user),
            workdir: at.get("workingDir").non_empty().map(str::to_owned),
            read_only: security.get("readOnlyRootFilesystem").is_true(),
            privileged: security.get("privileged").is_true(),
            capability_add: capabilities("add"),
            capability_drop: capabilities("drop"),
            new_privileges: security.get("allowPrivilegeEscalation").flag().unwrap_or(true),
            seccomp: seccomp(&self.security(at, "seccompProfile").get("type")),
            env,
            lifecycle: self.lifecycle(at, role),
            inherits: false,
        }
    }

    fn lifecycle(&self, at: &Cursor<'a>, role: ContainerRole) -> Lifecycle {
        for field in
            ["livenessProbe", "readinessProbe", "startupProbe", "lifecycle"].map(|it| at.get(it))
        {
            if matches!(role, ContainerRole::Init | ContainerRole::Ephemeral) && !field.is_empty() {
                field.refuse("is only for containers and sidecars");
            }
        }
        let (signal, apparmor) =
            (at.get("lifecycle.stopSignal"), self.security(at, "appArmorProfile"));
        let message_path =
            at.get("terminationMessagePath").non_empty().unwrap_or("/dev/termination-log");
        Lifecycle {
            role,
            startup: self.probe(at, "startupProbe"),
            liveness: self.probe(at, "livenessProbe"),
            readiness: self.probe(at, "readinessProbe"),
            post_start: handler(at, "postStart"),
            pre_stop: handler(at, "preStop"),
            stop_signal: signal
                .non_empty()
                .and_then(|it| it.parse().map_err(|error| signal.refuse(format!("{error}"))).ok()),
            limits: resources::limits(at),
            input: match (at.get("stdin").is_true(), at.get("stdinOnce").is_true()) {
                (true, true) => Input::Once,
                (true, false) => Input::Open,
                (false, _) => Input::Closed,
            },
            tty: at.get("tty").is_true(),
            message_path: Some(format!("/{}", message_path.trim_start_matches('/'))),
            message_from_log: at.get("terminationMessagePolicy").str() == "FallbackToLogsOnError",
            non_root: self.security(at, "runAsNonRoot").is_true(),
            apparmor_profile: match apparmor.get("type").str() {
                "Unconfined" => Some("unconfined".to_owned()),
                "Localhost" => Some(apparmor.get("localhostProfile").str().to_owned()),
                _ => None,
            },
            ..Lifecycle::default()
        }
    }

    /// A field of a container's security context, or else the same field of the pod's security context.
    fn security(&self, container: &Cursor<'a>, field: &str) -> Cursor<'a> {
        let own = container.get("securityContext").get(field).given();
        own.unwrap_or_else(|| self.spec.get("securityContext").get(field))
    }
}

/// The policy, unless the image is only pulled when it is missing. A digest never needs another look.
fn pull_policy(container: &Cursor<'_>) -> Option<PullPolicy> {
    let name = container.get("image").str().rsplit('/').next()?;
    match container.get("imagePullPolicy").str() {
        "Never" => Some(PullPolicy::Never),
        _ if name.contains('@') => None,
        "Always" => Some(PullPolicy::Always),
        "" if name.ends_with(":latest") || !name.contains(':') => Some(PullPolicy::Always),
        _ => None,
    }
}

fn seccomp(kind: &Cursor<'_>) -> Option<Seccomp> {
    if kind.str() == "Localhost" {
        kind.refuse("not supported: profiles on nodes are not read");
    }
    (kind.str() == "Unconfined").then_some(Seccomp::Unconfined {})
}
