//! The messages of [`Method::Proxy`]: one stream carries one TCP connection.
//!
//! The stream's first message, the hello, is an [`Ask`]. The task's node answers with [`Message::Connected`] or
//! [`Message::Refused`]. Then both sides send data. If one direction ends without [`Message::End`], the connection
//! was reset.
//!
//! [`Method::Proxy`]: swarm_net::rpc::Method::Proxy

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarm_model::id::TaskId;

#[cfg(any(test, feature = "testing"))]
use swarm_model::fuzz::Target;

/// Maximum size of the data in one message. With the byte for its kind, a message then has at most 8 KiB. Such
/// messages do not count against the receive budget that all streams of a node share, so a slow connection does
/// not delay the others.
pub(super) const DATA_MAX: usize = (8 << 10) - 1;

/// A request for a connection to a port of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ask {
    pub(super) task: TaskId,
    pub(super) port: u16,
    /// Whether the request is refused if the task is not ready, or is about to stop.
    pub(super) only_if_ready: bool,
    /// Whether the client came through a published port. The flag only selects the connection limit that applies.
    /// It grants no access.
    pub(super) is_outside: bool,
}

/// A message after the hello: one byte for the kind, and the content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Message {
    /// The task has accepted the connection.
    Connected,
    /// There is no connection, for this reason.
    Refused(String),
    /// Data of the connection.
    Data(Bytes),
    /// The sender has closed its side of the connection.
    End,
}

impl Message {
    pub(super) fn encode(&self) -> Bytes {
        let (kind, content): (u8, &[u8]) = match self {
            Self::Connected => (0, &[]),
            Self::Refused(why) => (1, &why.as_bytes()[..why.floor_char_boundary(DATA_MAX)]),
            Self::Data(data) => (2, data),
            Self::End => (3, &[]),
        };
        [&[kind], content].concat().into()
    }

    /// `None` if the message is invalid.
    pub(super) fn decode(message: &Bytes) -> Option<Self> {
        match message.split_first().filter(|(_, content)| content.len() <= DATA_MAX)? {
            (0, []) => Some(Self::Connected),
            (1, why) => Some(Self::Refused(str::from_utf8(why).ok()?.to_owned())),
            (2, _data) => Some(Self::Data(message.slice(1..))),
            (3, []) => Some(Self::End),
            _ => None,
        }
    }
}

/// The hello, for the fuzz driver.
#[cfg(any(test, feature = "testing"))]
pub(crate) const ASK: Target =
    Target::new("node.proxy-ask", swarm_net::fuzz::message::<Ask>, || {
        let ask =
            Ask { task: TaskId::from_raw(3), port: 8080, only_if_ready: true, is_outside: false };
        vec![swarm_net::frame::encode(&ask).to_vec()]
    });

/// The other messages, for the fuzz driver.
#[cfg(any(test, feature = "testing"))]
pub(crate) const MESSAGE: Target = Target::new(
    "node.proxy-message",
    |bytes| {
        let message = Message::decode(&Bytes::copy_from_slice(bytes));
        message.inspect(|it| assert_eq!(it.encode(), bytes, "the encoding is unique")).is_some()
    },
    || {
        let (refused, data) = (Message::Refused("no".to_owned()), Message::Data("GET /".into()));
        [Message::Connected, refused, data, Message::End].map(|it| it.encode().to_vec()).into()
    },
);
