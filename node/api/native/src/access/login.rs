//! `/v1/login`: the code flow and the device flow of OpenID Connect. A manager keeps no state between the steps.
//!
//! The manager redeems the provider's single-use code itself. It accepts no ID token from a client, so none can be
//! replayed.

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_net::jwt;

use super::credentials::{REDEEM_MAX, entry, validate};
use super::id_token;
use super::provider::{Provider, refusal};
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::request::{Json, Params};
use crate::state::Api;
use crate::types::{LoginBrowser, LoginFinish, LoginPrompt, LoginStart, LoginState};

const DEVICE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";

async fn provider(api: &Api) -> Result<Provider, ApiError> {
    let spec = api.backend.view().cluster.as_ref().and_then(|it| it.spec.oidc.clone());
    let none = "the cluster has no identity provider: an administrator sets one with `swarm update --oidc-issuer`";
    Provider::discover(*spec.ok_or_else(|| ApiError::conflict(none))?).await
}

fn redirect(browser: &LoginBrowser) -> String {
    format!("http://127.0.0.1:{}/callback", browser.port)
}

/// Ties the ID token to one key in this cluster.
fn nonce(api: &Api, digest: &str, browser: &LoginBrowser) -> String {
    jwt::hash(
        format!("{} {digest} {}", api.backend.facts().cluster_id, browser.verifier).as_bytes(),
    )
}

/// Begins a login at the identity provider. Needs no login.
#[cfg_attr(test, utoipa::path(post, path = "/v1/login/start", tag = "access", request_body = LoginStart,
    responses((status = 200, description = "what the user has to do", body = LoginPrompt))))]
pub(crate) async fn start_login(
    State(api): State<Api>,
    params: Params,
    Json(request): Json<LoginStart, REDEEM_MAX>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    validate(&request.digest, "")?;
    let provider = provider(&api).await?;
    let prompt = if let Some(browser) = &request.browser {
        let query = provider.form(&[
            ("response_type", "code"),
            ("scope", &provider.scope()),
            ("redirect_uri", &redirect(browser)),
            ("state", &browser.state),
            ("nonce", &nonce(&api, &request.digest, browser)),
            ("code_challenge", &jwt::hash(browser.verifier.as_bytes())),
            ("code_challenge_method", "S256"),
        ]);
        let page = provider.endpoint("authorization_endpoint")?;
        let joint = if page.contains('?') { '&' } else { '?' };
        LoginPrompt { url: format!("{page}{joint}{query}"), ..LoginPrompt::default() }
    } else {
        let answer =
            provider.post("device_authorization_endpoint", &[("scope", &provider.scope())]).await?;
        let text =
            |name: &str| answer[name].as_str().map(str::to_owned).ok_or_else(|| refusal(&answer));
        LoginPrompt {
            url: text("verification_uri_complete").or_else(|_none| text("verification_uri"))?,
            user_code: text("user_code")?,
            device_code: text("device_code")?,
            interval_ms: answer["interval"].as_u64().unwrap_or(5).clamp(1, 60) * 1000,
        }
    };
    Ok(answer::json(StatusCode::OK, &prompt))
}

/// Exchanges a code of the identity provider for a credential of 12 hours. Needs no login.
#[cfg_attr(test, utoipa::path(post, path = "/v1/login/finish", tag = "access", request_body = LoginFinish,
    responses((status = 200, description = "the state of the login", body = LoginState))))]
pub(crate) async fn finish_login(
    State(api): State<Api>,
    params: Params,
    Json(request): Json<LoginFinish, REDEEM_MAX>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    Ok(answer::json(StatusCode::OK, &Box::pin(finish(&api, request)).await?))
}

async fn finish(api: &Api, request: LoginFinish) -> Result<LoginState, ApiError> {
    let LoginFinish { start: LoginStart { digest, browser }, code, description } = request;
    validate(&digest, &description)?;
    let gate = api.backend.gate();
    if let Some(known) = gate.logged_in(&code, &digest) {
        return Ok(LoginState::Done(entry(&api.backend.access(), &known)));
    }
    let (provider, back) =
        (provider(api).await?, browser.as_ref().map(redirect).unwrap_or_default());
    let fields: &[(&str, &str)] = match &browser {
        Some(it) => &[
            ("grant_type", "authorization_code"),
            ("code", &code),
            ("redirect_uri", &back),
            ("code_verifier", &it.verifier),
        ],
        None => &[("grant_type", DEVICE_GRANT), ("device_code", &code)],
    };
    let answer = provider.post("token_endpoint", fields).await?;
    let claims = match (answer["error"].as_str(), answer["id_token"].as_str()) {
        (None, Some(token)) => provider.claims(token).await?,
        (Some("authorization_pending"), _) => return Ok(LoginState::Pending),
        (Some("slow_down"), _) => return Ok(LoginState::SlowDown),
        _ => return Err(refusal(&answer)),
    };
    let nonce = browser.as_ref().map(|it| nonce(api, &digest, it));
    let user = claims
        .ok_or("no public key of the provider has signed it")
        .and_then(|it| id_token::check(&it, &provider.spec, nonce.as_deref(), api.backend.now()))
        .map_err(|why| {
            ApiError::unauthorized(format!("the provider's ID token is refused: {why}"))
        })?;
    let logged = gate.log_in(user, &code, digest, description).await;
    let (new, revision) = logged.map_err(|error| api.refused(error))?;
    api.view_at(revision).await;
    Ok(LoginState::Done(entry(&api.backend.access(), &new)))
}
