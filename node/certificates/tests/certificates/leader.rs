//! The caller of the library. Only the stored records outlive a step, so each step has a new leader.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_certificates::dns::Provider;
use swarm_certificates::{
    Account, Acme, Certificate, Challenge, Demand, Due, Host, Identity, LocalCa, Problem, Promise,
    Record, Settings, Source, Step,
};
use swarm_ingress::Proxy;
use swarm_ingress::table::{self, Table};
use swarm_model::units::Timestamp;
use tokio::time::{sleep, timeout};

pub(crate) const MINUTE: Duration = Duration::from_mins(1);
pub(crate) const DAY: Duration = Duration::from_hours(24);
/// A day in January 2027.
pub(crate) const START: Timestamp = Timestamp::from_millis(1_800_000_000_000);
pub(crate) const POLL: Duration = Duration::from_millis(10);
pub(crate) const DEADLINE: Duration = Duration::from_mins(2);

/// For other programs, which have the machine's clock.
pub(crate) fn wall_clock() -> Timestamp {
    Timestamp::default().after(std::time::UNIX_EPOCH.elapsed().unwrap())
}

pub(crate) fn host(text: &str) -> Host {
    Host::parse(text).unwrap()
}

pub(crate) fn settings(directory: &str) -> Settings {
    Settings {
        directory: directory.to_owned(),
        authorities: String::new(),
        email: "admin@example.test".to_owned(),
        binding: None,
        resolvers: Vec::new(),
        dns_domains: Vec::new(),
    }
}

fn stored<T: Serialize + DeserializeOwned>(value: &T) -> T {
    serde_json::from_str(&serde_json::to_string(value).unwrap()).unwrap()
}

pub(crate) struct Leader {
    pub(crate) settings: Settings,
    pub(crate) provider: Option<Arc<dyn Provider>>,
    pub(crate) local: LocalCa,
    pub(crate) account: Account,
    pub(crate) record: Record,
    pub(crate) is_routed: bool,
    pub(crate) now: Timestamp,
    pub(crate) proxy: Proxy,
    /// Whether the leader dies after the step of this number, before it has stored the result.
    pub(crate) dies_after: Box<dyn Fn(usize) -> bool>,
    pub(crate) steps: usize,
}

impl Leader {
    pub(crate) fn new(settings: Settings, name: &str, now: Timestamp) -> Self {
        Self {
            settings,
            provider: None,
            local: LocalCa::generate("test"),
            account: Account::generate(),
            record: Record::new(host(name), now),
            is_routed: true,
            now,
            proxy: Proxy::default(),
            dies_after: Box::new(|_| false),
            steps: 0,
        }
    }

    pub(crate) fn demand(&self) -> Demand<'_> {
        Demand { is_routed: self.is_routed, supplied: None, acme: Some(&self.settings) }
    }

    pub(crate) fn due(&self) -> Due {
        self.record.due(&self.demand(), &self.local, self.now)
    }

    pub(crate) fn promise(&self) -> Promise {
        self.record.promise(&self.demand(), self.now)
    }

    #[track_caller]
    pub(crate) fn problem(&self) -> Problem {
        let promise = self.promise();
        let Promise::NotKept { problem, .. } = promise else { panic!("{promise:?}") };
        problem
    }

    #[track_caller]
    pub(crate) fn certificate(&self) -> Certificate {
        let promise = self.promise();
        assert!(matches!(promise, Promise::Kept { source: Source::Acme, .. }), "{promise:?}");
        self.record.served(&self.demand(), self.now).unwrap().1.clone()
    }

    /// Moves the clock to the next work, and returns how far that is.
    #[track_caller]
    pub(crate) fn skip_pause(&mut self) -> Duration {
        let Due::Wait(Some(time)) = self.due() else { panic!("{:?}", self.due()) };
        time.since(std::mem::replace(&mut self.now, time))
    }

    /// Works until nothing is due, and no order is waiting for the CA.
    pub(crate) async fn settle(&mut self) {
        self.work_until(|_| false).await;
    }

    /// The same, but also stops before a step if `is_reached`.
    pub(crate) async fn work_until(&mut self, is_reached: impl Fn(&Self) -> bool) {
        let work = async { while !is_reached(self) && self.work().await {} };
        assert!(timeout(DEADLINE, work).await.is_ok(), "no end: {:?}", self.record);
    }

    /// Does what is due. A poll does not wait for its time.
    pub(crate) async fn work(&mut self) -> bool {
        let acme = Acme::new(self.settings.clone(), self.provider.clone()).unwrap();
        let (mut account, mut record, now) = (self.account.clone(), self.record.clone(), self.now);
        if account.due(&self.settings, now).is_some_and(|time| time <= now) {
            account = acme.register(&account, now).await;
        } else {
            record = match self.due() {
                Due::Sign => self.local.sign(&record, now).unwrap(),
                Due::Step(step) => sendable(acme.step(step, &account, &record, now)).await,
                Due::Present(challenge) => {
                    self.update_proxy();
                    record.presented(&challenge, now)
                }
                Due::Store(next) => *next,
                Due::Wait(Some(time)) if record.order.is_some() && time.since(now) < MINUTE => {
                    sleep(POLL).await;
                    acme.step(Step::Advance, &account, &record, now).await
                }
                Due::Wait(_) | Due::Forget => return false,
            };
        }
        if !(self.dies_after)(self.steps) {
            (self.account, self.record) = (stored(&account), stored(&record));
        }
        self.steps += 1;
        true
    }

    pub(crate) fn update_proxy(&self) {
        let host = self.record.host.to_string();
        let convert =
            |it: &Identity| table::Identity { chain: it.chain.clone(), key: it.key.0.clone() };
        let served = self.record.served(&self.demand(), self.now);
        let certificate = served.map(|(source, it)| table::Certificate {
            hosts: vec![host.clone()],
            identity: convert(&it.identity),
            is_trusted: source != Source::Local,
        });
        let challenge = self.record.challenge().map(|it| match it.clone() {
            Challenge::Http { token, answer } => table::Challenge::Http { host, token, answer },
            Challenge::Alpn(it) => table::Challenge::Alpn { host, identity: convert(&it) },
            Challenge::Dns(_) => panic!("the proxies have no part in DNS-01"),
        });
        let table = Table {
            certificates: Vec::from_iter(certificate),
            challenges: Vec::from_iter(challenge),
            ..Table::default()
        };
        assert_eq!(self.proxy.update(&table), Default::default());
    }
}

/// The daemon runs steps on a runtime with several threads.
fn sendable<F: Future + Send>(future: F) -> F {
    future
}
