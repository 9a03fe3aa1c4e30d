//! Secrets of tasks without a container: they exist only in memory, and all programs of the task see them.

use std::fs;
use std::path::Path;
use std::time::Duration;

use conformance::{begin, within};
use swarm_model::runtime::Namespace;
use swarm_runtime::{ConfigFile, Failure, Launch, TaskRuntime};

use super::execs::{told, well};
use super::hooks::hook;
use super::{ProcessBench, conformance, is_root, isolation, shell, wait_until};

const SECRET: &str = "swordfish-4711";
/// The secret in base64, without padding.
const BASE64: &str = "c3dvcmRmaXNoLTQ3MTE";

fn secret(path: &str, uid: Option<u32>) -> ConfigFile {
    ConfigFile { path: path.to_owned(), content: SECRET.into(), mode: 0o440, uid, gid: None }
}

/// Whether a file below `dir` contains the secret in plain text, in base64, or as a list of numbers.
fn is_below(dir: &Path) -> bool {
    let numbers =
        |between| SECRET.bytes().map(|it| it.to_string()).collect::<Vec<_>>().join(between);
    let forms = [SECRET, BASE64, &numbers(","), &numbers(", ")];
    let forms = forms.into_iter().flat_map(|form| ["-e", form]);
    let found = std::process::Command::new("grep").arg("-rlF").args(forms).arg(dir).output();
    !found.unwrap().stdout.is_empty()
}

#[test]
fn a_leaked_secret_is_found_in_every_form() {
    let home = tempfile::tempdir().unwrap();
    let numbers = format!("{:?}", SECRET.as_bytes());
    for text in [SECRET, BASE64, &numbers, &numbers.replace(' ', "")] {
        assert!(!is_below(home.path()));
        fs::write(home.path().join("file"), format!("{{\"a\":{text}}}")).unwrap();
        assert!(is_below(home.path()), "{text}");
        fs::remove_file(home.path().join("file")).unwrap();
    }
}

#[test(one_thread)]
async fn a_secret_is_a_file_of_the_task_and_on_no_disk() {
    let bench = ProcessBench::new();
    let mut launch = shell(
        "cd $SWARM_SECRETS_DIR && pwd && cat key sub/key && echo && stat -c %a key && \
         (echo x >key) 2>/dev/null || echo read-only; exec sleep 1000",
    );
    launch.user = is_root().then(|| "65534".to_owned());
    launch.secrets = vec![secret("/key", None), secret("sub/key", None)];
    assert!(!format!("{launch:?}").contains(SECRET));
    let task = launch.task;
    begin(&*bench.runtime, launch).await;
    let log = bench.home.path().join("logs").join(task.to_string()).join("00000001.log");
    let said = || fs::read_to_string(&log).unwrap_or_default();
    wait_until("the program has printed everything", || said().lines().count() == 4).await;
    let said: Vec<_> =
        said().lines().map(|line| line.rsplit_once(' ').unwrap().1.to_owned()).collect();
    let twice = format!("{SECRET}{SECRET}");
    assert_eq!(said[1..], [twice.as_str(), "440", "read-only"]);
    assert!(!is_below(&bench.home.path().join("tasks")));
    if is_root() {
        assert_eq!(
            fs::read_dir(&said[0]).unwrap().count(),
            0,
            "the secrets must not be visible outside the task"
        );
    }
    // Programs that join the task later see the same files.
    assert_eq!(told(&bench, task, "cat $SWARM_SECRETS_DIR/key").await, (well(), SECRET.to_owned()));
    super::probes::ends(&bench, task).await;
    within(bench.runtime.remove(task)).await.unwrap();
    assert!(!Path::new(&said[0]).exists());
}

#[test(one_thread, needs(ROOT))]
async fn hooks_sidecars_and_private_namespaces_share_the_secret() {
    let bench = ProcessBench::new();
    let show = "cat $SWARM_SECRETS_DIR/key; echo";
    let long = Duration::from_secs(60);
    let launch = Launch {
        pre: hook(show, long),
        post: hook(show, long),
        secrets: vec![secret("key", None)],
        ..shell(show)
    };
    assert_eq!(bench.script(launch).await, [SECRET; 3]);
    let launch = isolation::apart(Namespace::ALL, show);
    let launch = Launch { secrets: vec![secret("key", None)], ..launch };
    assert_eq!(bench.script(launch).await, [SECRET]);
}

#[test(one_thread)]
async fn a_secret_outside_of_its_directory_is_refused() {
    let bench = ProcessBench::new();
    let launch = Launch { secrets: vec![secret("../key", None)], ..shell("true") };
    let failure = bench.refusal(launch).await;
    assert!(matches!(failure, Failure::BadConfigPath { .. }), "{failure}");
}
