//! Tests of plans.

use std::time::Duration;

use proptest::prelude::*;
use swarm_images::ImageConfig;

use super::*;

/// Records the names of the requested images. All images have the same settings; the image `onbuild` also has
/// triggers.
#[derive(Default)]
struct Asked(Vec<String>);

impl Bases for Asked {
    fn image(
        &mut self,
        name: &str,
        platform: &Platform,
        _is_exact: bool,
    ) -> Result<(usize, ImageConfig, Platform), Error> {
        self.0.push(format!("{name} {platform}"));
        let mut config = ImageConfig { cmd: vec!["sh".into()], ..ImageConfig::default() };
        config.env = vec!["PATH=/bin".into(), "BASE=1".into()];
        if name == "onbuild" {
            config.on_build = vec!["ENV T=$BASE".into(), "COPY --from=tools a /b".into()];
        }
        Ok((self.0.len() - 1, config, platform.clone()))
    }
}

fn with(text: &str, options: &Options) -> Result<(Plan, Vec<String>), Error> {
    let (file, mut asked) = (Dockerfile::parse("Dockerfile", text)?, Asked::default());
    Ok((plan(&file, options, &"linux/amd64".parse().unwrap(), &mut asked)?, asked.0))
}

fn last(text: &str) -> Stage {
    with(text, &Options::default()).unwrap().0.stages.pop().unwrap()
}

