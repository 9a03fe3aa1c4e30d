//! Applies the image's defaults to settings that the service leaves unset. This module does no I/O.

use std::any::Any;

use swarm_distribution::image_provider::Image;
use swarm_images::{Healthcheck, ImageConfig};
use swarm_model::container::ContainerSpec;
use swarm_model::probe::Probe;
use swarm_model::runtime::Signal;
use swarm_runtime::{Container, Launch, MAC_VARIABLE, Mount, Source};

use super::volumes::FreshVolumes;
use crate::probe::Probes;

/// A task whose image is available.
#[derive(Debug)]
pub(crate) struct Ready {
    pub(crate) launch: Launch,
    pub(crate) probes: Probes,
    pub(crate) lease: Box<dyn Any + Send + Sync>,
    pub(crate) fresh: Option<FreshVolumes>,
}

/// Completes a task with the defaults of its image.
///
/// # Errors
/// When neither the service nor the image names a program.
pub(crate) fn complete(
    spec: &ContainerSpec,
    launch: &Launch,
    probes: &Probes,
    image: Image,
) -> Result<Ready, String> {
    let Image { digest, layers, root, config, lease } = image;
    let mut launch = launch.clone();
    launch.command =
        command(spec.entrypoint.as_ref(), &launch.command, &config).ok_or_else(|| {
            format!("image {} has no default command: give the service a command", spec.image)
        })?;
    launch.env = environment(&config, launch.env);
    if launch.user.is_none() && !config.user.is_empty() {
        launch.user = Some(config.user.clone());
    }
    // In a pod, a group without a user keeps the image's user.
    if let Some(group) = launch.user.as_mut().filter(|it| spec.pod.is_some() && it.starts_with(':'))
    {
        group.insert_str(0, config.user.split(':').next().unwrap_or_default());
    }
    if launch.workdir.is_none() {
        let named = !config.working_dir.is_empty();
        launch.workdir = Some(if named { config.working_dir.clone() } else { "/".to_owned() });
    }
    // TERM is the default for a service that sets no stop signal. The image's stop signal is therefore used only
    // if the launch has TERM.
    if launch.stop_signal == Signal::TERM
        && let Some(signal) = config.stop_signal.as_deref().and_then(|text| text.parse().ok())
    {
        launch.stop_signal = signal;
    }
    if let Some(container) = &mut launch.container {
        container.image = Some(digest.to_string());
        container.layers = layers;
        container.root = Some(root);
        // Each volume that the image declares gets a separate directory, because the writable layer of a container
        // is never synced to disk.
        let own: Vec<_> = config.volumes.iter().filter(|path| is_free(path, container)).collect();
        let mount = |path: &String| Mount { target: path.clone(), source: Source::Own {} };
        container.mounts.extend(own.into_iter().map(mount));
    }
    let mut probes = probes.clone();
    if probes.health.is_none() && !spec.no_healthcheck {
        let timing = spec.health_timing.unwrap_or_default();
        probes.health = config.healthcheck.as_ref().and_then(probe).map(|it| timing.applied_to(it));
        probes.follows_image = true;
    } else if let Some((given, check)) = spec.health_timing.zip(config.healthcheck.as_ref()) {
        probes.health = probes.health.map(|own| given.inherit(check.timing(), own));
        probes.follows_image = true;
    }
    Ok(Ready { launch, probes, lease, fresh: None })
}

/// Whether a volume that the image declares at `path` gets a directory of its own. The path must be absolute, must
/// not be `/` or contain `..`, and the service must mount nothing there.
fn is_free(path: &str, container: &Container) -> bool {
    let plain = |path: &str| path.trim_end_matches('/').to_owned();
    let is_whole = path.starts_with('/') && path.split('/').all(|part| part != "..");
    let is_taken = container.mounts.iter().any(|mount| plain(&mount.target) == plain(path));
    is_whole && !plain(path).is_empty() && !is_taken
}

/// Combines entrypoint and arguments like Docker: if the service sets an entrypoint, the image's arguments are not
/// used.
pub(super) fn command(
    entrypoint: Option<&Vec<String>>,
    asked: &[String],
    image: &ImageConfig,
) -> Option<Vec<String>> {
    let (entrypoint, default) = match entrypoint {
        Some(own) => (own, &[][..]),
        None => (&image.entrypoint, &image.cmd[..]),
    };
    let arguments = if asked.is_empty() { default } else { asked };
    let command: Vec<String> = entrypoint.iter().chain(arguments).cloned().collect();
    command.first().is_some_and(|program| !program.is_empty()).then_some(command)
}

