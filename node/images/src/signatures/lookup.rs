//! Searches for the signatures of an image: on this node, then on other nodes, then at the hub or the registry.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{FuturesUnordered, StreamExt as _};
use swarm_model::tenant::TrustRules;
use swarm_signature::PublicKey;
use tokio::time::timeout;

use super::registry::{Found, LISTINGS, download};
use super::rules::{Distrust, Findings, keys_for, repositories_for};
use super::set::{Signature, SignatureSet};
use crate::pull::{Pull, Source, blocking, likely_holders, within_reach};
use crate::registry::{Login, Retries};
use crate::{Digest, Images, Reference};

/// Time limit for another node, without the time for its link.
const PEER_WITHIN: Duration = Duration::from_secs(1);
/// The usual size of another node's answer.
const ANSWER_BYTES: usize = 4096;

type Answers<'a> = FuturesUnordered<BoxFuture<'a, Found>>;

/// A search. It ends at the first signature of one of `keys`, so without keys it collects all.
struct Search<'a> {
    images: &'a Images,
    image: Digest,
    keys: &'a [PublicKey],
    /// Where signatures are kept apart from the image.
    repositories: Vec<Reference>,
    findings: Findings,
}

/// The login for a repository of signatures. A login that was given for `image` goes to no other registry.
fn login_for(repository: &Reference, image: &Reference, login: &Login) -> Login {
    match login {
        _ if repository.registry() == image.registry() => login.clone(),
        Login::Stored | Login::Preferred(_) => Login::Stored,
        Login::Given(_) | Login::Nobody => Login::Nobody,
    }
}

fn ask_peers(image: Digest, sources: &[Arc<dyn Source>]) -> Answers<'_> {
    let answers = Answers::new();
    for source in sources {
        let answer =
            timeout(PEER_WITHIN + source.link_time(ANSWER_BYTES), source.signatures(image));
        answers.push(Box::pin(async move {
            let document = answer.await.unwrap_or_default();
            Found { signatures: SignatureSet::read(image, &document), ..Found::default() }
        }));
    }
    answers
}

impl<'a> Search<'a> {
    fn new(images: &'a Images, image: Digest, keys: &'a [PublicKey]) -> Self {
        Self { images, image, keys, repositories: Vec::new(), findings: Findings::default() }
    }

    fn first_valid(&mut self, signatures: &[Signature]) -> Option<Signature> {
        for one in signatures {
            match one.verify(self.keys, self.image) {
                Ok(()) => return Some(one.clone()),
                Err(fault) => self.findings.fault = self.findings.fault.take().max(Some(fault)),
            }
        }
        None
    }

    async fn here(&mut self) -> bool {
        let (images, image) = (self.images.clone(), self.image);
        let stored = blocking(move || Ok(images.stored_signatures(image))).await;
        self.first_valid(&stored.unwrap_or_default()).is_some()
    }

    /// Stores an answer, and returns whether it has a valid signature.
    async fn take(&mut self, found: Found) -> bool {
        let Found { signatures, failure, lacks_referrers } = found;
        self.findings.lacks_referrers |= lacks_referrers;
        self.findings.failure = self.findings.failure.take().or(failure);
        if signatures.is_empty() {
            return false;
        }
        let valid = self.first_valid(&signatures);
        let (images, image, is_valid) = (self.images.clone(), self.image, valid.is_some());
        // Containers must start on a full disk.
        if let Err(error) = blocking(move || images.keep_signatures(image, valid, signatures)).await
        {
            tracing::warn!(%image, %error, "cannot store the signatures of an image");
        }
        is_valid
    }

    async fn among(&mut self, mut answers: Answers<'_>) -> bool {
        while let Some(found) = answers.next().await {
            if self.take(found).await {
                return true;
            }
        }
        false
    }

    async fn at_origin(&mut self, name: &Reference, how: &Pull) -> Result<bool, String> {
        let image = self.image;
        if let Some(upstream) = &how.upstream {
            let document = upstream.signatures(image, !self.keys.is_empty()).await;
            let signatures = SignatureSet::read(image, &document.map_err(|it| it.to_string())?);
            return Ok(self.take(Found { signatures, ..Found::default() }).await);
        }
        // A loaded `app:1` has nothing to do with Docker Hub.
        let own = Some(name).filter(|it| !(it.is_bare() && self.images.is_loaded(it, image)));
        let mut places = Vec::new();
        for repository in own.into_iter().chain(&self.repositories) {
            let login = login_for(repository, name, &how.login);
            let found = self.images.registries().places(repository, &login).await;
            places.extend(found.map_err(|it| it.to_string())?);
        }
        places.iter_mut().for_each(|it| it.retries = Retries::LOOKUP);
        let answers = Answers::new();
        for place in &places {
            for listing in LISTINGS {
                answers.push(download(place, image, listing, self.keys).boxed());
            }
        }
        Ok(self.among(answers).await)
    }

    async fn elsewhere(&mut self, name: &Reference, how: &Pull, patience: Duration) -> bool {
        let few = likely_holders(&how.sources, &how.own_name, self.image).boxed().await;
        let more = within_reach(&how.sources, &how.own_name, self.image);
        if self.among(ask_peers(self.image, &few)).await
            || few.len() < more.len() && self.among(ask_peers(self.image, &more)).await
        {
            return true;
        }
        let ended = timeout(patience, self.at_origin(name, how)).await;
        self.findings.failure = Some(match ended {
            Ok(Ok(is_valid)) => return is_valid,
            Ok(Err(why)) => why,
            Err(_late) => format!("no answer within {} s", patience.as_secs()),
        });
        false
    }
}

impl Images {
    /// Checks that `rules` accept `image` under `name`. Needs no network if this node has the signature. Only
    /// otherwise it awaits `how`, and gives the hub or the registry the time `patience`.
    ///
    /// # Errors
    /// Why the image may not run.
    ///
    /// # Cancel safety
    /// Safe.
    pub fn verify<'a>(
        &'a self,
        rules: &'a TrustRules,
        (name, image): (&'a Reference, Digest),
        how: BoxFuture<'a, Pull>,
        patience: Duration,
    ) -> BoxFuture<'a, Result<(), Distrust>> {
        Box::pin(async move {
            if rules.is_empty() {
                return Ok(());
            }
            let keys = keys_for(rules, name)?;
            let repositories = repositories_for(rules, name);
            let mut search = Search { repositories, ..Search::new(self, image, &keys) };
            if search.here().await || search.elsewhere(name, &how.await, patience).boxed().await {
                return Ok(());
            }
            Err(search.findings.refusal(&name.pinned(image), &keys))
        })
    }

    /// Stores all signatures of `image` that can be found, so that they can travel on.
    ///
    /// # Errors
    /// Why some may be missing.
    ///
    /// # Cancel safety
    /// Safe.
    pub fn fetch_signatures<'a>(
        &'a self,
        (name, image): (&'a Reference, Digest),
        how: &'a Pull,
        patience: Duration,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let mut search = Search::new(self, image, &[]);
            search.elsewhere(name, how, patience).await;
            search.findings.failure.map_or(Ok(()), Err)
        })
    }

    /// Like [`Self::fetch_signatures`], but asks only a few other nodes.
    pub fn copy_signatures<'a>(&'a self, image: Digest, how: &'a Pull) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let few = likely_holders(&how.sources, &how.own_name, image).boxed().await;
            Search::new(self, image, &[]).among(ask_peers(image, &few)).await;
        })
    }
}
