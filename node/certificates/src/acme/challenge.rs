//! The answers to a CA's challenges, and the reason why one has failed.

use instant_acme::{AuthorizationState, ChallengeHandle, ChallengeType, Error};
use rcgen::{CertificateParams, CustomExtension};

use super::session::{detail, explain, kind, other};
use crate::certificate::Identity;
use crate::host::Host;
use crate::problem::Problem;
use crate::record::{Challenge, Method};
use crate::secret::{Secret, new_key};

pub(super) fn type_of(method: Method) -> ChallengeType {
    match method {
        Method::Http => ChallengeType::Http01,
        Method::Alpn => ChallengeType::TlsAlpn01,
        Method::Dns => ChallengeType::Dns01,
    }
}

pub(super) fn http(offer: &ChallengeHandle<'_>) -> Challenge {
    let answer = offer.key_authorization().as_str().to_owned();
    Challenge::Http { token: offer.token.clone(), answer }
}

/// The self-signed certificate of RFC 8737.
pub(super) fn alpn(offer: &ChallengeHandle<'_>, host: &Host) -> Result<Challenge, Error> {
    let mut params = CertificateParams::new([host.to_string()]).map_err(other)?;
    let proof = CustomExtension::new_acme_identifier(offer.key_authorization().digest().as_ref());
    params.custom_extensions.push(proof);
    let key = new_key();
    let chain = params.self_signed(&key).map_err(other)?.pem();
    Ok(Challenge::Alpn(Identity { chain, key: Secret::of(&key) }))
}

/// Why the CA could not validate the host; `None` if no challenge has failed.
pub(super) fn failure(authorization: &AuthorizationState) -> Option<Problem> {
    let mut challenges = authorization.challenges.iter();
    let (failed, error) = challenges.find_map(|it| Some((&it.r#type, it.error.as_ref()?)))?;
    Some(match (failed, kind(error)) {
        (_, "caa" | "serverInternal") => match explain(error) {
            // A failed validation counts against the CA's limits, whatever its reason.
            Problem::Unavailable(why) => Problem::Refused(why),
            problem => problem,
        },
        (ChallengeType::Dns01, _) => Problem::DnsChallenge(detail(error)),
        (_, "unauthorized" | "incorrectResponse" | "tls") => Problem::WrongServer(detail(error)),
        _other => explain(error),
    })
}
