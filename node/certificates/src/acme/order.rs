//! The life of an order.
//!
//! A step reads the order's state from the CA before it acts, so it does not matter whether an earlier leader has
//! already acted. An order is given up only if it can no longer yield a certificate.

use std::time::Duration;

use instant_acme::{ChallengeStatus, Error, Identifier, NewOrder, OrderStatus};
use rcgen::{CertificateParams, DistinguishedName};
use swarm_model::units::Timestamp;

use super::account::Account;
use super::session::{Session, explain, other};
use super::signed::Signer;
use super::{challenge, window};
use crate::certificate::{Certificate, Identity};
use crate::dns::{self, Provider, Resolver};
use crate::problem::{Failures, PAUSE_MIN, Problem, quoted};
use crate::record::{Challenge, Issued, Method, Order, Record, Stage, Txt};
use crate::secret::{Secret, new_key};
use crate::settings::Settings;

/// The limits of the time between two polls. In between, it is a quarter of the time in the stage.
const POLL_MIN: Duration = Duration::from_secs(1);
const POLL_MAX: Duration = Duration::from_mins(15);
/// How long the name servers may take to get a TXT record.
const PROPAGATION_MAX: Duration = Duration::from_mins(30);
/// How many of the account's newest orders are searched for one whose URL was lost.
const SEARCHED_MAX: usize = 16;

/// What the steps of an order need.
pub(super) struct Attempt<'a> {
    pub(super) session: &'a Session,
    pub(super) settings: &'a Settings,
    pub(super) resolver: Resolver<'a>,
    pub(super) provider: Option<&'a dyn Provider>,
    pub(super) account: &'a Account,
}

/// Why a step has failed.
enum Fault {
    /// A request has failed. The order stays, unless the CA does not know it.
    Request(Error),
    /// The order stays.
    Passing(Problem),
    /// The order is of no use.
    Final(Problem),
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Request(error)
    }
}

