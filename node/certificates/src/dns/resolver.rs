//! The lookups of ACME. They bypass `/etc/hosts` and search domains, which the CA does not have either.

use std::io;
use std::net::{IpAddr, SocketAddr};

use domain::base::Rtype;
use domain::rdata::{self, A, Aaaa, Cname, Ns};
use futures::future::{join, join_all};

use super::wire::{Message, ask};
use crate::host::Host;
use crate::problem::{Problem, quoted};
use crate::record::Txt;

const ALIASES_MAX: usize = 8;
/// The most name servers of a zone, and addresses of a server, that are asked.
const SERVERS_MAX: usize = 16;
const PORT: u16 = 53;

/// Recursive servers, in the order in which they are asked.
#[derive(Clone, Copy)]
pub(crate) struct Resolver<'a>(pub(crate) &'a [SocketAddr]);

impl Resolver<'_> {
    /// Whether the name certainly has no address. In doubt, the CA decides.
    pub(crate) async fn lacks_address(self, name: &str) -> bool {
        self.addresses(name).await.is_ok_and(|found| found.is_empty())
    }

    /// Finds the name and the zone in which the CA will look for `value`.
    pub(crate) async fn locate(self, host: &Host, value: String) -> Result<Txt, Problem> {
        let name =
            self.canonical(format!("_acme-challenge.{}", host.base())).await.map_err(problem)?;
        let zone = self.zone(&name).await.map_err(problem)?;
        Ok(Txt { zone, name, value })
    }

    /// Succeeds if all authoritative servers have the value. The CA may ask any of them.
    pub(crate) async fn confirm(self, txt: &Txt) -> Result<(), Problem> {
        let servers = self.servers(&txt.zone).await.map_err(problem)?;
        let checks = servers.iter().map(|server| async move {
            self.confirm_at(server, txt)
                .await
                .map_err(|error| problem(format!("{server}: {error}")))
        });
        join_all(checks).await.into_iter().collect()
    }

    /// An address that cannot be reached is left out, because many sites lack IPv6.
    async fn confirm_at(self, server: &str, txt: &Txt) -> io::Result<()> {
        let addresses = self.addresses(server).await?.into_iter().take(SERVERS_MAX);
        let answers =
            join_all(addresses.map(|it| ask((it, PORT).into(), &txt.name, Rtype::TXT))).await;
        let has_value = |answer: &Message| {
            let mut records =
                answer.answer().into_iter().flat_map(|it| it.limit_to::<rdata::Txt<_>>());
            records.any(|it| it.is_ok_and(|it| it.data().iter().flatten().eq(txt.value.as_bytes())))
        };
        if !answers.iter().flatten().all(has_value) {
            return Err(io::Error::other(format!("it lacks the TXT record of {}", txt.name)));
        }
        let best = answers.into_iter().reduce(Result::or);
        best.unwrap_or_else(|| Err(io::Error::other("it has no address"))).map(drop)
    }

    async fn ask(self, name: &str, kind: Rtype) -> io::Result<Message> {
        let mut failure = io::Error::other("no resolver is set");
        for server in self.0 {
            match ask(*server, name, kind).await {
                Ok(answer) => return Ok(answer),
                Err(error) => failure = io::Error::other(format!("resolver {server}: {error}")),
            }
        }
        Err(failure)
    }

    async fn addresses(self, name: &str) -> io::Result<Vec<IpAddr>> {
        let (four, six) = join(self.ask(name, Rtype::A), self.ask(name, Rtype::AAAA)).await;
        let mut found = Vec::new();
        for section in [&four, &six].into_iter().flatten().flat_map(Message::answer) {
            found.extend(section.limit_to::<A>().flatten().map(|it| IpAddr::V4(it.data().addr())));
            found.extend(
                section.limit_to::<Aaaa>().flatten().map(|it| IpAddr::V6(it.data().addr())),
            );
        }
        if found.is_empty() { four.and(six).map(|_none| found) } else { Ok(found) }
    }

    async fn canonical(self, mut name: String) -> io::Result<String> {
        for _ in 0..=ALIASES_MAX {
            let answer = self.ask(&name, Rtype::CNAME).await?;
            let alias =
                answer.answer().map_err(io::Error::other)?.limit_to::<Cname<_>>().flatten().next();
            let Some(alias) = alias else { return Ok(name) };
            name = text(alias.data().cname());
        }
        Err(io::Error::other(format!("more than {ALIASES_MAX} CNAMEs lead to {name}")))
    }

    /// The zone's SOA record is the answer for its apex, and the authority for all other names.
    async fn zone(self, name: &str) -> io::Result<String> {
        let answer = self.ask(name, Rtype::SOA).await?;
        let mut records =
            [answer.answer(), answer.authority()].into_iter().flatten().flatten().flatten();
        let zone = records.find(|it| it.rtype() == Rtype::SOA).map(|it| text(it.owner()));
        zone.ok_or_else(|| io::Error::other(format!("{name} is in no zone")))
    }

    async fn servers(self, zone: &str) -> io::Result<Vec<String>> {
        let answer = self.ask(zone, Rtype::NS).await?;
        let records = answer.answer().map_err(io::Error::other)?.limit_to::<Ns<_>>().flatten();
        let servers = Vec::from_iter(records.take(SERVERS_MAX).map(|it| text(it.data().nsdname())));
        if servers.is_empty() {
            return Err(io::Error::other(format!("the zone {zone} has no name server")));
        }
        Ok(servers)
    }
}

fn text(name: impl ToString) -> String {
    name.to_string().trim_end_matches('.').to_ascii_lowercase()
}

fn problem(error: impl ToString) -> Problem {
    Problem::DnsChallenge(quoted(error))
}
