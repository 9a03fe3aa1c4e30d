//! The companions that have their own images, in a task that is not a pod. Pure.

use std::any::Any;

use swarm_distribution::image_provider::Image;
use swarm_model::companion::CompanionSpec;
use swarm_model::container::ContainerSpec;
use swarm_model::pod::ContainerRole;
use swarm_runtime::{Companion, CompanionContainer, Container, Launch, Source};

use super::image_defaults::{command, environment};
use super::isolation::isolation;

/// Gives the companion `spec` its container in the launch `made`. `asked` is the same launch without the defaults
/// of the first image, and `task` describes the first container. Returns the lease that keeps the image on this
/// node.
///
/// # Errors
/// When neither the service nor the image names a program.
pub(super) fn add(
    made: &mut Launch,
    asked: &Launch,
    task: &ContainerSpec,
    spec: &CompanionSpec,
    image: Image,
) -> Result<Box<dyn Any + Send + Sync>, String> {
    let (Image { digest, layers, root, config, lease }, name) = (image, spec.name.as_str());
    let companion = match (spec.inherits, spec.role()) {
        (true, ContainerRole::Init) => made.pre.as_mut(),
        (true, ContainerRole::Post) => made.post.as_mut(),
        (true, _) => made.sidecars.iter_mut().find(|it| it.name == name),
        (false, role) => {
            let list =
                if role == ContainerRole::Init { &mut made.inits } else { &mut made.sidecars };
            list.push(Companion::new(name, Vec::new()));
            list.last_mut()
        }
    };
    let Some(companion) = companion else { return Ok(lease) };
    // The command of a hook or sidecar replaces the entrypoint too, because it may need a shell.
    if companion.command.is_empty() {
        companion.command =
            command(spec.entrypoint.as_ref(), &spec.command, &config).ok_or_else(|| {
                format!(
                    "image {} has no default command: add a command to container {name}",
                    spec.image
                )
            })?;
    }
    let (env, unnamed_volumes, own) = match spec.inherits {
        true => (asked.env.clone(), unnamed_volumes(asked), None),
        false => (Vec::from_iter(spec.env.clone()), Vec::new(), Some(own_isolation(task, spec))),
    };
    let given = |text: &String| (!text.is_empty()).then(|| text.clone());
    companion.container = Some(Box::new(CompanionContainer {
        image: Some(digest.to_string()),
        layers,
        root: Some(root),
        env: environment(&config, env),
        user: spec.user.clone().or_else(|| given(&config.user)),
        workdir: spec.workdir.clone().or_else(|| given(&config.working_dir)),
        unnamed_volumes,
        own,
    }));
    Ok(lease)
}

fn own_isolation(task: &ContainerSpec, spec: &CompanionSpec) -> Box<Container> {
    let own = isolation(&ContainerSpec {
        read_only: spec.read_only,
        privileged: spec.privileged,
        capability_add: spec.capability_add.clone(),
        capability_drop: spec.capability_drop.clone(),
        new_privileges: spec.new_privileges,
        seccomp: spec.seccomp.clone(),
        ..task.clone()
    });
    Box::new(Container { mounts: Vec::new(), ..own })
}

/// The targets of the unnamed volumes in `launch`.
fn unnamed_volumes(launch: &Launch) -> Vec<String> {
    let mounts = launch.container.iter().flat_map(|container| &container.mounts);
    let unnamed = mounts.filter(|mount| matches!(mount.source, Source::Own {}));
    unnamed.map(|mount| mount.target.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_images::{Digest, ImageConfig};
    use swarm_model::id::TaskId;

    #[test]
    fn a_sidecar_with_its_own_image_uses_the_defaults_of_that_image() {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let name = "proxy".parse().expect("the name is valid");
        let sidecar =
            CompanionSpec { image: "envoy:1".to_owned(), ..CompanionSpec::sidecar(name, vec![]) };
        let pre = CompanionSpec {
            image: "flyway:9".to_owned(),
            ..CompanionSpec::pre(words("migrate up"), 1)
        };
        let with_volumes = |targets: &str| {
            let mount = |target| swarm_runtime::Mount { target, source: Source::Own {} };
            let mounts = words(targets).into_iter().map(mount).collect();
            Some(Container { mounts, ..Container::default() })
        };
        let launch = Launch {
            container: with_volumes("/data"),
            env: vec![("A".to_owned(), "own".to_owned())],
            pre: Some(Companion::hook(pre.command.clone(), 1)),
            post: Some(Companion::hook(words("true"), 1)),
            sidecars: vec![Companion::new("proxy", Vec::new())],
            ..Launch::new(TaskId::from_raw(1), ["web"])
        };
        // The task's image declares a volume at `/bin`.
        let mut made = Launch { container: with_volumes("/data /bin"), ..launch.clone() };
        for spec in [pre, sidecar] {
            let image = &spec.image;
            let config = ImageConfig {
                entrypoint: words("start"),
                cmd: words("it"),
                env: words("A=image B=image"),
                user: "7".to_owned(),
                ..ImageConfig::default()
            };
            let root = swarm_runtime::Access { mode: 0o755, uid: 0, gid: 0 };
            let layers = vec![image.clone().into()];
            let digest = Digest::of(image.as_bytes());
            let image_here = Image { digest, layers, root, config, lease: Box::new(()) };
            add(&mut made, &launch, &ContainerSpec::default(), &spec, image_here)
                .expect("names a program");
        }
        assert_eq!(made.other_containers().count(), 2);
        assert_eq!(made.sidecars[0].command, words("start it"));
        assert_eq!(made.pre.as_ref().map(|hook| &hook.command), Some(&words("migrate up")));
        let flyway = made.pre.and_then(|it| it.container).expect("has a container");
        assert_eq!((flyway.user.as_deref(), flyway.workdir.as_deref()), (Some("7"), None));
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(flyway.env, [pair("B", "image"), pair("A", "own")]);
        assert_eq!(flyway.unnamed_volumes, ["/data"]);
        assert_eq!(flyway.image, Some(Digest::of(b"flyway:9").to_string()));
        assert_eq!(flyway.layers, [std::path::PathBuf::from("flyway:9")]);
    }
}