fn run_of(stage: &Stage) -> &Run {
    match &stage.steps.last().unwrap().action {
        Some(Action::Run(run)) => run,
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_the_stages_that_the_target_needs_are_planned() {
    let text = "FROM a AS one\nFROM unused\nFROM b AS two\nFROM one AS three\nCOPY --from=2 x y\n\
        RUN --mount=from=c,target=/m true\nFROM d";
    let (plan, asked) =
        with(text, &Options { target: Some("Three".into()), ..Options::default() }).unwrap();
    assert_eq!(asked, ["a linux/amd64", "b linux/amd64", "c linux/amd64"]);
    let target = &plan.stages[2];
    assert_eq!(target.base, Some(Origin::Stage(0)));
    assert_eq!(target.steps[1].origins, [Origin::Stage(1)]);
    assert_eq!(target.steps[2].origins, [Origin::Image(2)]);
}

#[test]
fn arguments_have_the_scopes_of_docker() {
    let text = "ARG TAG=1 HIDDEN=h GIVEN\nFROM --platform=$BUILDPLATFORM a:$TAG AS one\nARG TAG\nARG TARGETARCH\n\
        ENV BOTH=env SEEN=${HIDDEN:-no} EARLY=$BOTH\nFROM one\nARG BOTH=arg GIVEN=default UNSET\nRUN env";
    let args = [("GIVEN", "given"), ("OTHER", "x"), ("https_proxy", "p")];
    let args = args.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let options = Options { args, platform: Some("arm64".into()), ..Options::default() };
    let (plan, asked) = with(text, &options).unwrap();
    assert_eq!(asked, ["a:1 linux/amd64"]);
    let env: Vec<_> =
        run_of(&plan.stages[1]).env.iter().map(|(it, to)| format!("{it}={to}")).collect();
    assert_eq!(
        env.join(" "),
        "BASE=1 BOTH=env EARLY= GIVEN=given PATH=/bin SEEN=no TAG=1 TARGETARCH=arm64"
    );
    assert_eq!(plan.stages[1].config.env.len(), 5, "arguments must not be stored in the image");
    assert_eq!(plan.proxies, [("https_proxy".to_owned(), "p".to_owned())]);
    assert_eq!(plan.warnings, ["the argument OTHER has no effect: Dockerfile has no ARG OTHER"]);
}

#[test]
fn settings_follow_their_instructions() {
    let text = "FROM a\nENV OLD two  words\nWORKDIR /a\nWORKDIR ../b/$BASE\nSHELL [\"bash\", \"-c\"]\n\
        ENTRYPOINT run $BASE\nEXPOSE 80 7-8/UDP\nVOLUME [\"/v$BASE\"]\nLABEL \"a b\"=\"c d\" e=\n\
        HEALTHCHECK --interval=1m0.5s --retries=2 CMD [\"ok\"]";
    let config = last(text).config;
    assert_eq!((&*config.env[2], &*config.working_dir), ("OLD=two  words", "/b/1"));
    assert_eq!(
        (config.entrypoint.join("|"), config.cmd.len()),
        ("bash|-c|run $BASE".to_owned(), 0)
    );
    assert_eq!(Vec::from_iter(config.exposed_ports), ["7/udp", "8/udp", "80/tcp"]);
    assert!(config.volumes.contains("/v1") && config.labels["a b"] == "c d");
    let check = config.healthcheck.unwrap();
    assert_eq!((check.interval, check.retries), (Duration::from_millis(60_500), 2));
    assert_eq!(last("FROM a\nCMD [\"x\"]\nENTRYPOINT [\"y\"]").config.cmd, ["x"]);
}

#[test]
fn triggers_run_once_and_may_need_stages() {
    let stage = last("FROM a AS tools\nFROM onbuild\nONBUILD RUN <<A\nb\nA");
    assert_eq!(stage.config.env[2], "T=1");
    assert_eq!(stage.steps[2].origins, [Origin::Stage(0)]);
    assert_eq!(stage.steps[2].location, "Dockerfile:2: ONBUILD COPY --from=tools a /b");
    assert_eq!(stage.config.on_build, ["RUN <<A\nb\nA"]);
}

#[test]
fn here_documents_become_scripts() {
    assert_eq!(run_of(&last("FROM a\nRUN <<-A\n\tb $C\nA")).command[2], "b $C\n");
    assert_eq!(run_of(&last("FROM a\nRUN cat <<A >f\nb\nA")).command[2], "cat <<A >f\nb\nA");
    let stage = last("FROM a\nRUN <<A\n#!/bin/awk -f\nA");
    assert_eq!(run_of(&stage).mounts[0].kind, MountKind::Script("#!/bin/awk -f\n".into()));
}

#[test]
fn mistakes_are_shown_with_their_lines() {
    let doubling = format!("ENV A=aaaaaaaa{}", "\nENV A=$A$A".repeat(40));
    for (text, expected) in [
        (
            "COPY --from=y a b\nFROM x AS y\nFROM x",
            ":3: FROM x AS y: the stage in line 1 depends on itself",
        ),
        ("COPY --from=7 a b", ":2: COPY --from=7 a b: there is no stage 7"),
        ("COPY a", "a source and a destination"),
        ("COPY $NONE b", "a source is empty"),
        ("ENV A=b c", "c has no ="),
        ("EXPOSE http", "\"http\" is not a port"),
        ("STOPSIGNAL SIGNOPE", "SIGNOPE"),
        ("HEALTHCHECK --timeout=5 CMD a", "\"5\" is not a duration"),
        ("SHELL bash -c", "JSON list"),
        ("RUN --mount=type=ssh a", "type ssh is not supported"),
        ("RUN --mount=type=cache a", "needs a target"),
        ("RUN --mount=target=/x/.. a", "nothing can be mounted at /"),
        ("RUN --mount=target=/m,bind-propagation=rshared a", "no option bind-propagation"),
        (
            "RUN --mount=type=cache,target=/m,source=../.. a",
            "the option source requires the option from",
        ),
        ("FROM $NONE", "the name is empty"),
        ("FROM --platform=windows/amd64 a", "only Linux"),
        (&doubling, "larger than 512 KiB"),
    ] {
        let error = with(&format!("FROM a AS x\n{text}"), &Options::default()).unwrap_err();
        assert!(error.to_string().contains(expected), "{text}: {error}");
    }
}

proptest! {
    #[test]
    fn no_text_causes_a_panic(
        lines in prop::collection::vec(
            "(FROM|RUN|COPY|ADD|ENV|ARG|EXPOSE|ONBUILD|HEALTHCHECK|WORKDIR|) \
             (--mount=|--chmod=|--from=|--interval=|<<|\\$\\{|BASE|type=|[-ä0-9ax=,:/#%*'\"\\\\}\\[\\] ]){0,12}",
            0..4,
        ),
    ) {
        let planned = with(&format!("FROM a AS x\n{}", lines.join("\n")), &Options::default());
        if let Err(error) = planned {
            prop_assert!(error.to_string().starts_with("Dockerfile:"), "{error}");
        }
    }
}

#[test]
fn named_contexts_replace_images_and_stages() {
    let text = "FROM unused AS tools\nFROM a AS one\nFROM one\nCOPY --from=tools x y\nCOPY --from=docs x y";
    let contexts = [("a", "b"), ("tools", "c"), ("docs", "d")];
    let contexts = contexts.map(|(name, image)| (name.to_owned(), image.to_owned())).into();
    let (plan, asked) = with(text, &Options { contexts, ..Options::default() }).unwrap();
    assert_eq!(asked, ["b linux/amd64", "c linux/amd64", "d linux/amd64"]);
    assert_eq!(plan.base_image(), Some(0));
}

#[test]
fn a_tenant_has_a_lower_limit_for_expansion() {
    let text = format!("FROM a\nENV a={}\n{}", "x".repeat(100_000), "USER $a\n".repeat(100));
    assert!(with(&text, &Options::default()).unwrap().0.bytes > 16 << 20);
    let _memory = swarm_images::memory::Memory::limited().enter();
    let error = with(&text, &Options::default()).unwrap_err().to_string();
    assert!(error.contains("expand to more than 16 MiB"), "{error}");
}
