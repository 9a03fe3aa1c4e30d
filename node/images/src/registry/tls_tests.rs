//! Tests TLS connections to a registry, both direct and through a proxy. The settings name the certificate
//! authority to trust.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;
use swarm_web::Proxies;

use crate::testing::registry::{Connection, Registry, Reply};
use crate::testing::{Layout, settings};
use crate::{Credentials, Images, Login, Mirrors, Pull, Reference};

/// The TLS configuration of a server called `name`, and the server's self-signed certificate as PEM. If
/// `is_authority` is set, the certificate is a CA certificate.
fn certified(name: &str, is_authority: bool) -> (Arc<ServerConfig>, String) {
    let signing = KeyPair::generate().unwrap();
    let mut made = CertificateParams::new(vec![name.to_owned()]).unwrap();
    if is_authority {
        made.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    let made = made.self_signed(&signing).unwrap();
    let key = PrivateKeyDer::Pkcs8(signing.serialize_der().into());
    #[expect(deprecated, reason = "the program has one library for cryptography")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![made.der().clone()], key)
        .unwrap();
    (Arc::new(config), made.pem())
}

/// Sends two requests to a registry whose certificate is for `name`. Only the second request trusts the
/// certificate. Returns the results of both requests.
async fn asked(name: &str, is_authority: bool) -> [Result<(), String>; 2] {
    let (config, pem) = certified(name, is_authority);
    let mut layout = Layout::default();
    let digest = layout.image("app", &[], json!({}));
    let registry = Registry::behind(
        &layout,
        |_request| None,
        move |stream| {
            let connection = ServerConnection::new(config.clone()).unwrap();
            Some(Box::new(StreamOwned::new(connection, stream)))
        },
    );

    let dir = tempfile::tempdir().unwrap();
    let authority = dir.path().join("authority.pem");
    fs::write(&authority, pem).unwrap();
    // The client uses no TLS for a registry on a loopback address, but a mirror's URL can ask for `https`. The
    // test registry therefore acts as a mirror of a registry that is down.
    let down = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let name: Reference = format!("{down}/app:v0").parse().unwrap();
    let ask = async |is_trusted: bool| {
        let mut settings = settings();
        let mirror = format!("https://localhost:{}", registry.address.port());
        settings.registries.mirrors = Mirrors::new(move |_registry| vec![mirror.clone()]);
        settings.registries.authorities =
            is_trusted.then(|| authority.clone()).into_iter().collect();
        let images = Images::open(&dir.path().join("images"), settings).unwrap();
        let session = images.registries().places(&name, &Login::Stored).await.unwrap();
        let found = session[0].manifest("v0").await.map_err(|error| error.to_string())?;
        assert_eq!(found.0, digest);
        Ok(())
    };
    let refused = ask(false).await;
    assert!(registry.seen("").is_empty(), "no request was sent");
    [refused, ask(true).await]
}

#[test]
async fn a_registry_needs_a_trusted_certificate_for_its_name() {
    for is_authority in [false, true] {
        let [unknown, known] = asked("localhost", is_authority).await;
        assert!(unknown.is_err_and(|why| why.contains("from an unknown authority")));
        assert_eq!(known, Ok(()));
        let [_unknown, other] = asked("other.example", is_authority).await;
        assert!(other.is_err_and(|why| why.contains("not valid for name")));
    }
}

#[test]
async fn the_login_for_a_registry_with_tls_never_goes_over_plain_http() {
    let (config, pem) = certified("localhost", false);
    let tokens = Registry::new(&Layout::default(), |_request| None);
    let plain = format!("http://{}", tokens.address);
    let challenge = Reply::new(401, "").with("www-authenticate", format!("Bearer realm={plain}/t"));
    let registry = Registry::behind(
        &Layout::default(),
        move |_request| Some(challenge.clone()),
        move |stream| {
            let connection = ServerConnection::new(config.clone()).unwrap();
            Some(Box::new(StreamOwned::new(connection, stream)))
        },
    );
    let (dir, mut settings) = (tempfile::tempdir().unwrap(), settings());
    settings.registries.authorities = vec![dir.path().join("authority.pem")];
    fs::write(&settings.registries.authorities[0], pem).unwrap();
    // Even a token server that is declared as a registry without TLS gets no login.
    settings.registries.mirrors = Mirrors::new(move |_registry| vec![plain.clone()]);
    let images = Images::open(&dir.path().join("images"), settings).unwrap();
    let name = format!("localhost:{}/app", registry.address.port()).parse().unwrap();
    let login = Login::Given(Credentials::Identity("secret".to_owned()));
    let mut session = images.registries().origin(&name, login, "pull").await.unwrap();
    session.place.has_tls = true;
    let told = session.manifest("v0").await.unwrap_err().to_string();
    assert!(told.contains("has no TLS, so it gets no login"), "{told}");
    assert!(tokens.seen("").is_empty());
}

/// Reads the head of a client's request to a proxy.
fn head(stream: &mut TcpStream) -> Option<String> {
    let (mut head, mut byte) = (Vec::new(), [0]);
    while !head.ends_with(b"\r\n\r\n") {
        stream.read_exact(&mut byte).ok()?;
        head.extend(byte);
    }
    String::from_utf8(head).ok()
}

#[test]
async fn a_proxy_forwards_tls_and_sees_only_the_name_of_the_server() {
    let (config, pem) = certified("registry.invalid", false);
    let mut layout = Layout::default();
    let digest = layout.image("app", &[], json!({}));
    let heads = Arc::new(Mutex::new(Vec::new()));
    let seen = heads.clone();
    let proxy = Registry::behind(
        &layout,
        |_request| None,
        move |mut stream| {
            let head = head(&mut stream)?;
            // The header's value is `me:secret` in Base64.
            let is_known = head.contains("\r\nProxy-Authorization: Basic bWU6c2VjcmV0\r\n");
            seen.lock().unwrap().push(head);
            let answer = if is_known { "200 Connection established" } else { "407 Login" };
            stream.write_all(format!("HTTP/1.1 {answer}\r\nVia: x\r\n\r\n").as_bytes()).ok()?;
            let connection = ServerConnection::new(config.clone()).unwrap();
            let served = || Box::new(StreamOwned::new(connection, stream)) as Box<dyn Connection>;
            is_known.then(served)
        },
    );
    let dir = tempfile::tempdir().unwrap();
    let authority = dir.path().join("authority.pem");
    fs::write(&authority, pem).unwrap();
    for (login, refusal) in [
        ("", Some("it requires a login")),
        ("me:wrong@", Some("it refuses the login")),
        ("me:secret@", None),
    ] {
        let url = format!("{login}{}", proxy.address);
        let mut settings = settings();
        settings.registries.authorities = vec![authority.clone()];
        settings.registries.proxies =
            Proxies::read(|name| (name == "https_proxy").then(|| url.clone()));
        let images = Images::open(&dir.path().join("images"), settings).unwrap();
        let name = "registry.invalid/app:v0".parse().unwrap();
        let found = images.resolve(&name, &Pull::default()).await;
        match refusal {
            None => assert_eq!(found.unwrap(), digest),
            Some(refusal) => {
                let told = found.unwrap_err().to_string();
                let proxy = format!("proxy http://{}: {refusal}", proxy.address);
                assert!(told.contains(&proxy) && !told.contains("wrong"), "{told}");
            }
        }
    }
    let heads = heads.lock().unwrap();
    assert!(heads.iter().all(|head| head.starts_with("CONNECT registry.invalid:443 HTTP/1.1\r\n")));
}

#[test]
fn a_registry_without_tls_is_explained() {
    let plain = rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType);
    let told = swarm_web::tls::explained(std::io::Error::other(plain), true).to_string();
    assert!(told.contains("without TLS with `swarm registry mirror HOST"), "{told}");
}

#[test]
fn a_machine_without_authorities_is_told_the_package() {
    for (has_authorities, remedy) in [(true, "add it to"), (false, "package ca-certificates")] {
        let unknown = rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer);
        let told = swarm_web::tls::explained(std::io::Error::other(unknown), has_authorities);
        assert!(told.to_string().contains(remedy), "{told}");
    }
}
