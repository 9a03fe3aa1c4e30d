//! `swarm --sites SELECTOR COMMAND`: runs a command on each selected site that is online.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Read as _;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};

use super::shared::exit_signals::ExitSignals;
use crate::exit::{Exit, Failure};
use crate::global::Global;
use crate::hosting::for_site;
use crate::output;

const AT_ONCE: usize = 32;
const INPUT_BYTES_MAX: u64 = 64 << 20;
/// If no command ends for this long, the user is told that other sites wait.
const STALLED: Duration = Duration::from_secs(30);

/// Runs the command of this process on the sites.
///
/// # Errors
/// Exit code 5 if a site is offline, and else that of the first site on which the command has failed.
pub(super) async fn run(global: &Global, selector: &str) -> Result<(), Failure> {
    let sites: BTreeMap<String, bool> =
        global.client()?.get("/v1/site-access", &[("sites", selector)]).await?;
    let Some(width) = sites.keys().map(String::len).max() else {
        return Err(Failure::new(
            Exit::NotFound,
            format!("{selector} matches no site on which you have rights"),
        ));
    };
    let [online, offline] = [true, false].map(|wanted| {
        Vec::from_iter(sites.iter().filter(|it| *it.1 == wanted).map(|it| it.0.as_str()))
    });
    let words = words();
    let input = input(&words)?;
    let mut signals = ExitSignals::new()
        .map_err(|error| Failure::failed(format!("cannot watch signals: {error}")))?;
    let one = |site| for_site::run(site, width, &words, &input).map(move |code| (site, code));
    let mut results =
        futures::stream::iter(online.iter().copied().map(one)).buffer_unordered(AT_ONCE);
    let (mut failed, mut left) = (BTreeMap::new(), online.len());
    while left > 0 {
        tokio::select! {
            Some((site, code)) = results.next() => {
                let code = code.inspect_err(|error| output::warning(&format!("{site}: {error}"))).unwrap_or(1);
                failed.extend((code != 0).then_some((site, code)));
                left -= 1;
            }
            () = tokio::time::sleep(STALLED), if left > AT_ONCE => {
                output::note(&format!("{} sites wait: a command runs on {AT_ONCE} at once", left - AT_ONCE));
            }
            _number = signals.asked() => break,
        }
    }
    let named = |what: &str, all: Vec<&str>| {
        (!all.is_empty()).then(|| format!("{what}: {}", all.join(", ")))
    };
    let exit = match failed.values().next() {
        _ if !offline.is_empty() => Exit::Unreachable,
        Some(code) => Exit::Program(*code),
        None if left > 0 => Exit::Interrupted,
        None => return Ok(()),
    };
    let others = [
        named("failed on", failed.into_keys().collect()),
        named("offline, so nothing was sent or queued", offline),
        (left > 0).then(|| format!("interrupted on {left} of {} sites", online.len())),
    ];
    Err(Failure { exit, message: String::new(), others: others.into_iter().flatten().collect() })
}

/// The arguments of this process, without the first `--sites`.
fn words() -> Vec<OsString> {
    let mut words: Vec<_> = std::env::args_os().skip(1).collect();
    if let Some(at) = words.iter().position(|it| it.as_encoded_bytes().starts_with(b"--sites"))
        && words.remove(at) == "--sites"
    {
        words.remove(at);
    }
    words
}

/// A copy of stdin for each site, if the command asks for it.
fn input(words: &[OsString]) -> Result<Vec<u8>, Failure> {
    let (mut words, mut input) = (words.iter().filter_map(|it| it.to_str()), Vec::new());
    if let Some(pipe) =
        words.clone().find(|it| it.contains("/dev/fd/") || it.contains("/proc/self/fd/"))
    {
        return Err(Failure::usage(format!(
            "only one site could read {pipe}: use a file, or - for stdin"
        )));
    }
    let is_stdin = |it: &str| {
        ["-", "-f-", "-c-", "--interactive"].contains(&it)
            || it.ends_with("=-")
            || it.ends_with("stdin")
    };
    let is_exec = words.clone().any(|it| it == "exec");
    if words.any(|it| is_stdin(it) || is_exec && it == "-i") {
        let read = std::io::stdin().take(INPUT_BYTES_MAX + 1).read_to_end(&mut input);
        if read.map_err(|error| Failure::failed(format!("cannot read stdin: {error}")))? as u64
            > INPUT_BYTES_MAX
        {
            return Err(Failure::usage("--sites takes at most 64 MiB from stdin: use a file"));
        }
    }
    Ok(input)
}
