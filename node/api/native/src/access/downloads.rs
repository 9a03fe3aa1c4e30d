//! `/v1/client-files`: a kubeconfig or a Docker context with a new credential, for machines without `swarm`.
//!
//! The node draws the secret, because a Docker context needs a certificate. It stores only the digest.

use axum::extract::State;
use axum::response::Response;
use http::uri::Authority;
use http::{HeaderMap, StatusCode, Uri};
use serde::{Deserialize, Serialize};
use swarm_gate::{digest, new_secret};
use swarm_model::access::CredentialKind;
use swarm_model::config::Data;
use swarm_model::name::Name;
use swarm_model::namespace::Namespace;
use swarm_net::port::{KeyAndCertificate, SERVER_NAME, public_key};

use super::credentials;
use crate::cluster::port_info;
use crate::errors::ApiError;
use crate::port::client_files::{KubeUser, Kubeconfig, docker_context};
use crate::serving::answer;
use crate::serving::request::{Json, Params};
use crate::state::Api;
use crate::types::{CredentialEntry, CredentialRequest};

/// The program that reads a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub(crate) enum ClientProgram {
    /// Gets a kubeconfig with a token.
    Kubectl,
    /// Gets an archive with a key, for `docker context import`.
    Docker,
}

/// Asks for the file of a client.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ClientFileRequest {
    program: ClientProgram,
    /// The lifetime of the credential.
    ttl_ms: u64,
    /// The account; default: the caller's.
    subject: Option<String>,
    /// The namespace of requests that name none.
    namespace: Option<Namespace>,
    /// The site that the client reaches through this hub.
    site: Option<Name>,
    /// `HOST:PORT` of the API port; default: `Page` if the client can use it, or else a manager.
    address: Option<String>,
    /// The URL at which the browser has loaded the dashboard.
    page: Option<String>,
}

/// The file of a client.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ClientFile {
    /// The content, which has the secret.
    data: Data,
    /// Where the client connects.
    server: String,
    credential: CredentialEntry,
}

/// The way of a client to the cluster.
#[derive(Debug, PartialEq, Eq)]
enum Way {
    /// `HOST:PORT` of the API port, which has the cluster's CA.
    Port(String),
    /// The host and the path of a proxy, which has its own certificate and passes on none of a client.
    Proxy(String),
}

/// The way that the request names, or that its browser has taken; `None` if the client needs a manager's address.
fn way(request: &ClientFileRequest, headers: &HeaderMap) -> Result<Option<Way>, ApiError> {
    if let Some(address) = &request.address {
        let is_whole = |it: Authority| it.port().is_some() && !it.host().is_empty();
        if address.contains('@') || !address.parse().is_ok_and(is_whole) {
            return Err(ApiError::invalid("the address must be HOST:PORT, like 10.0.0.1:2377"));
        }
        return Ok(Some(Way::Port(address.clone())));
    }
    let page = request.page.as_deref().and_then(|it| it.parse::<Uri>().ok());
    let page = page.filter(|it| it.scheme_str() == Some("https"));
    let Some((page, host)) = page.as_ref().and_then(|it| Some((it, it.host()?))) else {
        return Ok(None);
    };
    let address = format!("{host}:{}", page.port_u16().unwrap_or(443));
    let path = page.path().trim_end_matches('/');
    let is_forwarded = headers.keys().any(|it| it.as_str().contains("forwarded"));
    Ok(match request.program {
        _ if !is_forwarded && path.is_empty() => Some(Way::Port(address)),
        ClientProgram::Kubectl => Some(Way::Proxy(address + path)),
        ClientProgram::Docker => None,
    })
}

/// Registers a credential like `POST /v1/credentials`, and returns a kubeconfig or a Docker context that has it.
#[cfg_attr(test, utoipa::path(post, path = "/v1/client-files", tag = "access", request_body = ClientFileRequest,
    responses((status = 201, description = "the file", body = ClientFile))))]