/// The environment variables of the image and the service. The service's variables take precedence. An image
/// cannot set `MAC_VARIABLE`, which chooses the container's MAC address.
pub(super) fn environment(
    image: &ImageConfig,
    asked: Vec<(String, String)>,
) -> Vec<(String, String)> {
    let is_own = |name: &str| asked.iter().any(|(own, _)| own == name);
    let pairs = image.env.iter().filter_map(|pair| pair.split_once('='));
    let mut env: Vec<_> = pairs
        .filter(|(name, _)| !name.is_empty() && *name != MAC_VARIABLE && !is_own(name))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    env.extend(asked);
    env
}

/// The image's own health check. Unset durations get Docker's defaults.
fn probe(check: &Healthcheck) -> Option<Probe> {
    let command = match check.test.split_first()? {
        (kind, words) if kind == "CMD" && !words.is_empty() => words.to_vec(),
        (kind, [text, ..]) if kind == "CMD-SHELL" => {
            ["/bin/sh", "-c", text].map(str::to_owned).to_vec()
        }
        _none => return None,
    };
    Some(check.timing().docker_probe(command))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use swarm_images::Digest;
    use swarm_model::id::TaskId;
    use swarm_model::probe::{Check, ProbeTiming};
    use swarm_runtime::Access;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn image(config: ImageConfig) -> Image {
        let root = Access { mode: 0o755, uid: 0, gid: 0 };
        let layers = vec!["/layers/2".into(), "/layers/1".into()];
        let digest = Digest::of(b"image");
        Image { digest, layers, root, config, lease: Box::new(()) }
    }

    fn postgres() -> ImageConfig {
        ImageConfig {
            entrypoint: words("docker-entrypoint.sh"),
            cmd: words("postgres"),
            env: words("PATH=/usr/local/bin:/bin LANG=C =odd NONE"),
            user: "999:999".to_owned(),
            volumes: ["/data", "/log/", "relative"].map(str::to_owned).into(),
            working_dir: "/data".to_owned(),
            stop_signal: Some("SIGINT".to_owned()),
            healthcheck: Some(Healthcheck {
                test: vec!["CMD-SHELL".to_owned(), "pg_isready -q".to_owned()],
                ..Healthcheck::default()
            }),
            ..ImageConfig::default()
        }
    }

    fn filled(spec: &ContainerSpec, asked: &Launch, config: ImageConfig) -> Ready {
        complete(spec, asked, &Probes::default(), image(config)).expect("the image names a program")
    }

    fn launch(command: &str) -> Launch {
        let container = Some(Container::new(Vec::<&str>::new()));
        Launch { container, ..Launch::new(TaskId::from_raw(1), words(command)) }
    }

    #[test]
    fn an_image_cannot_choose_the_mac_address() {
        let env = vec![format!("{MAC_VARIABLE}=02:00:00:00:00:01"), "A=1".to_owned()];
        let made = environment(&ImageConfig { env, ..ImageConfig::default() }, Vec::new());
        assert_eq!(made, [("A".to_owned(), "1".to_owned())]);
    }

    #[test]
    fn settings_that_the_service_omits_come_from_the_image() {
        let ready = filled(&ContainerSpec::default(), &launch(""), postgres());
        let made = ready.launch;
        assert_eq!(made.command, words("docker-entrypoint.sh postgres"));
        assert_eq!(made.user.as_deref(), Some("999:999"));
        assert_eq!(made.workdir.as_deref(), Some("/data"));
        assert_eq!(made.stop_signal.to_string(), "SIGINT");
        assert_eq!(made.env.len(), 2, "{:?}", made.env);
        let container = made.container.expect("a container");
        assert_eq!(container.layers.len(), 2);
        assert_eq!(container.image, Some(Digest::of(b"image").to_string()));
        let own = |target: &str| Mount { target: target.to_owned(), source: Source::Own {} };
        assert_eq!(container.mounts, [own("/data"), own("/log/")]);
        let health = ready.probes.health.expect("the image has a health check");
        let shell = ["/bin/sh", "-c", "pg_isready -q"].map(str::to_owned).to_vec();
        assert_eq!(health.check, Check::Command(shell));
        assert_eq!((health.interval_ms, health.retries), (30_000, 3));
        assert!(health.docker_timing && ready.probes.follows_image);
    }

    #[test]
    fn settings_of_the_service_override_the_image() {
        let asked = Launch {
            env: vec![("LANG".to_owned(), "de".to_owned())],
            user: Some("root".to_owned()),
            workdir: Some("/".to_owned()),
            stop_signal: Signal::KILL,
            ..launch("postgres -c fsync=off")
        };
        let spec = ContainerSpec { no_healthcheck: true, ..ContainerSpec::default() };
        let mut asked = asked;
        let data = Source::Tmpfs { size: None, mode: 0o700, noexec: false, owner: (0, 0) };
        let data = Mount { target: "/data/".to_owned(), source: data };
        asked.container.as_mut().expect("a container").mounts.push(data.clone());
        let ready = filled(&spec, &asked, postgres());
        let mounts = ready.launch.container.as_ref().expect("a container").mounts.clone();
        assert!(mounts.len() == 2 && mounts[0] == data, "{mounts:?}");
        assert_eq!(ready.launch.command, words("docker-entrypoint.sh postgres -c fsync=off"));
        assert_eq!(ready.launch.user.as_deref(), Some("root"));
        assert_eq!(ready.launch.stop_signal, Signal::KILL);
        assert_eq!(ready.probes.health, None);
        let lang: Vec<_> = ready.launch.env.iter().filter(|(name, _)| name == "LANG").collect();
        assert_eq!(lang, [&("LANG".to_owned(), "de".to_owned())]);
    }

    #[test]
    fn timing_of_the_service_replaces_single_fields_of_the_images_health_check() {
        let timing = ProbeTiming { start_period_ms: 60_000, retries: 9, ..ProbeTiming::default() };
        let spec = ContainerSpec { health_timing: Some(timing), ..ContainerSpec::default() };
        let health = |healthcheck| {
            filled(&spec, &launch(""), ImageConfig { healthcheck, ..postgres() }).probes.health
        };
        let check = Healthcheck {
            test: words("CMD ready"),
            interval: Duration::from_secs(1),
            retries: 2,
            ..Healthcheck::default()
        };
        let made = health(Some(check)).expect("the image has a health check");
        assert_eq!((made.interval_ms, made.start_period_ms, made.retries), (1000, 60_000, 9));
        assert_eq!(made.check, Check::Command(words("ready")));
        assert_eq!(health(None), None);
    }

    #[test]
    fn an_entrypoint_of_the_service_discards_the_arguments_of_the_image() {
        let spec = ContainerSpec { entrypoint: Some(words("/bin/sh")), ..ContainerSpec::default() };
        assert_eq!(filled(&spec, &launch(""), postgres()).launch.command, words("/bin/sh"));
        assert_eq!(
            filled(&spec, &launch("-c x"), postgres()).launch.command,
            words("/bin/sh -c x")
        );
        let empty = ContainerSpec { entrypoint: Some(Vec::new()), ..ContainerSpec::default() };
        assert_eq!(filled(&empty, &launch("id"), postgres()).launch.command, words("id"));
        let nothing =
            complete(&empty, &launch(""), &Probes::default(), image(ImageConfig::default()));
        assert!(nothing.is_err_and(|why| why.contains("has no default command")));
    }

    #[test]
    fn an_own_health_check_inherits_the_settings_that_it_does_not_give() {
        let healthcheck = Some(Healthcheck {
            test: words("CMD of-image"),
            interval: Duration::from_secs(2),
            start_period: Duration::from_secs(90),
            retries: 7,
            ..Healthcheck::default()
        });
        // The given value is Docker's default, and stays.
        let given = ProbeTiming { retries: 3, ..ProbeTiming::default() };
        let own = given.docker_probe(words("own"));
        let health = |health_timing, own: &Probe| {
            let spec = ContainerSpec { health_timing, ..ContainerSpec::default() };
            let probes = Probes { health: Some(own.clone()), ..Probes::default() };
            let image = image(ImageConfig { healthcheck: healthcheck.clone(), ..postgres() });
            complete(&spec, &launch(""), &probes, image).expect("has a program").probes.health
        };
        let merged = Probe { interval_ms: 2000, start_period_ms: 90_000, ..own.clone() };
        assert_eq!(health(Some(given), &own), Some(merged.clone()));
        assert_eq!(health(None, &own), Some(own.clone()), "an older version has stored it");
        let edited = health(Some(given), &Probe { interval_ms: 500, ..own });
        assert_eq!(edited, Some(Probe { interval_ms: 500, ..merged }));
    }
}
