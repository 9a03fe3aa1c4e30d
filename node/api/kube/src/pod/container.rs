//! One container of a pod: its program, user and privileges.

use std::collections::BTreeSet;

use swarm_model::companion::{self, CompanionSpec};
use swarm_model::container::Seccomp;

use super::draft::Pod;
use super::env::Env;
use crate::cursor::Cursor;
use crate::names::{is_dns, valid_name};

/// The fields that only have an effect in the first container.
const FIRST_CONTAINER_ONLY: [&str; 6] =
    ["livenessProbe", "readinessProbe", "startupProbe", "lifecycle", "tty", "stdin"];

impl<'a> Pod<'a> {
    /// Translates a container, and also returns its variables. Its mounts and files are added to the pod.
    pub(super) fn container(&mut self, at: &Cursor<'a>, is_first: bool) -> (CompanionSpec, Env) {
        let name = at.get("name");
        if name.non_empty().is_some_and(|it| !is_dns(it, 63) || it.contains('.')) {
            name.refuse("must have at most 63 lower-case letters, digits and '-'");
        }
        let image = at.get("image");
        if image.str().contains(['$', '<', '{', ' ']) {
            image.refuse(format!(
                "{:?} is not the name of an image: replace its placeholder",
                image.str()
            ));
        }
        for field in FIRST_CONTAINER_ONLY
            .map(|it| at.get(it))
            .iter()
            .filter(|it| !is_first && !it.is_empty())
        {
            field.warn("has no effect: it applies only to the pod's first container");
        }
        let start = if is_first { String::new() } else { companion::directory(name.str()) };
        let env = self.env(at, &start);
        self.mounts(at, &start, &env);
        let words =
            |field| at.get(field).items().iter().map(|it| env.expand(it)).collect::<Vec<_>>();
        let security = at.get("securityContext");
        let capabilities = |field| -> BTreeSet<String> {
            let names = security.get("capabilities").get(field).texts().into_iter();
            names.map(|it| it.to_ascii_uppercase().trim_start_matches("CAP_").to_owned()).collect()
        };
        let spec = CompanionSpec {
            name: valid_name(name.str()),
            runs_first: false,
            image: image.str().to_owned(),
            entrypoint: Some(words("command")).filter(|words| !words.is_empty()),
            command: words("args"),
            user: self.user(at),
            workdir: at.get("workingDir").non_empty().map(str::to_owned),
            read_only: security.get("readOnlyRootFilesystem").is_true(),
            privileged: security.get("privileged").is_true(),
            capability_add: capabilities("add"),
            capability_drop: capabilities("drop"),
            new_privileges: security.get("allowPrivilegeEscalation").flag().unwrap_or(true),
            seccomp: seccomp(&self.security(at, "seccompProfile").get("type")),
            env: env.templates(),
        };
        (spec, env)
    }

    /// A field of a container's security context, or else the same field of the pod's security context.
    fn security(&self, container: &Cursor<'a>, field: &str) -> Cursor<'a> {
        let own = container.get("securityContext").get(field).given();
        own.unwrap_or_else(|| self.spec.get("securityContext").get(field))
    }

    fn user(&mut self, at: &Cursor<'a>) -> Option<String> {
        let (user, group) =
            (self.security(at, "runAsUser").count(), self.security(at, "runAsGroup"));
        let not_root = self.security(at, "runAsNonRoot");
        match user {
            Some(0) if not_root.is_true() => not_root.refuse("contradicts runAsUser: 0"),
            None if not_root.is_true() => {
                not_root.warn("the user of the image is not checked: set runAsUser")
            }
            Some(_) | None => {}
        }
        match (user, group.count()) {
            (Some(user), Some(group)) => Some(format!("{user}:{group}")),
            (None, Some(number)) => {
                group.warn("is only a supplementary group of all containers: set runAsUser, too");
                self.program.groups.push(number.to_string());
                None
            }
            (user, None) => user.map(|user| user.to_string()),
        }
    }
}

fn seccomp(kind: &Cursor<'_>) -> Option<Seccomp> {
    if kind.str() == "Localhost" {
        kind.refuse("not supported: profiles on nodes are not read");
    }
    (kind.str() == "Unconfined").then_some(Seccomp::Unconfined {})
}
