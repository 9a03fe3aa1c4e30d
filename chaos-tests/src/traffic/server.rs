//! The server that this program runs when it is started as a task.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use anyhow::{Result, bail};
use swarm_network::control::Client;

use crate::real::Stopwatch;

/// The first argument when this program is started as a task.
pub(crate) const ARGUMENT: &str = "network-task";
/// The port that the server listens on.
pub(super) const PORT: u16 = 8080;
/// The two requests, of one byte each. The server closes the connection after `LAST`, and keeps it open after
/// `MORE`.
pub(super) const LAST: u8 = b'.';
pub(super) const MORE: u8 = b',';

/// Runs the server if the arguments show that this program was started as a task. `arguments` must begin with the
/// program's name.
///
/// # Errors
/// When the task cannot start.
pub fn run_if_asked(mut arguments: impl Iterator<Item = String>) -> Option<Result<()>> {
    let is_asked = arguments.nth(1).is_some_and(|first| first == ARGUMENT);
    is_asked.then(|| match &arguments.collect::<Vec<_>>()[..] {
        [] => serve(),
        // This mode is used without a cluster. The program attaches to the data plane, prints an empty line, and
        // waits until stdin is closed.
        [dir, task, network, address] => {
            let addresses = BTreeMap::from([(network.parse()?, address.parse()?)]);
            Client::new(Path::new(dir)).attach(task.parse()?, addresses)?;
            writeln!(io::stdout())?;
            Ok(io::stdin().read_to_end(&mut Vec::new()).map(drop)?)
        }
        other => bail!("unknown arguments: {other:?}"),
    })
}

/// Answers each byte with a line: the slot of this task, the address of the client, and the age of this process.
fn serve() -> Result<()> {
    let born = Stopwatch::start();
    let slot: u32 = std::env::var("SWARM_TASK_SLOT")?.parse()?;
    let answer = move |mut stream: TcpStream| -> io::Result<()> {
        let (client, mut question) = (stream.peer_addr()?.ip(), [MORE]);
        while question == [MORE] {
            stream.read_exact(&mut question)?;
            let line = format!("{slot} {client} {}\n", born.elapsed().as_micros());
            stream.write_all(line.as_bytes())?;
        }
        Ok(())
    };
    for stream in TcpListener::bind(("0.0.0.0", PORT))?.incoming().flatten() {
        // Probes close their connections without sending a request.
        std::thread::spawn(move || drop(answer(stream)));
    }
    Ok(())
}
