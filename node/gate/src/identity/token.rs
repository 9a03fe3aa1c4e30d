//! The signed tokens of service accounts, with the claims that Kubernetes uses. Pure.
//!
//! The key is that of the API's CA. Nothing is stored for a token: it ends with its task, its account or its time.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_access::{Caller, Denial, account_of};
use swarm_model::access::AccountName;
use swarm_model::actor::Signed;
use swarm_model::authority::PortAuthority;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_net::jwt::{self, Key};

/// The issuer of all tokens, and the audience of those for the cluster's APIs.
pub const ISSUER: &str = "https://kubernetes.default.svc.cluster.local";
/// The longest validity of a token, except for the token of a task for the cluster's APIs.
pub const LIFETIME: Duration = Duration::from_secs(3600);
/// How long the tokens of a replaced key stay valid, so that programs can read their new ones.
const OVERLAP: Duration = Duration::from_secs(600);
const KEYS_PATH: &str = "/openid/v1/jwks";

/// A token to be signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenOrder {
    /// What the token stands for.
    pub signed: Signed,
    /// Who accepts the token; if empty, the cluster's APIs.
    pub audiences: Vec<String>,
}

#[derive(Deserialize)]
struct Claims {
    aud: Vec<String>,
    exp: Option<u64>,
    swarm: Signed,
}

/// The CA that signs tokens.
pub fn authority(view: &View) -> Option<&PortAuthority> {
    view.cluster.as_ref()?.port_authority.as_ref()
}

/// The account for which a token stands.
pub fn account(view: &View, signed: Signed) -> Option<AccountName> {
    match signed {
        Signed::Task(id) => account_of(view, view.tasks.get(&id)?),
        Signed::Account { id, .. } => Some(view.access.accounts().get(&id)?.name.clone()),
        Signed::Hub | Signed::Release => None,
    }
}

impl TokenOrder {
    /// The content of the token; `None` if its account is unknown.
    pub fn claims(&self, view: &View, now: Timestamp) -> Option<Value> {
        let account = account(view, self.signed)?;
        let (namespace, name) = (account.namespace.as_ref()?.to_string(), &account.name);
        let uid = view.access.account_named(&account).map(|it| it.id).unwrap_or_default();
        let mut claims = json!({
            "iss": ISSUER,
            "sub": format!("system:serviceaccount:{namespace}:{name}"),
            "aud": if self.audiences.is_empty() { json!([ISSUER]) } else { json!(self.audiences) },
            "iat": now.as_millis() / 1000,
            "kubernetes.io": {"namespace": namespace, "serviceaccount": {"name": name, "uid": uid}},
            "swarm": self.signed,
        });
        let end = match self.signed {
            Signed::Task(_) if self.audiences.is_empty() => return Some(claims),
            Signed::Task(_) => now.after(LIFETIME),
            Signed::Account { until, .. } => until,
            Signed::Hub | Signed::Release => return None,
        };
        claims["exp"] = (end.as_millis() / 1000).into();
        Some(claims)
    }
}

fn keys(view: &View, now: Timestamp) -> Vec<Key> {
    let Some(PortAuthority { certificate, former, since, .. }) = authority(view) else {
        return Vec::new();
    };
    let former = former.first().filter(|_| since.is_some_and(|it| now < it.after(OVERLAP)));
    [certificate].into_iter().chain(former).filter_map(|it| Key::of_certificate(it)).collect()
}

/// The holder of `token`, and the token's audiences. The holder's task may have ended.
pub(crate) fn read(
    view: &View,
    token: &str,
    now: Timestamp,
) -> Result<(Caller, Vec<String>), Denial> {
    let Claims { aud, exp, swarm } = jwt::verify(token, &keys(view, now)).ok_or(Denial::Unknown)?;
    match exp.map(|it| Timestamp::from_millis(it.saturating_mul(1000))) {
        Some(at) if at <= now => Err(Denial::Expired { at, now }),
        Some(_) | None => {
            Ok((Caller::signed(&account(view, swarm).ok_or(Denial::Unknown)?, swarm), aud))
        }
    }
}

/// The public document at `path`, with which other programs verify tokens.
pub(crate) fn document(view: &View, path: &str, now: Timestamp) -> Option<Value> {
    match path {
        KEYS_PATH => Some(json!({"keys": keys(view, now)})),
        "/.well-known/openid-configuration" => Some(json!({
            "issuer": ISSUER,
            "jwks_uri": format!("{ISSUER}{KEYS_PATH}"),
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["ES256"],
        })),
        _ => None,
    }
}
