//! Selects the keys for an image by the rules of its namespace, and words refusals.

use std::collections::BTreeSet;

use swarm_file::shown::plain;
use swarm_model::tenant::{TrustRule, TrustRules};
use swarm_signature::{Error, PublicKey};

use crate::Reference;

/// Why an image may not run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the image {image} is not trusted: {why}")]
pub struct Distrust {
    image: String,
    why: String,
    /// Whether a source of signatures has failed, so that another attempt or another login may find one.
    pub is_uncertain: bool,
}

/// What a search for a valid signature has met.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The most telling fault of a signature.
    pub(super) fault: Option<Error>,
    /// Why a source has failed.
    pub(super) failure: Option<String>,
    pub(super) lacks_referrers: bool,
}

impl Findings {
    pub(super) fn refusal(self, name: &Reference, keys: &[PublicKey]) -> Distrust {
        let keys: Vec<_> = keys.iter().map(PublicKey::fingerprint).collect();
        let fault = match self.fault {
            None if self.failure.is_some() => "no node has a signature for it".to_owned(),
            None if self.lacks_referrers => {
                "it is unsigned (its registry has no referrers API, and no signature \
                under the tags that cosign uses instead)"
                    .to_owned()
            }
            None => "it is unsigned".to_owned(),
            Some(Error::Untrusted) => {
                "its signature was made by another key, or was altered".to_owned()
            }
            Some(Error::Keyless) => {
                "its signature is keyless, which a node cannot verify offline".to_owned()
            }
            Some(Error::OtherDigest(other)) => {
                format!("its signature is for another digest ({})", plain(other.as_ref()))
            }
            Some(other) => plain(other.to_string().as_ref()),
        };
        let why = match &self.failure {
            Some(failure) => {
                format!("{fault}, and the search for signatures has failed: {failure}")
            }
            None => format!(
                "{fault}: sign it with `cosign sign --key` and the key {}",
                keys.join(" or ")
            ),
        };
        Distrust { image: name.familiar(), why, is_uncertain: self.failure.is_some() }
    }
}

fn repository(name: &Reference) -> String {
    format!("{}/{}", name.registry(), name.repository())
}

/// The pattern `text` as rules store it: with its registry, like `docker.io/shop/*` for `shop/*`.
///
/// # Errors
/// Why `text` is no pattern.
pub fn image_pattern(text: &str) -> Result<String, String> {
    /// Completes the start of a name, without making it one of Docker Hub's official images.
    const REST: &str = "x/x";
    let invalid = |why: &str| {
        format!("\"{}\" is no pattern like registry.example/shop/*: {why}", plain(text.as_ref()))
    };
    let start = text.strip_suffix('*');
    let whole = match start {
        Some("") => return Ok(text.to_owned()),
        Some(start) => format!("{start}{REST}"),
        None => text.to_owned(),
    };
    if !matches!(Reference::split(start.unwrap_or(text)), (_, None, None)) {
        return Err(invalid("it cannot have a tag or a digest"));
    }
    // `registry.example*` would also match registry.example.net.
    if whole.contains('*') || start.is_some_and(|it| !it.contains('/')) {
        return Err(invalid("* can only be last, and only in a pattern with a /"));
    }
    let full = match whole.parse::<Reference>() {
        Ok(name) => repository(&name),
        Err(crate::Error::BadReference { why, .. }) => return Err(invalid(why)),
        Err(other) => return Err(other.to_string()),
    };
    Ok(start.and(full.strip_suffix(REST)).map_or_else(|| full.clone(), |it| format!("{it}*")))
}

/// The repository of signatures `text` as rules store it: with its registry.
///
/// # Errors
/// Why `text` is no repository.
pub fn signature_repository(text: &str) -> Result<String, String> {
    let name = text.parse().ok().filter(|_| matches!(Reference::split(text), (_, None, None)));
    name.as_ref().map(repository).ok_or_else(|| {
        let text = plain(text.as_ref());
        format!("\"{text}\" is no repository like registry.example/signatures, without a tag")
    })
}

fn covering<'a>(rules: &'a TrustRules, name: &Reference) -> impl Iterator<Item = &'a TrustRule> {
    let own = repository(name);
    rules.iter().filter(move |rule| match rule.images.strip_suffix('*') {
        Some(start) => own.starts_with(start),
        None => own == rule.images,
    })
}

/// The other repositories that may have signatures of the image `name`.
pub(super) fn repositories_for(rules: &TrustRules, name: &Reference) -> Vec<Reference> {
    let all: BTreeSet<_> = covering(rules, name).filter_map(|it| it.signatures.as_ref()).collect();
    all.into_iter().filter_map(|it| it.parse().ok()).collect()
}

/// The keys that may sign the image `name`.
///
/// # Errors
/// When there are none.
pub fn keys_for(rules: &TrustRules, name: &Reference) -> Result<Vec<PublicKey>, Distrust> {
    let mut keys: Vec<_> =
        covering(rules, name).filter_map(|it| PublicKey::parse(&it.key).ok()).collect();
    keys.sort();
    keys.dedup();
    if keys.is_empty() {
        let why = format!(
            "its namespace runs only signed images, and has no key for {}: see `swarm trust ls`",
            repository(name)
        );
        return Err(Distrust { image: name.familiar(), why, is_uncertain: false });
    }
    Ok(keys)
}
