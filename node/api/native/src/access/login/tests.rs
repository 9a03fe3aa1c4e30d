//! Both flows against a mock with a profile for each provider's documented behaviour.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use serde_json::{Value, json};
use swarm_model::access::OidcSpec;
use swarm_model::id::ClusterId;
use swarm_model::percent::decode_query;
use swarm_model::units::Timestamp;
use swarm_net::jwt;
use swarm_net::port::Authority;
use swarm_web::WebAnswer;

use super::flow::{Flow, Step};
use crate::access::provider::{Provider, Transport};
use crate::errors::ApiError;
use crate::types::{LoginBrowser, LoginStart};

#[derive(Clone, Copy)]
struct Profile {
    issuer: &'static str,
    /// The issuer in its tokens, if that differs.
    alias: Option<&'static str>,
    /// How the client must present its secret, if it has one.
    secret: Option<&'static str>,
    device_needs_pkce: bool,
    device_page: &'static str,
    pending_status: u16,
    /// The value of `--oidc-groups-claim` in the manual's recipe.
    claim: Option<&'static str>,
    /// The scope without which it sends no groups.
    scope: &'static str,
    /// Further claims of the ID token, and the user's info, as JSON.
    token: &'static str,
    info: &'static str,
    /// The user's only group, or a word of the reason why there is none.
    expected: Result<&'static str, &'static str>,
}

const PLAIN: Profile = Profile {
    issuer: "",
    alias: None,
    secret: None,
    device_needs_pkce: false,
    device_page: "verification_uri",
    pending_status: 400,
    claim: None,
    scope: "openid",
    token: r#"{"groups": ["devs"]}"#,
    info: r#"{"sub": "ann"}"#,
    expected: Ok("devs"),
};
const GOOGLE: Profile = Profile {
    issuer: "https://accounts.google.com",
    alias: Some("accounts.google.com"),
    secret: Some("client_secret_post"),
    device_page: "verification_url",
    pending_status: 428,
    token: "{}",
    expected: Err("sends no groups"),
    ..PLAIN
};
const OKTA: Profile = Profile {
    issuer: "https://okta.example",
    secret: Some("client_secret_basic"),
    scope: "groups",
    token: "{}",
    info: r#"{"sub": "ann", "groups": ["devs"]}"#,
    ..PLAIN
};
const PROFILES: [Profile; 9] = [
    GOOGLE,
    OKTA,
    Profile {
        issuer: "https://keycloak.example/realms/site",
        device_needs_pkce: true,
        claim: Some("realm_access.roles"),
        token: r#"{"realm_access": {"roles": ["devs"]}}"#,
        ..PLAIN
    },
    Profile { issuer: "https://entra.example/tenant/v2.0", ..PLAIN },
    Profile {
        issuer: "https://entra.example/many-groups/v2.0",
        token: r#"{"_claim_names": {"groups": "src1"}}"#,
        expected: Err("too many groups"),
        ..PLAIN
    },
    Profile { issuer: "https://dex.example", scope: "groups", pending_status: 401, ..PLAIN },
    Profile { issuer: "https://authentik.example/application/o/swarm/", scope: "profile", ..PLAIN },
    Profile {
        issuer: "https://auth0.example/",
        claim: Some("https://site.example/groups"),
        token: r#"{"https://site.example/groups": ["devs"]}"#,
        pending_status: 403,
        ..PLAIN
    },
    Profile {
        issuer: "https://wrong-user.example",
        info: r#"{"sub": "bob", "groups": ["admins"]}"#,
        expected: Err("userinfo has failed"),
        ..OKTA
    },
];

type Form = BTreeMap<String, String>;

fn form(text: &str) -> Form {
    let pairs = text.split('&').filter_map(|it| it.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), decode_query(value))).collect()
}

struct Mock {
    profile: Profile,
    signer: Authority,
    /// The request that has begun the login.
    begun: Mutex<Form>,
    /// The next answers of the token endpoint, last first.
    delays: Mutex<Vec<(u16, Value)>>,
}

impl Mock {
    fn new(profile: Profile) -> Arc<Self> {
        let signer = Authority::create(ClusterId::from_raw(1), 1, None).unwrap().0;
        Arc::new(Self { profile, signer, begun: Mutex::default(), delays: Mutex::default() })
    }

    fn tokens(&self, request: &Form) -> (u16, Value) {
        let (profile, begun) = (&self.profile, self.begun.lock().unwrap());
        let challenge = request.get("code_verifier").map(|it| jwt::hash(it.as_bytes()));
        let code = request.get("code").or(request.get("device_code"));
        if code.unwrap() != "c"
            || challenge.as_ref() != begun.get("code_challenge")
            || request.get("redirect_uri") != begun.get("redirect_uri")
        {
            return (400, json!({"error": "invalid_grant"}));
        }
        assert!(begun["scope"].split(' ').any(|it| it == profile.scope), "{}", profile.issuer);
        let mut claims: Value = serde_json::from_str(profile.token).unwrap();
        claims["iss"] = json!(profile.alias.unwrap_or(profile.issuer));
        (claims["aud"], claims["sub"], claims["exp"]) = (json!("swarm"), json!("ann"), json!(60));
        claims["nonce"] = json!(begun.get("nonce"));
        (200, json!({"id_token": jwt::sign(&self.signer.key(), &claims), "access_token": "a"}))
    }

