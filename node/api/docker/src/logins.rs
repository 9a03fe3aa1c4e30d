//! `docker login`, and the logins that clients send with other requests.
//!
//! The client stores its login. The node uses the login for one pull or push, and stores nothing.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use serde_json::json;
use swarm_images::Reference;
use swarm_model::kind::Kind;
use swarm_model::released_labels::REGISTRY_LABEL;
use swarm_native::types::RegistryLogin;

use super::call::Call;
use super::error::Error;
use super::filters::Filters;
use super::reply::{self, Reply};

/// A login in Docker's form.
#[derive(Default, Deserialize)]
#[serde(default)]
struct AuthConfig {
    #[serde(alias = "Username")]
    username: Option<String>,
    #[serde(alias = "Password")]
    password: Option<String>,
    #[serde(alias = "ServerAddress")]
    serveraddress: Option<String>,
    #[serde(alias = "IdentityToken")]
    identitytoken: Option<String>,
}

impl AuthConfig {
    /// The login in native form. `None` if the login is empty, as it is for clients that are not logged in.
    /// `registry` is used if the login has no server address.
    fn into_native(self, registry: &str) -> Option<RegistryLogin> {
        let given = |text: Option<String>| text.filter(|text| !text.is_empty());
        let (username, identity_token) = (given(self.username), given(self.identitytoken));
        let address = given(self.serveraddress);
        (username.is_some() || identity_token.is_some()).then(|| RegistryLogin {
            registry: Reference::registry_at(address.as_deref().unwrap_or(registry)).to_owned(),
            username: username.unwrap_or_default(),
            password: self.password.unwrap_or_default(),
            identity_token,
        })
    }
}

/// The login that a client has sent with a request about `image`. A malformed one is ignored, as in Docker.
pub(crate) fn sent(headers: &HeaderMap, image: &str) -> Option<RegistryLogin> {
    let text = headers.get("x-registry-auth")?.to_str().ok()?.trim_end_matches('=');
    let text = URL_SAFE_NO_PAD.decode(text.replace('+', "-").replace('/', "_")).ok()?;
    let image = image.parse::<Reference>().ok();
    let registry = image.as_ref().map_or("", Reference::registry);
    serde_json::from_slice::<AuthConfig>(&text).ok()?.into_native(registry)
}

/// Asks a registry whether it accepts a login.
pub(crate) async fn check(call: &mut Call) -> Result<Reply, Error> {
    let login = call.body::<AuthConfig>().await?.value.into_native("");
    let login = login.ok_or_else(|| Error::invalid("the login has no user name"))?;
    let refused = |error: Error| match error.status {
        StatusCode::FORBIDDEN => Error {
            status: StatusCode::UNAUTHORIZED,
            message: format!(
                "unauthorized: {} does not accept this user name and password",
                login.registry
            ),
            ..error
        },
        _ => error,
    };
    call.node.ask().check_login(login.clone()).await.map_err(refused)?;
    reply::ok(&json!({ "Status": "Login Succeeded", "IdentityToken": "" }))
}

/// A warning if the client has sent a login for `image`, but the cluster has no stored login for the image's
/// registry. The client expects its login to be shared with the other nodes, but swarm does not share it.
pub(crate) async fn unshared(call: &Call, image: &str) -> Option<String> {
    let registry = sent(&call.headers, image)?.registry;
    let filters = Filters::one("label", &format!("{REGISTRY_LABEL}={registry}")).to_text();
    let stored = call.node.ask().objects(Kind::Secret, Some(&filters)).await.ok()?;
    stored.is_empty().then(|| {
        format!("other nodes do not get your login: `swarm registry login {registry}` stores it for all of them")
    })
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::URL_SAFE;

    use super::*;

    #[test]
    fn a_sent_login_names_its_registry_as_images_do() {
        for (text, image, expected) in [
            (
                r#"{"username":"me","serveraddress":"https://index.docker.io/v1/"}"#,
                "me/app",
                Some("docker.io"),
            ),
            (
                r#"{"username":"me","password":"??>>","serveraddress":"a.example"}"#,
                "b.example/app",
                Some("a.example"),
            ),
            (r#"{"Username":"me"}"#, "host:5000/app:1", Some("host:5000")),
            (r#"{"identitytoken":"t","username":null}"#, "app:1", Some("docker.io")),
            (r#"{"serveraddress":"a.example"}"#, "a.example/app", None),
            ("null", "app", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("x-registry-auth", URL_SAFE.encode(text).parse().expect("is a header"));
            assert_eq!(sent(&headers, image).map(|it| it.registry).as_deref(), expected, "{text}");
        }
    }
}
