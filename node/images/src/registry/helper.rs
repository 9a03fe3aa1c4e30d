//! Docker's credential helpers (`credsStore`, `credHelpers`), which are run as `docker-credential-NAME get`.

use std::io;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;

use serde::Deserialize;
use swarm_file::shown::plain;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::time::timeout;

use super::Credentials;

/// A helper's output contains this text if the helper has no login for a registry.
const UNKNOWN: &str = "credentials not found";

/// The output of a helper. It has no `Debug`, because it contains a secret.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    #[serde(default)]
    username: String,
    #[serde(default)]
    secret: String,
}

/// Asks the helper `program` for the login for `server`. Returns `None` if the helper has no such login.
///
/// # Errors
/// A message for the user. It never contains a login.
pub(super) async fn ask(
    program: &Path,
    server: &str,
    home: &Path,
    patience: Duration,
) -> Result<Option<Credentials>, String> {
    let name = program.display();
    let output = match timeout(patience, run(program, server, home)).await {
        Ok(Ok(output)) => output,
        Ok(Err(error)) => return Err(format!("cannot run the credential helper {name}: {error}")),
        Err(_late) => {
            return Err(format!("{name} does not answer within {} s", patience.as_secs()));
        }
    };
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stdout);
        return match said.contains(UNKNOWN) {
            true => Ok(None),
            false => Err(format!("{name} failed: {}", plain(said.trim().as_ref()))),
        };
    }
    let answer = serde_json::from_slice::<Answer>(&output.stdout);
    // The message of the parser is not used, because it may contain a login.
    let Answer { username, secret } =
        answer.map_err(|_odd| format!("{name} returned no credentials"))?;
    Ok(Credentials::of(username, secret))
}

async fn run(program: &Path, server: &str, home: &Path) -> io::Result<Output> {
    let mut command = Command::new(program);
    command
        .arg("get")
        .env("HOME", home)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut child = command.kill_on_drop(true).spawn()?;
    if let Some(mut input) = child.stdin.take() {
        // Ignore errors: a helper may exit without reading its input.
        drop(input.write_all(server.as_bytes()).await);
    }
    child.wait_with_output().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test(one_thread)]
    async fn a_program_is_asked_for_the_login_of_one_registry() {
        let dir = tempfile::tempdir().unwrap();
        let program = dir.path().join("docker-credential-test");
        let script = r#"#!/bin/sh
            read server
            cd "$HOME" && test -f docker-credential-test || exit 2
            case "$1 $server" in
                "get a.example") echo '{"ServerURL":"a.example","Username":"me","Secret":"p"}' ;;
                "get b.example") echo '{"Username":"<token>","Secret":"t"}' ;;
                "get c.example") echo 'credentials not found in native keychain'; exit 1 ;;
                "get d.example") echo 'the store is locked'; exit 1 ;;
                "get e.example") echo 'secret' ;;
                *) exec sleep 1000 ;;
            esac
        "#;
        swarm_testing::write_program(&program, script).unwrap();
        let ask = async |server: &str, seconds| {
            ask(&program, server, dir.path(), Duration::from_secs_f32(seconds)).await
        };
        let login = Credentials::Password { user: "me".to_owned(), password: "p".to_owned() };
        assert_eq!(ask("a.example", 60.0).await, Ok(Some(login)));
        assert_eq!(ask("b.example", 60.0).await, Ok(Some(Credentials::Identity("t".to_owned()))));
        assert_eq!(ask("c.example", 60.0).await, Ok(None));
        assert!(ask("d.example", 60.0).await.unwrap_err().contains("the store is locked"));
        let odd = ask("e.example", 60.0).await.unwrap_err();
        assert!(odd.ends_with("returned no credentials"), "{odd}");
        assert!(ask("slow.example", 0.2).await.unwrap_err().contains("does not answer"));
        let missing =
            super::ask(&dir.path().join("none"), "a", dir.path(), Duration::from_secs(9)).await;
        assert!(missing.unwrap_err().contains("cannot run"));
    }
}
