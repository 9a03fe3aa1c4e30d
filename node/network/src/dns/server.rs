//! The DNS server for a node's containers. The server listens on one address inside the containers' network.
//!
//! Queries for names of the cluster are answered at once. Any other query gets a thread that waits for the
//! upstream servers.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::alias;
use super::answer::{Answer, Record};
use super::message::{Question, Transport, Wanted, code, refused};
use super::quota::{Permit, Quota};
use super::resolve::Source;
use super::upstream::Upstream;
use super::{DNS_SERVER, outage, search, stream, upstream};
use crate::device::open_namespace;
use crate::kernel::Links;
use crate::shared::{Resolvers, Shared};
use crate::sites;
use crate::time::now;

const PORT: u16 = 53;
/// Maximum number of forwarded queries and TCP connections at the same time.
const PERMITS: usize = 256;
/// Stack size in bytes of the threads that serve forwarded queries and TCP connections.
const STACK: usize = 128 << 10;
/// Time limit for the upstream servers. Clients wait for 5 s, and may ask again.
const UPSTREAM_TIMEOUT: Duration = Duration::from_millis(1900);
/// Time limit for the next question on a TCP connection, and for sending an answer.
const IDLE: Duration = Duration::from_secs(10);
/// Maximum size in bytes of a query over UDP.
const QUESTION_MAX: usize = 4096;

/// The sockets of the server.
#[derive(Debug)]
pub(crate) struct Server {
    datagrams: UdpSocket,
    connections: TcpListener,
    /// The interfaces that lead to the containers.
    links: Mutex<Links>,
    shared: Arc<Shared>,
    quota: Arc<Quota>,
    /// The directory of the data plane.
    dir: PathBuf,
}

/// What to do with a message.
enum Next {
    Answer(Vec<u8>),
    /// The answer takes time: the query goes to the upstream servers, or the container that sent it is not known
    /// yet.
    Wait(Question),
    Ignore,
}

impl Server {
    /// Opens the sockets in the network namespace of the calling thread.
    pub(crate) fn bind(shared: Arc<Shared>, dir: &Path) -> io::Result<Self> {
        let datagrams = UdpSocket::bind((DNS_SERVER, PORT))?;
        let connections = TcpListener::bind((DNS_SERVER, PORT))?;
        let links = Mutex::new(Links::here()?);
        Ok(Self {
            datagrams,
            connections,
            links,
            shared,
            quota: Quota::new(PERMITS),
            dir: dir.to_owned(),
        })
    }

    /// The daemon's answer for a service of other sites; `None` for other names, or if nothing is imported.
    fn of_sites(&self, asker: Ipv4Addr, question: &Question) -> Option<Answer> {
        let name = question.name.strip_suffix(sites::SUFFIX)?;
        match sites::resolve(&self.dir, asker, name) {
            Ok(Ipv4Addr::UNSPECIFIED) => Some(Answer::Missing),
            Ok(address) => {
                let record =
                    (question.wanted == Wanted::Addresses).then_some(Record::Address(address));
                Some(Answer::Found(record.into_iter().collect()))
            }
            Err(error) => (error.kind() != io::ErrorKind::NotFound).then_some(Answer::Failed),
        }
    }

    /// Starts the threads that answer queries. The threads run in the network namespace of the calling thread,
    /// which must be the host's namespace.
    pub(crate) fn start(self) -> io::Result<()> {
        let server = Arc::new(self);
        let of_datagrams = server.clone();
        thread::Builder::new()
            .name("names".to_owned())
            .spawn(move || of_datagrams.serve_datagrams())?;
        thread::Builder::new()
            .name("names-tcp".to_owned())
            .spawn(move || server.serve_connections())?;
        Ok(())
    }

    fn serve_datagrams(self: &Arc<Self>) {
        let mut buffer = vec![0; QUESTION_MAX];
        loop {
            // Ignore errors: an error only reports that an earlier answer did not reach its client.
            let Ok((length, SocketAddr::V4(client))) = self.datagrams.recv_from(&mut buffer) else {
                continue;
            };
            let message = &buffer[..length];
            let question = match self.next(*client.ip(), message, Transport::Udp) {
                Next::Answer(answer) => {
                    self.datagrams.send_to(&answer, client).ok();
                    continue;
                }
                Next::Wait(question) => question,
                Next::Ignore => continue,
            };
            let (server, message) = (self.clone(), message.to_vec());
            let failure = question.answer(&Answer::Failed);
            let work = move |_permit: Permit| {
                let answer = server.wait(*client.ip(), &question, &message, Transport::Udp);
                server.datagrams.send_to(&answer, client).ok();
            };
            if !self.spawn_for(*client.ip(), work) {
                self.datagrams.send_to(&failure, client).ok();
            }
        }
    }

    fn serve_connections(self: &Arc<Self>) {
        loop {
            let Ok((stream, SocketAddr::V4(client))) = self.connections.accept() else {
                crate::time::pause_after_failed_accept();
                continue;
            };
            let server = self.clone();
            let client = *client.ip();
            self.spawn_for(client, move |_permit| drop(server.serve_connection(stream, client)));
        }
    }

    /// Answers all questions on a connection. Some resolvers send several questions, and expect all answers on the
    /// same connection.
    fn serve_connection(&self, mut stream: TcpStream, client: Ipv4Addr) -> io::Result<()> {
        loop {
            let message = stream::read(&mut stream, now() + IDLE)?;
            let answer = match self.next(client, &message, Transport::Tcp) {
                Next::Answer(answer) => answer,
                Next::Wait(question) => self.wait(client, &question, &message, Transport::Tcp),
                Next::Ignore => return Ok(()),
            };
            stream::write(&mut stream, &answer, now() + IDLE)?;
        }
    }