    fn answer(&self, url: &str, authorization: Option<&str>, request: Form) -> (u16, Value) {
        let profile = &self.profile;
        let is_client = match profile.secret {
            Some("client_secret_post") => {
                request.get("client_secret").is_some_and(|it| it == "s:1")
            }
            // swarm:s%3A1
            Some(_basic) => authorization == Some("Basic c3dhcm06cyUzQTE="),
            None => true,
        };
        let base = profile.issuer.trim_end_matches('/');
        match url.strip_prefix(base).unwrap() {
            "/.well-known/openid-configuration" => {
                let mut all = json!({
                    "issuer": profile.issuer,
                    "jwks_uri": format!("{base}/keys"),
                    "scopes_supported": ["openid", profile.scope],
                    "token_endpoint_auth_methods_supported": [profile.secret.unwrap_or("none")],
                });
                for name in ["authorization", "device_authorization", "token", "userinfo"] {
                    all[format!("{name}_endpoint")] = json!(format!("{base}/{name}"));
                }
                (200, all)
            }
            "/keys" => {
                (200, json!({"keys": [jwt::Key::of_certificate(self.signer.certificate())]}))
            }
            "/userinfo" if authorization == Some("Bearer a") => {
                (200, serde_json::from_str(profile.info).unwrap())
            }
            _ if !is_client => (401, json!({"error": "invalid_client"})),
            "/token" => self.delays.lock().unwrap().pop().unwrap_or_else(|| self.tokens(&request)),
            _ if profile.device_needs_pkce != request.contains_key("code_challenge_method") => {
                (400, json!({"error": "invalid_request"}))
            }
            _ => {
                *self.begun.lock().unwrap() = request;
                (200, json!({"device_code": "c", "user_code": "AB", profile.device_page: "page"}))
            }
        }
    }
}

impl Transport for Arc<Mock> {
    fn send<'a>(
        &'a self,
        url: &'a str,
        headers: &'a [(String, String)],
        body: Option<String>,
    ) -> BoxFuture<'a, io::Result<WebAnswer>> {
        let authorization = headers.iter().find(|it| it.0 == "authorization").map(|it| &*it.1);
        let (status, body) = self.answer(url, authorization, form(&body.unwrap_or_default()));
        let (headers, body) = (Default::default(), body.to_string().into());
        let answer = WebAnswer { status, headers, retry_after: None, body };
        Box::pin(std::future::ready(Ok(answer)))
    }
}

async fn flow<'a>(mock: &Arc<Mock>, start: &'a LoginStart, secret: &str) -> Flow<'a> {
    let spec = OidcSpec {
        issuer: mock.profile.issuer.to_owned(),
        client: "swarm".to_owned(),
        groups_claim: mock.profile.claim.map(str::to_owned),
        ..OidcSpec::default()
    };
    let secret = mock.profile.secret.map(|_method| secret.to_owned());
    let provider = Provider::discover(spec, secret, Box::new(mock.clone())).await.unwrap();
    Flow { provider, cluster: ClusterId::from_raw(1), start }
}

fn check(profile: &Profile, step: &Result<Step, ApiError>) {
    let is_right = match (step, profile.expected) {
        (Ok(Step::Confirmed { user, remark: None }), Ok(group)) => user.login.groups == [group],
        (Ok(Step::Confirmed { user, remark: Some(remark) }), Err(word)) => {
            user.login.groups.is_empty() && remark.contains(word)
        }
        _ => false,
    };
    assert!(is_right, "{}: {step:?}", profile.issuer);
}

const NOW: Timestamp = Timestamp::from_millis(0);
const DEVICE: LoginStart = LoginStart { digest: String::new(), browser: None };

#[tokio::test]
async fn the_code_flow_works_with_each_provider() {
    let pages = [None, Some("https://site.example/swarm/")];
    for (profile, page) in PROFILES.into_iter().flat_map(|it| pages.map(|page| (it, page))) {
        let (state, verifier) = ("s".to_owned(), "v".repeat(43));
        let browser = LoginBrowser { port: 9, page: page.map(str::to_owned), state, verifier };
        let start = LoginStart { browser: Some(browser), ..DEVICE };
        let mock = Mock::new(profile);
        let flow = flow(&mock, &start, "s:1").await;
        let url = flow.begin().await.unwrap().url;
        let query = form(url.split_once('?').unwrap().1);
        assert_eq!(query["redirect_uri"], page.unwrap_or("http://127.0.0.1:9/callback"));
        *mock.begun.lock().unwrap() = query;
        check(&profile, &flow.finish("c", NOW).await);
    }
}

#[tokio::test]
async fn the_device_flow_works_with_each_provider_and_tells_outages_from_refusals() {
    for profile in PROFILES {
        let (mock, start) = (Mock::new(profile), DEVICE);
        let flow = flow(&mock, &start, "s:1").await;
        let prompt = flow.begin().await.unwrap();
        assert_eq!(prompt.url, "page");
        for (status, error, expected) in [
            (profile.pending_status, "authorization_pending", "Pending"),
            (502, "", "\"unavailable\""),
            (429, "too_many_requests", "\"unavailable\""),
            (400, "temporarily_unavailable", "\"unavailable\""),
            (400, "access_denied", "refuses the login"),
        ] {
            mock.delays.lock().unwrap().push((status, json!({"error": error})));
            let step = format!("{:?}", flow.finish(&prompt.device_code, NOW).await);
            assert!(step.contains(expected), "{}: {step}", profile.issuer);
        }
        check(&profile, &flow.finish(&prompt.device_code, NOW).await);
    }
}

#[tokio::test]
async fn a_wrong_secret_names_its_option() {
    for profile in [GOOGLE, OKTA] {
        let start = DEVICE;
        let refusal = flow(&Mock::new(profile), &start, "wrong").await.begin().await.unwrap_err();
        assert!(refusal.message.contains("--oidc-client-secret-file"), "{refusal:?}");
    }
}
