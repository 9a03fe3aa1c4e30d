//! The entry of all steps, and the steps that do not ask the CA.

use std::fmt;
use std::sync::Arc;

use swarm_model::units::Timestamp;
use swarm_web::Web;

use super::account::Account;
use super::order::Attempt;
use super::session::Session;
use super::window;
use crate::dns::{Provider, Resolver};
use crate::error::Error;
use crate::problem::Failures;
use crate::record::Record;
use crate::schedule::{Step, plausible};
use crate::settings::Settings;

/// After this many failures, which take about a week, a TXT record stays where it is.
const REMOVALS_MAX: u32 = 12;

/// The client of one CA. It has no state but connections, so a new one continues the work of any other.
pub struct Acme {
    settings: Settings,
    web: Arc<Web>,
    provider: Option<Arc<dyn Provider>>,
}

impl fmt::Debug for Acme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acme").finish_non_exhaustive()
    }
}

impl Acme {
    /// A client. `provider` serves [`Settings::dns_domains`].
    ///
    /// # Errors
    /// When a setting is invalid.
    pub fn new(settings: Settings, provider: Option<Arc<dyn Provider>>) -> Result<Self, Error> {
        settings.check()?;
        if provider.is_none() && !settings.dns_domains.is_empty() {
            return Err(Error::setting("the list of DNS domains", "it needs a DNS provider"));
        }
        Ok(Self { web: Arc::new(Web::new(&settings.authorities)), settings, provider })
    }

    /// Registers a stored account, or updates its contact. A failure is part of the result.
    ///
    /// # Cancel safety
    /// It may be cancelled and repeated: the CA finds the account by its key.
    pub async fn register(&self, account: &Account, now: Timestamp) -> Account {
        let mut next = account.clone();
        Box::pin(next.register(&self.session(now), &self.settings)).await;
        next
    }

    /// Does a step that is due for a stored record. A failure is part of the result.
    ///
    /// # Cancel safety
    /// It may be cancelled, and its result may be lost: the same step is then due again.
    pub async fn step(
        &self,
        step: Step,
        account: &Account,
        record: &Record,
        now: Timestamp,
    ) -> Record {
        let (session, mut next) = (self.session(now), record.clone());
        if next.directory != self.settings.directory {
            next.directory.clone_from(&self.settings.directory);
            (next.failures, next.next_attempt) = (None, Timestamp::default());
        }
        let attempt = Attempt {
            session: &session,
            settings: &self.settings,
            resolver: Resolver(&self.settings.resolvers),
            provider: self.provider.as_deref(),
            account,
        };
        match step {
            Step::Prepare => Box::pin(attempt.prepare(&mut next)).await,
            Step::Advance => Box::pin(attempt.advance(&mut next)).await,
            Step::AskWindow => Box::pin(window::ask(&session, account, &mut next)).await,
            Step::CleanUp => self.clean_up(&mut next, now).await,
        }
        next
    }

    fn session(&self, now: Timestamp) -> Session {
        Session::new(&self.web, &self.settings.directory, now)
    }

    async fn clean_up(&self, record: &mut Record, now: Timestamp) {
        let due = record.leftovers.iter().position(|it| plausible(it.next_attempt, now) <= now);
        let Some(mut leftover) = due.map(|index| record.leftovers.remove(index)) else { return };
        let Err(problem) = crate::dns::remove(self.provider.as_deref(), &leftover.txt, now).await
        else {
            return;
        };
        tracing::warn!(name = leftover.txt.name, error = %problem, "cannot remove a TXT record");
        leftover.next_attempt = now.after(Failures::add(&mut leftover.failures, problem, now));
        if leftover.failures.as_ref().is_some_and(|it| it.count < REMOVALS_MAX) {
            record.leftovers.push(leftover);
        }
    }
}
