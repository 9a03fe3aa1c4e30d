//! Untrusted text: control characters in objects that other users declare, and system text in legacy encodings.

use std::fs;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Result, ensure};
use swarm_chaos::invariants::programs;
use swarm_chaos::real::{Cluster, Swarm, wait_until};

use crate::support::SOON;

/// Sets the title of a terminal, and then begins a new line.
const HOSTILE: &str = "\u{1b}]0;x\u{7}\nforged";
/// A label whose key also sets the terminal's title. Keys cannot contain white space.
const LABEL: &str = "\u{1b}]0;x\u{7}=\u{1b}]0;x\u{7}\nforged";

/// Commands that print text for people to read, such as tables.
const SHOWN: [&str; 22] = [
    "service ls",
    "service ps web bad",
    "service inspect --pretty web",
    "service explain web",
    "service history web",
    "service diff web",
    "service logs web bad",
    "service endpoints web",
    "node ls",
    "node ps self",
    "node inspect --pretty self",
    "config ls",
    "config inspect --pretty c",
    "secret ls",
    "secret inspect --pretty s",
    "volume ls",
    "image ls",
    "plan service scale web=2",
    "rebalance --dry-run",
    "events --since 1h --until 0s",
    "status",
    "top",
];

#[test]
async fn control_characters_of_other_users_do_not_reach_the_terminal() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let run = async |words: &[&str]| Swarm::at(&dir, words).run_with(b"1").await;
    let variable = format!("A={HOSTILE}");
    run(&["node", "update", "--label-add", LABEL, "self"]).await?.ok()?;
    run(&["config", "create", "--label", LABEL, "c", "-"]).await?.ok()?;
    run(&["secret", "create", "--label", LABEL, "s", "-"]).await?.ok()?;
    let says = "printf '%s\n' \"$A\" >&2; exec sleep 86400";
    let fails = "printf '%s' \"$A\" >&2; exit 3";
    for (name, script) in [("web", says), ("bad", fails)] {
        let create = ["service", "create", "--detach", "--name", name, "--label", LABEL];
        let options = ["--env", &variable, "--restart-max-attempts", "1", "--runtime", "process"];
        let program = ["--", "/bin/sh", "-c", script, HOSTILE];
        run(&[&create[..], &options, &program].concat()).await?.ok()?;
    }
    run(&["service", "update", "--label-add", &format!("b={HOSTILE}"), "web"]).await?.ok()?;
    wait_until("the failure is shown", SOON, async || {
        run(&["service", "ps", "bad"]).await.ok()?.stdout.contains("exit code 3").then_some(())
    })
    .await?;

    let mut escaped = 0;
    for line in SHOWN {
        let output = run(&line.split(' ').collect::<Vec<_>>()).await?;
        ensure!(output.code == 0, "{line}: {output:?}");
        let shown = output.stdout + &output.stderr;
        let raw = shown.chars().find(|it| it.is_control() && *it != '\n');
        ensure!(raw.is_none(), "{line} shows {raw:?}: {shown:?}");
        let forged = shown.lines().any(|it| it.trim_start().starts_with("forged"));
        ensure!(!forged, "{line} shows a forged line: {shown}");
        escaped += usize::from(shown.contains("forged"));
    }
    ensure!(escaped >= 8, "only {escaped} commands show the text at all");
    Ok(())
}

/// A wrapper command that runs the daemon with a Latin-1 host name, and with the file `passwd` as `/etc/passwd`.
fn in_latin_1(passwd: &str) -> Vec<String> {
    let script = format!(
        "printf 'caf\\351' >/proc/sys/kernel/hostname && \
         mount --bind {passwd} /etc/passwd && exec \"$@\""
    );
    ["unshare", "--mount", "--uts", "sh", "-c", &script, "sh"].map(str::to_owned).to_vec()
}

#[test(needs(ROOT))]
async fn a_machine_with_text_in_an_old_encoding_runs_and_stops_programs() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    // The tasks run as another user, who needs access to these directories.
    fs::set_permissions(cluster.scratch(), fs::Permissions::from_mode(0o755))?;
    let passwd = cluster.scratch().join("passwd");
    fs::write(
        &passwd,
        b"root:x:0:0:root:/root:/bin/sh\nj\xf6:x:70:70:J\xf6rg:/:\nweb:x:71:71::/:\n",
    )?;
    // The kernel keeps 15 bytes of a process name, which cuts this name in the middle of a character. The second
    // name is not valid UTF-8.
    let half = cluster.scratch().join("aaaaaaaaaaaaaaé-dienst");
    let latin = cluster.scratch().join(std::ffi::OsString::from_vec(b"d\xe9mon".to_vec()));
    for program in [&half, &latin] {
        std::os::unix::fs::symlink("/bin/sleep", program)?;
    }
    let node = cluster.add_place()?;
    node.wrap(in_latin_1(&passwd.display().to_string()));
    let (dir, addr) = (node.dir.clone(), node.addr.to_string());
    node.spawn(&["init", "--foreground", "--listen-addr", &addr, "--advertise-addr", &addr])?;
    node.serving().await?;

    let run = async |words: &[&str]| Swarm::at(&dir, words).run().await?.ok();
    let create = ["service", "create", "--user", "web", "--runtime", "process", "--name"];
    let half = half.to_string_lossy();
    run(&[&create[..], &["half", "--", &half, "86400"]].concat()).await?;
    // Arguments have to be UTF-8, so a shell finds the program with a glob pattern instead.
    let script = format!("{}/d*mon 86400 & wait", cluster.scratch().display());
    run(&[&create[..], &["latin", "--", "/bin/sh", "-c", &script]].concat()).await?;
    ensure!(
        run(&["exec", "half", "id", "-u"]).await?.trim() == "71",
        "the task does not run as the user web"
    );
    ensure!(run(&["node", "ls"]).await?.contains("caf\u{fffd}"), "the host name is not shown");
    let shown = run(&["top"]).await?;
    ensure!(shown.contains("dienst") && shown.contains("mon 86400"), "top shows {shown}");
    for service in ["half", "latin"] {
        ensure!(!programs(&cluster, service)?.is_empty(), "{service} does not run");
        run(&["service", "rm", service]).await?;
    }
    wait_until("all programs have ended", SOON, async || {
        cluster.nodes()[0].task_processes().ok()?.is_empty().then_some(())
    })
    .await
}
