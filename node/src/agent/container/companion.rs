//! Hooks and sidecars that have their own images. Pure.

use std::any::Any;

use swarm_model::companion::CompanionSpec;
use swarm_model::container::ContainerSpec;
use swarm_model::lifecycle::Sidecar;
use swarm_runtime::{Beside, Companion, Container, Launch, Source};

use super::Image;
use super::image_defaults::{command, environment};
use super::isolation::isolation;

/// The hooks and sidecars of a task that have their own images, with the names of these images.
pub(super) fn companions(launch: &Launch) -> Vec<(Beside, String)> {
    let hooks = [(Beside::Pre, &launch.pre), (Beside::Post, &launch.post)];
    let hooks =
        hooks.into_iter().filter_map(|(which, hook)| Some((which, hook.as_ref()?.image.clone()?)));
    let sidecars = launch.sidecars.iter();
    let sidecars =
        sidecars.filter_map(|it| Some((Beside::Sidecar(it.name.clone()), it.image.clone()?)));
    hooks.chain(sidecars).collect()
}

/// Adds a hook or sidecar with its own image to the launch `made`, and applies the defaults of that image. A
/// *launch* is the runtime's description of how to start a task. `asked` is the same launch before the defaults of
/// the task's main image were applied. Returns the image's lease, which keeps the image on this node.
///
/// # Errors
/// When neither the service nor the image names a program.
pub(super) fn add_companion(
    made: &mut Launch,
    asked: &Launch,
    which: Beside,
    name: &str,
    image: Image,
) -> Result<Box<dyn Any + Send + Sync>, String> {
    let Image { digest, layers, root, config, lease } = image;
    let words = match &which {
        Beside::Pre => made.pre.as_mut().map(|hook| &mut hook.command),
        Beside::Post => made.post.as_mut().map(|hook| &mut hook.command),
        Beside::Sidecar(name) => {
            let sidecar = made.sidecars.iter_mut().find(|sidecar| sidecar.name == *name);
            sidecar.map(|sidecar| &mut sidecar.command)
        }
    };
    // Use the image's entrypoint and command only if no command is given. A given command replaces the entrypoint
    // too, because the command may need a shell.
    if let Some(words) = words.filter(|words| words.is_empty()) {
        *words = command(None, &[], &config).ok_or_else(|| {
            format!("image {name} has no default command: add a command to {which} of the service")
        })?;
    }
    let given = |text: &String| (!text.is_empty()).then(|| text.clone());
    let companion = Companion {
        image: Some(digest.to_string()),
        layers,
        root: Some(root),
        env: environment(&config, asked.env.clone()),
        user: given(&config.user),
        workdir: given(&config.working_dir),
        unnamed_volumes: unnamed_volumes(asked),
        own: None,
    };
    made.companions.insert(which, companion);
    Ok(lease)
}

/// The targets of the unnamed volumes in `launch`.
fn unnamed_volumes(launch: &Launch) -> Vec<String> {
    let mounts = launch.container.iter().flat_map(|container| &container.mounts);
    let unnamed = mounts.filter(|mount| matches!(mount.source, Source::Own {}));
    unnamed.map(|mount| mount.target.clone()).collect()
}

/// Adds a companion to the launch `made`. `spec` describes the companion, and `task` describes the task's main
/// container. Returns the lease of the companion's image.
///
/// # Errors
/// When neither the service nor the image names a program.
pub(super) fn add_own(
    made: &mut Launch,
    task: &ContainerSpec,
    spec: &CompanionSpec,
    image: Image,
) -> Result<Box<dyn Any + Send + Sync>, String> {
    let Image { digest, layers, root, config, lease } = image;
    let words = command(spec.entrypoint.as_ref(), &spec.command, &config).ok_or_else(|| {
        format!(
            "image {} has no default command: add a command to container {}",
            spec.image, spec.name
        )
    })?;
    let list = if spec.runs_first { &mut made.inits } else { &mut made.sidecars };
    list.push(Sidecar::new(spec.name.clone(), words));
    let own = isolation(&ContainerSpec {
        read_only: spec.read_only,
        privileged: spec.privileged,
        capability_add: spec.capability_add.clone(),
        capability_drop: spec.capability_drop.clone(),
        new_privileges: spec.new_privileges,
        seccomp: spec.seccomp.clone(),
        ..task.clone()
    });
    let given = |text: &String| (!text.is_empty()).then(|| text.clone());
    let companion = Companion {
        image: Some(digest.to_string()),
        layers,
        root: Some(root),
        env: environment(&config, spec.env.clone().into_iter().collect()),
        user: spec.user.clone().or_else(|| given(&config.user)),
        workdir: spec.workdir.clone().or_else(|| given(&config.working_dir)),
        unnamed_volumes: Vec::new(),
        own: Some(Box::new(Container { mounts: Vec::new(), ..own })),
    };
    made.companions.insert(Beside::Sidecar(spec.name.clone()), companion);
    Ok(lease)
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_images::{Digest, ImageConfig};
    use swarm_model::id::TaskId;
    use swarm_model::lifecycle::{Hook, Sidecar};

    #[test]
    fn a_sidecar_with_its_own_image_uses_the_defaults_of_that_image() {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let name = "proxy".parse().expect("the name is valid");
        let sidecar = Sidecar { image: Some("envoy:1".to_owned()), ..Sidecar::new(name, vec![]) };
        let pre = Hook { image: Some("flyway:9".to_owned()), ..Hook::new(words("migrate up"), 1) };
        let with_volumes = |targets: &str| {
            let mount = |target| swarm_runtime::Mount { target, source: Source::Own {} };
            let mounts = words(targets).into_iter().map(mount).collect();
            Some(Container { mounts, ..Container::default() })
        };
        let launch = Launch {
            container: with_volumes("/data"),
            env: vec![("A".to_owned(), "own".to_owned())],
            pre: Some(pre),
            post: Some(Hook::new(words("true"), 1)),
            sidecars: vec![sidecar],
            ..Launch::new(TaskId::from_raw(1), ["web"])
        };
        // The task's image declares a volume at `/bin`.
        let mut made = Launch { container: with_volumes("/data /bin"), ..launch.clone() };
        for (which, image) in companions(&launch) {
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
            add_companion(&mut made, &launch, which, &image, image_here).expect("names a program");
        }
        assert_eq!(made.companions.len(), 2);
        assert_eq!(made.sidecars[0].command, words("start it"));
        assert_eq!(made.pre.as_ref().map(|hook| &hook.command), Some(&words("migrate up")));
        let flyway = &made.companions[&Beside::Pre];
        assert_eq!((flyway.user.as_deref(), flyway.workdir.as_deref()), (Some("7"), None));
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(flyway.env, [pair("B", "image"), pair("A", "own")]);
        assert_eq!(flyway.unnamed_volumes, ["/data"]);
        assert_eq!(flyway.image, Some(Digest::of(b"flyway:9").to_string()));
        assert_eq!(flyway.layers, [std::path::PathBuf::from("flyway:9")]);
    }
}
