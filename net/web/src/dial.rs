//! Finds the addresses of a host, and connects to the first one that answers.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::net::{TcpStream, lookup_host};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

/// Delay before the next address is tried as well (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(250);

/// The error for a server that has not answered within `time`.
pub fn late(time: Duration) -> io::Error {
    let text = format!("no answer within {} s", time.as_secs_f32());
    io::Error::new(io::ErrorKind::TimedOut, text)
}

/// The addresses of `host`. A statically linked program knows only DNS and `/etc/hosts`, so the machine's other
/// name services are asked for names of the local network: `nas.local` (mDNS), and `nas`.
///
/// # Errors
/// When no name service knows the host.
pub async fn host_addresses(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let of_machine = || async move {
        let found = listed(&hosts(host).await?, port);
        (!found.is_empty()).then_some(found)
    };
    // mDNS comes first, because some DNS servers never answer for these names.
    let is_mdns = host.trim_end_matches('.').to_ascii_lowercase().ends_with(".local");
    if is_mdns && let Some(found) = of_machine().await {
        return Ok(found);
    }
    let error = match lookup_host((host, port)).await {
        Ok(found) => return Ok(found.collect()),
        Err(error) => error,
    };
    if is_mdns {
        let remedy =
            "a name in .local needs mDNS (the package libnss-mdns), or a line in /etc/hosts";
        return Err(io::Error::new(error.kind(), format!("{error} ({remedy})")));
    }
    if host.contains('.') { Err(error) } else { of_machine().await.ok_or(error) }
}

/// The addresses in the output of `getent ahosts`, which has a line for each address and socket type.
fn listed(output: &str, port: u16) -> Vec<SocketAddr> {
    let first = output.lines().filter_map(|line| line.split_whitespace().next());
    let addresses = first.filter_map(|word| word.parse::<IpAddr>().ok());
    let mut found: Vec<_> = addresses.map(|address| SocketAddr::new(address, port)).collect();
    found.dedup();
    found
}

/// Connects to `host` within `patience`.
pub(crate) async fn dial(
    host: &str,
    port: u16,
    known: Option<&[SocketAddr]>,
    patience: Duration,
) -> io::Result<TcpStream> {
    let work = async {
        let addresses = match known {
            Some(known) => known.to_vec(),
            None => host_addresses(host, port).await?,
        };
        race(addresses, TcpStream::connect).await
    };
    let stream = timeout(patience, work).await.map_err(|_late| late(patience))??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Tries the addresses with alternating families, so that a route that drops packets costs only one head start.
async fn race<T, F: Future<Output = io::Result<T>>>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let (mut rest, mut attempts) = (alternating(addresses).into_iter(), FuturesUnordered::new());
    let mut failure = None;
    loop {
        attempts.extend(rest.next().map(&connect));
        let ended = tokio::select! {
            biased;
            ended = attempts.next() => ended,
            () = sleep(HEAD_START), if rest.len() > 0 => continue,
        };
        match ended {
            Some(Ok(stream)) => return Ok(stream),
            // A family without a route says nothing about the server.
            Some(Err(error)) if error.kind() == io::ErrorKind::NetworkUnreachable => {
                failure.get_or_insert(error);
            }
            Some(Err(error)) => failure = Some(error),
            None => return Err(failure.unwrap_or_else(|| io::Error::other("it has no address"))),
        }
    }
}

/// Alternates between IPv6 and IPv4, beginning with the family of the first address.
fn alternating(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let is_first_v6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (first, second): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == is_first_v6);
    let pairs = (0..first.len().max(second.len())).map(|at| [first.get(at), second.get(at)]);
    pairs.flatten().flatten().copied().collect()
}

/// Time limit for `getent`. mDNS gives up after 5 s.
const HOSTS_WITHIN: Duration = Duration::from_secs(6);

/// The output of `getent ahosts HOST`; `None` if the program is missing or takes too long.
pub(crate) async fn hosts(host: &str) -> Option<String> {
    let mut command = Command::new("getent");
    command.args(["ahosts", "--", host]).stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(HOSTS_WITHIN, command.output()).await.ok()?.ok()?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    fn addresses(all: &[&str]) -> Vec<SocketAddr> {
        all.iter().map(|address| SocketAddr::new(address.parse().unwrap(), 443)).collect()
    }

    #[test(one_thread)]
    async fn ipv4_is_second_even_if_many_ipv6_addresses_never_answer() {
        let tried = Mutex::new(Vec::new());
        let connect = |address: SocketAddr| {
            tried.lock().unwrap().push(address);
            async move {
                if address.is_ipv6() {
                    std::future::pending::<()>().await;
                }
                Ok(address)
            }
        };
        let all = addresses(&["2001:db8::1", "2001:db8::2", "2001:db8::3", "192.0.2.1"]);
        assert_eq!(race(all.clone(), connect).await.unwrap(), all[3]);
        assert_eq!(*tried.lock().unwrap(), [all[0], all[3]]);
    }

    #[test(one_thread)]
    async fn a_refusal_is_reported_rather_than_a_missing_route() {
        let connect = |address: SocketAddr| async move {
            Err::<(), _>(io::Error::from(match address {
                SocketAddr::V4(_) => io::ErrorKind::ConnectionRefused,
                SocketAddr::V6(_) => io::ErrorKind::NetworkUnreachable,
            }))
        };
        for all in [["2001:db8::1", "192.0.2.1"], ["192.0.2.1", "2001:db8::1"]] {
            let error = race(addresses(&all), connect).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        }
    }

    #[test]
    fn each_address_of_getent_counts_once() {
        let output = "192.0.2.7  STREAM nas.local\n192.0.2.7  DGRAM\n2001:db8::7 STREAM\n\nodd\n";
        assert_eq!(listed(output, 443), addresses(&["192.0.2.7", "2001:db8::7"]));
    }
}
