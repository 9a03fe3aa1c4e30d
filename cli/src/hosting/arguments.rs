//! Removes the join token from the arguments of this process, since all users of the machine can read the
//! arguments.

use std::ffi::{OsStr, OsString};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

const OPTION: &[u8] = b"--token";

/// Re-executes the program in the same process, with `--token-file -` instead of `--token TOKEN` and with the
/// token on stdin. Returns only if there is no `--token` option, or if the exec fails.
pub(crate) fn hide_token() {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    if let Some(token) = take_token(&mut arguments) {
        let error = match start_over(&arguments, &token) {
            Ok(never) => match never {},
            Err(error) => error,
        };
        tracing::warn!(%error, "the join token stays visible in the arguments of this process");
    }
}

fn start_over(arguments: &[OsString], token: &OsStr) -> io::Result<std::convert::Infallible> {
    let (input, mut output) = io::pipe()?;
    // The token is far smaller than the buffer of a pipe, so the write does not block.
    output.write_all(token.as_bytes())?;
    drop(output);
    let mut command = Command::new(std::env::current_exe()?);
    if let Some((name, arguments)) = arguments.split_first() {
        command.arg0(name).args(arguments);
    }
    Err(command.stdin(input).exec())
}

/// Replaces the token in `arguments` by `--token-file -`, and returns the token.
fn take_token(arguments: &mut Vec<OsString>) -> Option<OsString> {
    let at = arguments.iter().position(|it| {
        it == "--"
            || it
                .as_bytes()
                .strip_prefix(OPTION)
                .is_some_and(|rest| matches!(rest, [] | [b'=', ..]))
    })?;
    let rest = arguments[at].as_bytes().strip_prefix(OPTION)?;
    let (token, end) = match rest.strip_prefix(b"=") {
        Some(token) => (OsStr::from_bytes(token).to_owned(), at + 1),
        None => (arguments.get(at + 1)?.clone(), at + 2),
    };
    arguments.splice(at..end, ["--token-file".into(), "-".into()]);
    Some(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str, expect: Option<(&str, &str)>) {
        let mut words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let token = take_token(&mut words);
        let words = words.join(OsStr::new(" "));
        match expect {
            Some((rest, taken)) => {
                assert_eq!((words.to_str(), token), (Some(rest), Some(taken.into())));
            }
            None => assert_eq!((words.to_str(), token), (Some(line), None)),
        }
    }

    #[test]
    fn a_token_is_removed_from_any_position_of_the_arguments() {
        let without = "swarm join --token-file - 10.0.0.1 --foreground";
        check("swarm join --token T 10.0.0.1 --foreground", Some((without, "T")));
        check("swarm join --token=T 10.0.0.1 --foreground", Some((without, "T")));
        check("swarm join 10.0.0.1 --token T", Some(("swarm join 10.0.0.1 --token-file -", "T")));
        check("swarm join --token-file T 10.0.0.1", None);
        check("swarm join --token", None);
        check("swarm join -- --token T", None);
    }
}
