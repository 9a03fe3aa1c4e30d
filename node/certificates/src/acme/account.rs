//! The cluster's account at the CA. Its key is stored before the CA sees it.

use instant_acme::Error;
use serde::{Deserialize, Serialize};
use swarm_model::units::Timestamp;

use super::session::{Session, other};
use super::signed::Signer;
use crate::problem::{Failures, Problem};
use crate::schedule::plausible;
use crate::secret::{Secret, new_key};
use crate::settings::Settings;

/// The one account of a cluster. It contains a private key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Account {
    /// The key.
    pub key: Secret,
    /// The directory of the last attempt to register.
    pub directory: String,
    /// The contact of that attempt.
    pub email: String,
    /// The id of the external account of that attempt.
    pub binding: Option<String>,
    /// The URL at that directory's CA, once it has answered.
    pub url: Option<String>,
    /// The failures since the last success.
    pub failures: Option<Failures>,
    /// The end of the pause after the last failure.
    pub next_attempt: Timestamp,
}

impl Account {
    /// Makes the key. Store the account before it is registered.
    pub fn generate() -> Self {
        Self {
            key: Secret::of(&new_key()),
            directory: String::new(),
            email: String::new(),
            binding: None,
            url: None,
            failures: None,
            next_attempt: Timestamp::default(),
        }
    }

    /// When [`Acme::register`](crate::Acme::register) is due; `None` if the CA has the account as it is set.
    pub fn due(&self, settings: &Settings, now: Timestamp) -> Option<Timestamp> {
        if !self.has(settings) {
            return Some(now);
        }
        (self.url.is_none() || self.failures.is_some()).then(|| plausible(self.next_attempt, now))
    }

    fn has(&self, settings: &Settings) -> bool {
        let binding = settings.binding.as_ref().map(|it| &it.id);
        (&self.directory, &self.email, self.binding.as_ref())
            == (&settings.directory, &settings.email, binding)
    }

    pub(super) async fn register(&mut self, session: &Session, settings: &Settings) {
        if !self.has(settings) {
            self.url.take_if(|_| self.directory != settings.directory);
            self.directory.clone_from(&settings.directory);
            self.email.clone_from(&settings.email);
            self.binding = settings.binding.as_ref().map(|it| it.id.clone());
            self.failures = None;
        }
        let registered = async { Signer::new(session, &self.key).await?.register(settings).await };
        match registered.await.map_err(|error| session.problem(error)) {
            Ok(url) => (self.url, self.failures) = (Some(url), None),
            Err(problem) => {
                let problem = if let Problem::Refused(why) = problem {
                    Problem::Account(why)
                } else {
                    problem
                };
                tracing::warn!(error = %problem, "cannot register the ACME account");
                let pause = Failures::add(&mut self.failures, problem, session.now);
                self.next_attempt = session.after(pause);
            }
        }
    }

    /// The URL at the CA of `directory`, or why there is none.
    pub(super) fn url_at(&self, directory: &str) -> Result<&str, Problem> {
        let url = self.url.as_deref().filter(|_| self.directory == directory);
        url.ok_or_else(|| match &self.failures {
            Some(failures) => failures.last.clone(),
            None => Problem::Unavailable("the account is not registered yet".to_owned()),
        })
    }

    pub(super) async fn open(&self, session: &Session) -> Result<instant_acme::Account, Error> {
        let key = self.key.key().map_err(other)?.serialize_der();
        let url = self.url_at(&session.directory).map_err(other)?.to_owned();
        session.builder().from_parts(url, key.into(), session.directory.clone()).await
    }
}
