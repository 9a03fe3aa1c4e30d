//! One DNS message and its answer, over UDP or TCP.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use domain::base::iana::Rcode;
use domain::base::{MessageBuilder, Rtype};
use ring::rand::{SystemRandom, generate};
use swarm_web::dial::late;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

const UDP_WITHIN: Duration = Duration::from_secs(2);
const TCP_WITHIN: Duration = Duration::from_secs(5);
/// The largest answer over UDP without EDNS.
const DATAGRAM_MAX: usize = 512;

pub(super) type Message = domain::base::Message<Vec<u8>>;

pub(super) fn name(text: &str) -> io::Result<domain::base::Name<Vec<u8>>> {
    text.parse().map_err(io::Error::other)
}

/// A message with a random id.
pub(super) fn builder() -> MessageBuilder<Vec<u8>> {
    let id = generate(&SystemRandom::new()).expect("the kernel has random numbers").expose();
    let mut builder = MessageBuilder::new_vec();
    builder.header_mut().set_id(u16::from_be_bytes(id));
    builder
}

/// Asks one server. An unknown name is an answer, and any other refusal is an error.
pub(super) async fn ask(server: SocketAddr, owner: &str, kind: Rtype) -> io::Result<Message> {
    let mut query = builder().question();
    query.header_mut().set_rd(true);
    query.push((name(owner)?, kind)).map_err(io::Error::other)?;
    let query = query.into_message();

    let answer = match timeout(UDP_WITHIN, over_udp(server, &query)).await {
        Ok(Ok(answer)) if !answer.header().tc() => answer,
        _lost_or_truncated => over_tcp(server, &query).await?,
    };
    match answer.header().rcode() {
        Rcode::NOERROR | Rcode::NXDOMAIN => Ok(answer),
        code => Err(io::Error::other(format!("it answers {code}"))),
    }
}

async fn over_udp(server: SocketAddr, query: &Message) -> io::Result<Message> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(query.as_slice()).await?;
    let mut bytes = vec![0; DATAGRAM_MAX];
    let length = socket.recv(&mut bytes).await?;
    bytes.truncate(length);
    answer_to(query, bytes)
}

pub(super) async fn over_tcp(server: SocketAddr, query: &Message) -> io::Result<Message> {
    let exchange = async {
        let length = u16::try_from(query.as_slice().len()).map_err(io::Error::other)?;
        let mut stream = TcpStream::connect(server).await?;
        stream.write_all(&[&length.to_be_bytes(), query.as_slice()].concat()).await?;
        let mut bytes = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut bytes).await?;
        answer_to(query, bytes)
    };
    timeout(TCP_WITHIN, exchange).await.map_err(|_late| late(TCP_WITHIN))?
}

fn answer_to(query: &Message, bytes: Vec<u8>) -> io::Result<Message> {
    // The answer to an update need not repeat the question (RFC 2136, 3.8).
    let fits = |answer: &Message| {
        let is_bare = answer.header_counts().qdcount() == 0;
        answer.is_answer(query) || is_bare && answer.header().id() == query.header().id()
    };
    let answer = Message::from_octets(bytes).ok().filter(fits);
    answer.ok_or_else(|| io::Error::other("its answer does not fit the question"))
}