impl Attempt<'_> {
    pub(super) async fn prepare(&self, record: &mut Record) {
        let methods = self.settings.methods(&record.host);
        if methods != [Method::Dns] && self.resolver.lacks_address(record.host.base()).await {
            return self.fail(record, Problem::NoAddress);
        }
        match self.account.url_at(&self.settings.directory) {
            Ok(account) => record.order = Some(self.blank(account, methods, None)),
            Err(problem) => self.fail(record, problem),
        }
    }

    pub(super) async fn advance(&self, record: &mut Record) {
        let (now, Some(order)) = (self.session.now, record.order.clone()) else { return };
        if self.account.url_at(&self.settings.directory) != Ok(&order.account) {
            record.close_order(now);
            return;
        }
        let done = match (&order.stage, &order.url) {
            (Stage::Offered(Challenge::Dns(txt)), _) => self.publish(record, txt).await,
            (Stage::Published(txt), _) => self.await_servers(record, &order, txt).await,
            (_, None) => self.place(record).await,
            (_, Some(url)) => self.follow(record, &order, url).await,
        };
        let (problem, is_final) = match done {
            Ok(()) => return,
            Err(Fault::Request(error)) => {
                let status = self.session.last().status;
                let is_gone = matches!((&error, status), (Error::Api(_), Some(404 | 410)));
                let problem = self.session.problem(error);
                let is_final = is_gone || matches!(problem, Problem::Forbidden(_));
                (problem, is_final)
            }
            Err(Fault::Passing(problem)) => (problem, false),
            Err(Fault::Final(problem)) => (problem, true),
        };
        // Without a URL, the next attempt starts again with the check of the name.
        if is_final || order.url.is_none() {
            record.close_order(now);
        }
        self.fail(record, problem);
    }

    fn blank(&self, account: &str, methods: Vec<Method>, setback: Option<Problem>) -> Order {
        let (account, key) = (account.to_owned(), Secret::of(&new_key()));
        Order {
            account,
            key,
            methods,
            setback,
            url: None,
            stage: Stage::Open,
            since: self.session.now,
        }
    }

    fn fail(&self, record: &mut Record, problem: Problem) {
        tracing::warn!(host = %record.host, error = %problem, "cannot get a certificate");
        let pause = Failures::add(&mut record.failures, problem, self.session.now);
        record.next_attempt = self.session.after(pause);
    }

    fn poll_later(&self, record: &mut Record) {
        let waited = record.order.as_ref().map(|order| self.session.now.since(order.since));
        let pause = (waited.unwrap_or_default() / 4).clamp(POLL_MIN, POLL_MAX);
        record.next_attempt = self.session.after(pause);
    }

    async fn place(&self, record: &mut Record) -> Result<(), Fault> {
        let account = self.account.open(self.session).await?;
        let url = match self.find_lost(&account, record).await {
            Ok(Some(url)) => url,
            Err(error) if matches!(self.session.last().status, None | Some(429 | 503)) => {
                return Err(error.into());
            }
            Ok(None) | Err(_) => self.create(&account, record).await?,
        };
        if let Some(order) = &mut record.order {
            order.url = Some(url);
        }
        Ok(())
    }

    /// Finds an order that an earlier leader has placed, but not stored. A CA without a list of orders, such as
    /// Let's Encrypt, returns that order by itself.
    async fn find_lost(
        &self,
        account: &instant_acme::Account,
        record: &Record,
    ) -> Result<Option<String>, Error> {
        let urls = Signer::new(self.session, &self.account.key).await?.orders(account.id()).await?;
        for url in urls.into_iter().rev().take(SEARCHED_MAX) {
            let mut order = account.order(url.clone()).await?;
            let state = order.state();
            if matches!(state.status, OrderStatus::Pending | OrderStatus::Ready)
                && state.authorizations.len() == 1
                && let Some(name) = order.identifiers().next().await
                && name?.to_string() == record.host.as_str()
            {
                return Ok(Some(url));
            }
        }
        Ok(None)
    }

    async fn create(
        &self,
        account: &instant_acme::Account,
        record: &Record,
    ) -> Result<String, Error> {
        let names = [Identifier::Dns(record.host.to_string())];
        if let Ok(id) = window::certificate_id(record, &self.settings.directory) {
            match account.new_order(&NewOrder::new(&names).replaces(id)).await {
                Ok(order) => return Ok(order.url().to_owned()),
                Err(error) if matches!(self.session.last().status, None | Some(429 | 500..)) => {
                    return Err(error);
                }
                // The CA lacks ARI, or another order or account has the certificate. That must not stop a renewal.
                Err(error) => tracing::debug!(%error, "ordering without `replaces`"),
            }
        }
        Ok(account.new_order(&NewOrder::new(&names)).await?.url().to_owned())
    }

    async fn follow(&self, record: &mut Record, order: &Order, url: &str) -> Result<(), Fault> {
        let account = self.account.open(self.session).await?;
        let mut remote = account.order(url.to_owned()).await?;
        match remote.state().status {
            OrderStatus::Pending => return self.authorize(record, order, &mut remote).await,
            OrderStatus::Invalid => return self.fall_back(record, order, &mut remote).await,
            OrderStatus::Valid => return self.download(record, order, &mut remote).await,
            OrderStatus::Ready => remote.finalize_csr(&request(record, &order.key)?).await?,
            OrderStatus::Processing => {}
        }
        record.enter(Stage::Open, self.session.now);
        self.poll_later(record);
        Ok(())
    }

    /// Chooses a challenge, or lets the CA validate the one that is presented.
    async fn authorize(
        &self,
        record: &mut Record,
        order: &Order,
        remote: &mut instant_acme::Order,
    ) -> Result<(), Fault> {
        let mut all = remote.authorizations();
        let mut authorization = all.next().await.ok_or(Error::Str("an authorization"))??;
        let is_offered = |method: &Method| {
            authorization.challenges.iter().any(|it| it.r#type == challenge::type_of(*method))
        };
        let methods = Vec::from_iter(order.methods.iter().copied().filter(is_offered));
        let offer = methods.first().and_then(|it| authorization.challenge(challenge::type_of(*it)));
        let Some(mut offer) = offer else {
            let none = || Problem::Refused("it offers no challenge that fits".to_owned());
            return Err(Fault::Final(order.setback.clone().unwrap_or_else(none)));
        };

        if let Stage::Presented(challenge) = &order.stage {
            if offer.status == ChallengeStatus::Pending
                && let Err(error) = offer.set_ready().await
            {
                self.excuse(error, remote).await?;
            }
            record.enter(Stage::Validating(challenge.clone()), self.session.now);
            self.poll_later(record);
            return Ok(());
        }
        if order.stage != Stage::Open {
            self.poll_later(record);
            return Ok(());
        }
        let answer = match methods[0] {
            Method::Http => challenge::http(&offer),
            Method::Alpn => challenge::alpn(&offer, &record.host)?,
            Method::Dns => {
                let txt = self.resolver.locate(&record.host, offer.key_authorization().dns_value());
                Challenge::Dns(txt.await.map_err(Fault::Passing)?)
            }
        };
        record.order = Some(Order { methods, ..order.clone() });
        record.enter(Stage::Offered(answer), self.session.now);
        Ok(())
    }

    /// Succeeds if a request to validate has failed only because the validation is running or over.
    async fn excuse(&self, error: Error, remote: &mut instant_acme::Order) -> Result<(), Error> {
        match (&error, self.session.last().status) {
            (Error::Api(_), Some(200 | 409)) => Ok(()),
            (Error::Api(_), Some(400))
                if remote.refresh().await?.status != OrderStatus::Pending =>
            {
                Ok(())
            }
            _other => Err(error),
        }
    }

    async fn publish(&self, record: &mut Record, txt: &Txt) -> Result<(), Fault> {
        dns::add(self.provider, txt, self.session.now).await.map_err(Fault::Final)?;
        record.enter(Stage::Published(txt.clone()), self.session.now);
        Ok(())
    }

    async fn await_servers(
        &self,
        record: &mut Record,
        order: &Order,
        txt: &Txt,
    ) -> Result<(), Fault> {
        let now = self.session.now;
        match self.resolver.confirm(txt).await {
            Ok(()) => record.enter(Stage::Presented(Challenge::Dns(txt.clone())), now),
            Err(problem) if now.since(order.since) > PROPAGATION_MAX => {
                return Err(Fault::Final(problem));
            }
            Err(_not_yet) => self.poll_later(record),
        }
        Ok(())
    }

    /// Starts an order with the next challenge, if the failure of this one was about its port.
    async fn fall_back(
        &self,
        record: &mut Record,
        order: &Order,
        remote: &mut instant_acme::Order,
    ) -> Result<(), Fault> {
        let of_order = remote.state().error.as_ref().map(explain);
        let of_challenge = match remote.authorizations().next().await {
            Some(authorization) => challenge::failure(&*authorization?),
            None => None,
        };
        let expired = || Problem::Unavailable("the order has expired".to_owned());
        let problem = of_challenge.or(of_order).unwrap_or_else(expired);

        let is_about_port =
            matches!(problem, Problem::PortUnreachable(_) | Problem::WrongServer(_));
        match &order.methods[..] {
            [_failed, rest @ ..] if is_about_port && !rest.is_empty() => {
                tracing::info!(host = %record.host, error = %problem, "trying the next challenge");
                record.close_order(self.session.now);
                record.order = Some(self.blank(&order.account, rest.to_vec(), Some(problem)));
                Ok(())
            }
            // Port 80 is what most users have to mend.
            _last => Err(Fault::Final(
                order.setback.clone().filter(|_| is_about_port).unwrap_or(problem),
            )),
        }
    }

    async fn download(
        &self,
        record: &mut Record,
        order: &Order,
        remote: &mut instant_acme::Order,
    ) -> Result<(), Fault> {
        let chain = remote.certificate().await?.ok_or(Error::Str("a certificate"))?;
        let certificate =
            Certificate::read(Identity { chain, key: order.key.clone() }, &record.host)
                .map_err(|error| Fault::Final(Problem::WrongCertificate(quoted(error))))?;

        let now = self.session.now;
        let is_already_due = certificate.after_share(2, 3) <= now;
        record.close_order(now);
        record.acme = Some(Issued { certificate, issuer: self.settings.directory.clone() });
        (record.local, record.window) = (None, None);
        record.next_window_check = Timestamp::default();
        if is_already_due {
            return Err(Fault::Final(Problem::Clock));
        }
        tracing::info!(host = %record.host, "got a certificate");
        // Even a CA that always asks for a renewal at once gets no flood of orders.
        (record.failures, record.next_attempt) = (None, now.after(PAUSE_MIN));
        Ok(())
    }
}

/// The certificate signing request, as DER.
fn request(record: &Record, key: &Secret) -> Result<Vec<u8>, Error> {
    let mut params = CertificateParams::new([record.host.to_string()]).map_err(other)?;
    params.distinguished_name = DistinguishedName::new();
    let request = params.serialize_request(&key.key().map_err(other)?).map_err(other)?;
    Ok(request.der().to_vec())
}
