//! One end of a connection, on which a test reads and writes HTTP/1 by hand.

use std::net::{IpAddr, SocketAddr};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

pub(crate) struct Wire<S = TcpStream> {
    pub(crate) stream: S,
    unread: Vec<u8>,
}

/// A request or a response.
#[derive(Debug, Clone)]
pub(crate) struct Message {
    pub(crate) head: String,
    pub(crate) body: Vec<u8>,
}

impl Message {
    pub(crate) fn line(&self) -> &str {
        self.head.lines().next().unwrap()
    }

    pub(crate) fn status(&self) -> u16 {
        self.head[9..12].parse().unwrap()
    }

    pub(crate) fn all(&self, name: &str) -> Vec<&str> {
        let fields = self.head.lines().filter_map(|line| line.split_once(':'));
        fields
            .filter(|(found, _)| found.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.trim())
            .collect()
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let all = self.all(name);
        assert!(all.len() <= 1, "{name} is repeated in {}", self.head);
        all.first().copied()
    }

    pub(crate) fn text(&self) -> &str {
        str::from_utf8(&self.body).unwrap()
    }

    /// The request that an echoing task has got.
    pub(crate) fn echoed(&self) -> Self {
        assert_eq!(self.status(), 200, "{}{}", self.head, self.text());
        let (head, body) = self.text().split_once("\r\n\r\n").unwrap();
        Self { head: head.to_owned(), body: body.into() }
    }
}

impl Wire {
    pub(crate) async fn connect(address: SocketAddr) -> Self {
        Self::connect_from([127, 0, 0, 1].into(), address).await
    }

    pub(crate) async fn connect_from(source: IpAddr, address: SocketAddr) -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((source, 0).into()).unwrap();
        socket.set_nodelay(true).unwrap();
        Self::new(socket.connect(address).await.unwrap())
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self { stream, unread: Vec::new() }
    }

    pub(crate) async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.stream.write_all(bytes.as_ref()).await.unwrap();
        self.stream.flush().await.unwrap();
    }

    async fn fill(&mut self) -> Option<()> {
        self.unread.reserve(16 << 10);
        self.stream.read_buf(&mut self.unread).await.ok().filter(|length| *length > 0).map(drop)
    }

    /// The bytes up to and with `end`; `None` if the connection ends before.
    pub(crate) async fn until(&mut self, end: &str) -> Option<String> {
        loop {
            if let Some(at) = self.unread.windows(end.len()).position(|it| it == end.as_bytes()) {
                return Some(
                    String::from_utf8_lossy(&self.take(at + end.len()).await?).into_owned(),
                );
            }
            self.fill().await?;
        }
    }

    pub(crate) async fn take(&mut self, length: usize) -> Option<Vec<u8>> {
        while self.unread.len() < length {
            self.fill().await?;
        }
        Some(self.unread.drain(..length).collect())
    }

    /// Everything until the end of the connection.
    pub(crate) async fn rest(&mut self) -> String {
        while self.fill().await.is_some() {}
        String::from_utf8_lossy(&std::mem::take(&mut self.unread)).into_owned()
    }

    pub(crate) async fn head(&mut self) -> Option<Message> {
        Some(Message { head: self.until("\r\n\r\n").await?, body: Vec::new() })
    }

    /// A whole message; `None` if the connection ends before.
    pub(crate) async fn message(&mut self) -> Option<Message> {
        let mut message = self.head().await?;
        if message.header("transfer-encoding").is_none() {
            let length = message.header("content-length").map_or(0, |it| it.parse().unwrap());
            message.body = self.take(length).await?;
            return Some(message);
        }
        loop {
            let length = usize::from_str_radix(self.until("\r\n").await?.trim(), 16).unwrap();
            message.body.extend(self.take(length).await?);
            let end = self.until("\r\n").await?;
            assert_eq!(end, "\r\n", "a chunk or the body does not end");
            if length == 0 {
                return Some(message);
            }
        }
    }

    pub(crate) async fn ask(&mut self, request: impl AsRef<[u8]>) -> Message {
        self.send(request).await;
        self.message().await.expect("a response")
    }
}