    /// Runs `work` for a client on a new thread. Returns false if the client has too many threads, or if the
    /// thread cannot be started.
    fn spawn_for(&self, client: Ipv4Addr, work: impl FnOnce(Permit) + Send + 'static) -> bool {
        let Some(permit) = self.quota.take(client) else { return false };
        let thread = thread::Builder::new().name("names-other".to_owned()).stack_size(STACK);
        thread.spawn(move || work(permit)).is_ok()
    }

    /// Answers a message, if that is possible at once.
    fn next(&self, asker: Ipv4Addr, message: &[u8], transport: Transport) -> Next {
        let Some(question) = Question::read(message, transport) else {
            return refused(message).map_or(Next::Ignore, Next::Answer);
        };
        match self.shared.zone().answer(asker, &question) {
            Source::Own(answer) if alias::target(&answer).is_some() => Next::Wait(question),
            Source::Own(answer) => Next::Answer(self.write(&question, answer)),
            Source::Upstream | Source::Unknown => Next::Wait(question),
        }
    }

    /// Answers a question that needs the upstream servers, or that comes from a container that is not known yet.
    /// An answer is always produced, because the client is waiting for it.
    fn wait(
        &self,
        asker: Ipv4Addr,
        question: &Question,
        message: &[u8],
        transport: Transport,
    ) -> Vec<u8> {
        let until = now() + UPSTREAM_TIMEOUT;
        let source = self.shared.zone_for(asker, UPSTREAM_TIMEOUT).answer(asker, question);
        match source {
            Source::Own(answer) => {
                let own = |next: &Question| self.shared.zone().answer(asker, next);
                let upstream =
                    |next: &Question, query: &[u8]| self.wait(asker, next, query, transport);
                self.write(question, alias::follow(question, answer, &own, &upstream))
            }
            Source::Unknown => question.answer(&Answer::Failed),
            Source::Upstream => {
                if let Some(answer) = self.of_sites(asker, question) {
                    return question.answer(&answer);
                }
                let answer = match self.shared.resolvers(asker) {
                    Some(named) => self.ask_named(asker, named, |servers| {
                        upstream::ask(servers, question, message, transport, until)
                    }),
                    None if self.shared.zone().is_outward(asker) => {
                        self.ask_like_host(question, message, transport, until)
                    }
                    None => None,
                };
                answer.unwrap_or_else(|| question.answer(&Answer::Failed))
            }
        }
    }

    /// Asks the servers that the user of a container has named. The queries leave from the container's network
    /// namespace, so they reach exactly what the container reaches. The host asks instead if the namespace is
    /// unknown or cannot reach the server, but never for a container without access to the outside.
    fn ask_named(
        &self,
        asker: Ipv4Addr,
        (task, addresses): Resolvers,
        ask: impl FnOnce(&[Upstream<'_>]) -> Option<Vec<u8>>,
    ) -> Option<Vec<u8>> {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        let namespace = open_namespace(&mut links, task);
        drop(links);
        let mut servers = Vec::new();
        for address in addresses {
            let zone = self.shared.zone();
            let from = namespace.as_ref().filter(|_| !zone.needs_host(address));
            if from.is_some() || zone.may_use_host(asker) {
                servers.push(Upstream { address: SocketAddr::new(address, upstream::PORT), from });
            }
        }
        ask(&servers)
    }

    /// Asks the host's servers. As on the host, a short name is first looked up in the search domains.
    fn ask_like_host(
        &self,
        question: &Question,
        message: &[u8],
        transport: Transport,
        until: Instant,
    ) -> Option<Vec<u8>> {
        let list = upstream::of_host();
        let servers = upstream::servers(&list).into_iter();
        let servers: Vec<_> = servers.map(|address| Upstream { address, from: None }).collect();
        // The search leaves some time for the unchanged name.
        let search_until = until.min(now() + UPSTREAM_TIMEOUT * 3 / 4);
        let ask = |long: &Question, query: &[u8]| {
            upstream::ask(&servers, long, query, transport, search_until)
        };
        let unchanged = || {
            let answer = upstream::ask(&servers, question, message, transport, until);
            if self.shared.outage().suspects(answer.is_some(), now()) {
                self.start_probe(servers.iter().map(|it| it.address).collect());
            }
            answer
        };
        let found = |records| self.write(question, Answer::Found(records));
        match search::addresses(question, &search::domains(&list), ask) {
            None => unchanged(),
            // The name exists, so the answer must not be "no such name".
            Some(records) if records.is_empty() => {
                unchanged().filter(|answer| code(answer) == 0).or_else(|| Some(found(records)))
            }
            Some(records) => Some(found(records)),
        }
    }

    /// Probes on a thread of its own, so that the client's answer does not wait.
    fn start_probe(&self, servers: Vec<SocketAddr>) {
        let shared = self.shared.clone();
        let thread = thread::Builder::new().name("names-probe".to_owned()).stack_size(STACK);
        drop(thread.spawn(move || {
            let is_answered = outage::probe(&servers, now() + UPSTREAM_TIMEOUT);
            shared.outage().note(servers, is_answered, now());
        }));
    }

    fn write(&self, question: &Question, mut answer: Answer) -> Vec<u8> {
        if let Answer::Found(records) = &mut answer
            && !matches!(records[..], [] | [Record::Name(_)] | [Record::Alias(_), ..])
        {
            // Rotate the records, so that clients that always take the first address are spread over all
            // addresses.
            let first = self.shared.turn() % records.len();
            records.rotate_left(first);
        }
        question.answer(&answer)
    }
}
