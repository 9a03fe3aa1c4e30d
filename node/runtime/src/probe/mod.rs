//! Probes a running task: one check, one answer within a time limit.
//!
//! The agent decides how often to probe and how to react. Probes that run a command inside the task are
//! implemented by each runtime.

mod grpc;
mod http;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use swarm_model::probe::{ProbeRequest, ProbeScheme};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// Maximum number of bytes that are read from a probe's output.
pub(crate) const OUTPUT_MAX: usize = 4096;

/// The result of one probe.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Answer {
    /// The probe succeeded.
    Passed,
    /// The probe failed, or did not answer in time.
    Failed(String),
    /// The task could not be probed, so its health is unknown.
    Unknown(String),
}

/// The answer for a probe that timed out.
pub(crate) fn late(within: Duration) -> Answer {
    Answer::Failed(format!("no answer within {}", Span(within)))
}

/// Formats a short duration for users: `200ms`, `5s`, `1.500s`.
pub(super) struct Span(pub(super) Duration);

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_millis() {
            millis if millis < 1000 => write!(f, "{millis}ms"),
            millis if millis.is_multiple_of(1000) => write!(f, "{}s", millis / 1000),
            millis => write!(f, "{}.{:03}s", millis / 1000, millis % 1000),
        }
    }
}

/// Checks whether `port` accepts a connection. The connection is closed at once.
pub(crate) async fn tcp(
    connecting: impl Future<Output = io::Result<TcpStream>>,
    port: u16,
    within: Duration,
) -> Answer {
    match tokio::time::timeout(within, connecting).await {
        Err(_late) => late(within),
        Ok(Ok(_connected)) => Answer::Passed,
        Ok(Err(error)) => refused(port, &error),
    }
}

/// Requests `path` over a connection to `port`, and checks the status of the response.
pub(crate) async fn http(
    connecting: impl Future<Output = io::Result<TcpStream>>,
    port: u16,
    path: &str,
    within: Duration,
) -> Answer {
    let asked = async {
        match connecting.await.and_then(|it| Ok((it.peer_addr()?, it))) {
            Ok((address, mut stream)) => {
                get(&mut stream, &http::request(address, path, &[]), port, path).await
            }
            Err(error) => refused(port, &error),
        }
    };
    tokio::time::timeout(within, asked).await.unwrap_or_else(|_late| late(within))
}

/// A connection to a task.
pub trait ProbeStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ProbeStream for T {}

/// Sends `request` over a connection to `address`. The caller provides TLS and the time limit.
pub async fn probe_over(
    stream: &mut dyn ProbeStream,
    address: SocketAddr,
    request: &ProbeRequest,
) -> Answer {
    let ProbeRequest { port, path, headers, .. } = request;
    match request.scheme {
        ProbeScheme::Tcp => Answer::Passed,
        ProbeScheme::Http | ProbeScheme::Https => {
            get(stream, &http::request(address, path, headers), *port, path).await
        }
        ProbeScheme::Grpc => match grpc::check(stream, address, path).await {
            Ok(()) => Answer::Passed,
            Err(error) => Answer::Failed(format!("gRPC on port {port}: {error}")),
        },
    }
}

impl Answer {
    /// Whether an HTTP server has responded, but with a status that is no success.
    pub fn is_http_error(&self) -> bool {
        matches!(self, Self::Failed(why) if why.starts_with("GET "))
    }
}

async fn get(stream: &mut dyn ProbeStream, request: &str, port: u16, path: &str) -> Answer {
    let sent = async {
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await
    };
    if let Err(error) = sent.await {
        return Answer::Failed(format!("port {port}: cannot send: {error}"));
    }
    let mut head = Vec::new();
    let mut part = [0; 512];
    loop {
        match http::status(&head) {
            http::Status::Unfinished if head.len() >= OUTPUT_MAX => break,
            http::Status::Unfinished => {}
            http::Status::Line { code: 200..=399, .. } => return Answer::Passed,
            http::Status::Line { text, .. } => {
                return Answer::Failed(format!("GET {path} on port {port}: {text}"));
            }
            http::Status::Nonsense => break,
        }
        match stream.read(&mut part).await {
            Ok(0) => break,
            Ok(length) => head.extend_from_slice(&part[..length]),
            Err(error) => {
                return Answer::Failed(format!("port {port}: no answer: {error}"));
            }
        }
    }
    Answer::Failed(format!("port {port} does not answer with HTTP"))
}