pub(crate) async fn create(
    State(api): State<Api>,
    params: Params,
    head: http::request::Parts,
    Json(request): Json<ClientFileRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let view = api.backend.view();
    port_info::check_open(&view)?;
    let port = port_info::of(&view).ok_or_else(port_info::not_open_yet)?;
    let manager = || Way::Port(port.managers.first().cloned().unwrap_or_default());
    let (address, trust) = match way(&request, &head.headers)?.unwrap_or_else(manager) {
        Way::Port(address) => (address, Some((SERVER_NAME, port.certificate.as_str()))),
        Way::Proxy(address) => (address, None),
    };
    let ClientFileRequest { program, ttl_ms, subject, namespace, site, .. } = request;
    let prefix = site.map(|it| format!("/sites/{it}")).unwrap_or_default();
    let server = address + &prefix;
    // The namespaces of a site need not exist on its hub.
    let home = namespace.clone().filter(|_| prefix.is_empty());
    let write = api.own_write();
    let register = |kind, secret: &[u8], description: &str| {
        let (digest, description) = (digest(secret), description.to_owned());
        let ttl_ms = Some(ttl_ms);
        let new = CredentialRequest { subject, kind, digest, ttl_ms, namespace: home, description };
        Box::pin(credentials::register(&api, &write, new))
    };

    let (credential, data) = match program {
        ClientProgram::Kubectl => {
            let token = new_secret(CredentialKind::Token);
            let made = register(CredentialKind::Token, token.as_bytes(), "kubeconfig").await?;
            // kubectl merges files by these names.
            let name = &format!("swarm-{}{prefix}", api.backend.facts().cluster_id.short());
            let (user_name, user) = (&format!("{name}/{}", made.subject), KubeUser::Token(token));
            let namespace = namespace.or_else(|| made.namespace.clone()).or_else(|| {
                let rights = api.backend.rights();
                rights.home().filter(|_| rights.caller().to_string() == made.subject).cloned()
            });
            let config = Kubeconfig { name, server: &server, trust, user_name, user, namespace };
            (made, config.text().into_bytes())
        }
        ClientProgram::Docker => {
            let failed = |error: swarm_net::Error| ApiError::unavailable(error.to_string());
            let own = KeyAndCertificate::for_client().map_err(failed)?;
            let key = public_key(&own.certificate).map_err(failed)?;
            let made = register(CredentialKind::Key, &key, "Docker context").await?;
            (made, docker_context(&server, &port.certificate, &own))
        }
    };
    Ok(answer::json(StatusCode::CREATED, &ClientFile { data: data.into(), server, credential }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(request: &serde_json::Value, header: &'static str) -> Result<Option<Way>, ApiError> {
        let headers = HeaderMap::from_iter([(header.parse().unwrap(), "x".parse().unwrap())]);
        way(&serde_json::from_value(request.clone()).unwrap(), &headers)
    }

    #[test]
    fn only_kubectl_goes_through_a_proxy() {
        let port = |it: &str| Some(Way::Port(it.into()));
        let proxy = |it: &str| Some(Way::Proxy(it.into()));
        for (program, page, header, expected) in [
            ("kubectl", "http://127.0.0.1:7377/", "host", None),
            ("kubectl", "https://[fd00::1]:2377/", "host", port("[fd00::1]:2377")),
            ("docker", "https://a.example/", "host", port("a.example:443")),
            ("kubectl", "https://a.example/", "x-forwarded-for", proxy("a.example:443")),
            ("kubectl", "https://a.example:8443/b/", "host", proxy("a.example:8443/b")),
            ("docker", "https://a.example/", "x-forwarded-host", None),
        ] {
            let request = json!({"Program": program, "TtlMs": 1, "Page": page});
            assert_eq!(check(&request, header).ok(), Some(expected), "{request}");
        }
    }

    #[test]
    fn a_given_address_is_a_host_and_a_port() {
        for (address, is_valid) in
            [("a:1", true), ("a", false), (":1", false), ("u@a:1", false), ("https://a:1", false)]
        {
            let request = json!({"Program": "docker", "TtlMs": 1, "Address": address});
            assert_eq!(check(&request, "host").is_ok(), is_valid, "{address}");
        }
    }
}