fn refused(port: u16, error: &io::Error) -> Answer {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => {
            Answer::Failed(format!("port {port}: connection refused"))
        }
        io::ErrorKind::ConnectionReset
        | io::ErrorKind::NotConnected
        | io::ErrorKind::TimedOut
        | io::ErrorKind::HostUnreachable
        | io::ErrorKind::NetworkUnreachable => Answer::Failed(format!("port {port}: {error}")),
        // No free file handles or local ports: a problem of the node, not of the task.
        _ => Answer::Unknown(format!("port {port}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, SocketAddr};
    use tokio::net::{TcpListener, TcpSocket};

    const SOON: Duration = Duration::from_secs(10);

    /// A server that answers each connection with the bytes in `says`. Also returns the server's address.
    async fn server(says: &'static [u8]) -> (SocketAddr, impl Future<Output = ()>) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let serve = async move {
            loop {
                let (mut stream, _) = listener.accept().await.expect("accepted");
                let mut asked = [0; 1024];
                let length = stream.read(&mut asked).await.expect("the request arrives");
                let asked = String::from_utf8_lossy(&asked[..length]).into_owned();
                assert!(asked.starts_with("GET /healthz HTTP/1.1\r\nHost: 127.0.0.1:"), "{asked}");
                assert!(asked.ends_with("\r\n\r\n"), "{asked}");
                stream.write_all(says).await.expect("the response is sent");
            }
        };
        (address, serve)
    }

    async fn get_from(address: SocketAddr, path: &str, within: Duration) -> Answer {
        http(TcpStream::connect(address), address.port(), path, within).await
    }

    async fn asked(says: &'static [u8]) -> Answer {
        let (address, serve) = server(says).await;
        tokio::select! {
            answer = get_from(address, "/healthz", SOON) => answer,
            () = serve => unreachable!("the server never ends"),
        }
    }

    #[test(one_thread)]
    async fn only_a_status_from_200_to_399_is_well() {
        let failed = |answer: Answer, word: &str| match answer {
            Answer::Failed(why) => assert!(why.contains(word), "{why}"),
            other => unreachable!("{word}: {other:?}"),
        };
        assert_eq!(asked(b"HTTP/1.1 200 OK\r\n\r\nfine").await, Answer::Passed);
        assert_eq!(asked(b"HTTP/1.0 204\r\n\r\n").await, Answer::Passed);
        assert_eq!(asked(b"HTTP/1.1 399 Odd\r\n").await, Answer::Passed);
        failed(asked(b"HTTP/1.1 503 Service Unavailable\r\n\r\n").await, "503 Service Unavailable");
        failed(asked(b"HTTP/1.1 400 Bad\r\n\r\n").await, "GET /healthz on port ");
        failed(asked(b"HTTP/1.1 199 Early\r\n\r\n").await, "199 Early");
        failed(asked(b"SSH-2.0-OpenSSH\r\n").await, "does not answer with HTTP");
        failed(asked(&[b'H'; 2 * OUTPUT_MAX]).await, "does not answer with HTTP");
        failed(asked(b"").await, "does not answer with HTTP");
    }

    #[test(one_thread)]
    async fn a_task_that_does_not_listen_or_answer_is_unhealthy() {
        // Test refused connections first, before the socket listens. Testing them after closing a listener would
        // be unreliable for two reasons. A child process of another test could still hold the listener's
        // descriptor, which keeps the listener open. Also, another test could take the freed port.
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).expect("a port");
        let address = socket.local_addr().expect("bound");
        let touch = || tcp(TcpStream::connect(address), address.port(), SOON);
        let refused = format!("port {}: connection refused", address.port());
        assert_eq!(touch().await, Answer::Failed(refused.clone()));
        assert_eq!(get_from(address, "/", SOON).await, Answer::Failed(refused));
        let _listener = socket.listen(8).expect("listens");
        assert_eq!(touch().await, Answer::Passed);
        let short = Duration::from_millis(50);
        // The kernel accepts the connection, but no program reads from it.
        assert_eq!(
            get_from(address, "/", short).await,
            Answer::Failed("no answer within 50ms".into())
        );
    }

    #[test]
    fn durations_are_written_with_their_unit() {
        let text = |millis| Span(Duration::from_millis(millis)).to_string();
        assert_eq!([text(50), text(5000), text(1500)], ["50ms", "5s", "1.500s"]);
    }
}
