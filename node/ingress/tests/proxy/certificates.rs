//! TLS to clients and to tasks, and the challenges of ACME.

use std::io;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use swarm_ingress::rule::{Filters, Https};
use swarm_ingress::table::{Certificate, Challenge, Identity, Verification};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::rig::{Echo, Manual, OK, Rig, get, only};
use crate::wire::Wire;

#[expect(deprecated, reason = "the program has one library for cryptography")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn identity(names: &[&str]) -> Identity {
    let made =
        rcgen::generate_simple_self_signed(Vec::from_iter(names.iter().map(|it| (*it).to_owned())))
            .unwrap();
    Identity { chain: made.cert.pem(), key: made.signing_key.serialize_pem() }
}

/// Adds a certificate for a host.
pub(crate) fn certify(rig: &Rig, host: &str, is_trusted: bool) -> Identity {
    let identity = identity(&[if host.is_empty() { "other" } else { host }]);
    let certificate =
        Certificate { hosts: vec![host.into()], identity: identity.clone(), is_trusted };
    rig.change(|table| table.certificates.insert(0, certificate));
    identity
}

/// Connects as a client that trusts only one certificate.
pub(crate) async fn connect(
    rig: &Rig,
    name: &str,
    trusted: &Identity,
    protocol: &str,
) -> io::Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(trusted.chain.as_bytes()).unwrap()).unwrap();
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    let stream = TcpStream::connect(rig.https).await?;
    TlsConnector::from(Arc::new(config)).connect(name.to_owned().try_into().unwrap(), stream).await
}

async fn status(rig: &Rig, (name, trusted): (&str, &Identity), host: &str) -> u16 {
    let mut client = Wire::new(connect(rig, name, trusted, "http/1.1").await.unwrap());
    client.ask(format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")).await.status()
}

#[tokio::test(flavor = "local")]
async fn a_connection_serves_only_the_hosts_of_its_certificate() {
    let (echo, rig) = Echo::with_rig().await;
    rig.change(|table| table.routes[0].matches.host.clear());
    let [shop, wildcard, address] =
        ["shop", "*.example.org", "127.0.0.1"].map(|host| certify(&rig, host, false));
    assert!(connect(&rig, "other", &shop, "http/1.1").await.is_err());
    let others = certify(&rig, "", false);
    for (client, host, expect) in [
        (("shop", &shop), "SHOP.:443", 200),
        (("shop", &shop), "a.example.org", 421),
        (("shop", &shop), "other", 421),
        (("a.example.org", &wildcard), "b.example.org", 200),
        (("a.example.org", &wildcard), "b.a.example.org", 421),
        (("127.0.0.1", &address), "127.0.0.1", 200),
        (("127.0.0.1", &address), "shop", 421),
        (("other", &others), "other", 200),
        (("other", &others), "shop", 421),
    ] {
        assert_eq!(status(&rig, client, host).await, expect, "{} {host}", client.0);
    }
    let first = echo.requests.borrow()[0].clone();
    assert_eq!(
        (first.header("x-forwarded-proto"), first.header("host")),
        (Some("https"), Some("SHOP.:443"))
    );
}

#[tokio::test(flavor = "local")]
async fn a_renewal_closes_no_connection_and_a_broken_one_changes_nothing() {
    let (_, rig) = Echo::with_rig().await;
    let old = certify(&rig, "shop", true);
    let mut kept = Wire::new(connect(&rig, "shop", &old, "http/1.1").await.unwrap());
    let new = identity(&["shop"]);
    for broken in [
        Identity { key: old.key.clone(), ..new.clone() },
        Identity { chain: "none".into(), ..new.clone() },
    ] {
        let faults = rig.try_change(|table| table.certificates[0].identity = broken);
        assert_eq!(
            (&*faults.certificates[0].0, status(&rig, ("shop", &old), "shop").await),
            ("shop", 200)
        );
    }
    rig.change(|table| table.certificates[0].identity = new.clone());
    assert_eq!(status(&rig, ("shop", &new), "shop").await, 200);
    kept.ask(get("/", "")).await.echoed();
}

#[tokio::test(flavor = "local")]
async fn port_80_redirects_once_browsers_trust_the_host() {
    let (_, rig) = Echo::with_rig().await;
    let location = async || rig.get("//a?b").await.header("location").map(str::to_owned);
    certify(&rig, "shop", false);
    assert_eq!(location().await, None);
    certify(&rig, "shop", true);
    assert_eq!(
        (rig.get("/").await.status(), location().await.as_deref()),
        (308, Some("https://shop/a?b"))
    );
    rig.change(|table| table.settings.https_port = 8443);
    assert_eq!(location().await.as_deref(), Some("https://shop:8443/a?b"));

    rig.change(|table| table.settings.trusted_proxies = only([127, 0, 0, 1]));
    rig.ask(get("/", "X-Forwarded-Proto: https\r\n")).await.echoed();
    rig.set_filters(Filters { https: Https::Never, ..Filters::default() });
    assert_eq!(location().await, None);
}

#[tokio::test(flavor = "local")]
async fn challenges_are_answered_before_any_redirect_or_filter() {
    let (_, rig) = Echo::with_rig().await;
    let (usual, special) = (certify(&rig, "shop", true), identity(&["shop"]));
    assert!(connect(&rig, "shop", &usual, "acme-tls/1").await.is_err());
    rig.change(|table| {
        table.routes[0].filters.clients = only([192, 0, 2, 7]);
        table.challenges = vec![
            Challenge::Http { host: "Shop.".into(), token: "t".into(), answer: "t.key".into() },
            Challenge::Alpn { host: "Shop.".into(), identity: special.clone() },
        ];
    });
    assert_eq!(rig.get("/.well-known/acme-challenge/t").await.text(), "t.key");
    assert_eq!(rig.get("/.well-known/acme-challenge/other").await.status(), 403);
    let stream = connect(&rig, "shop", &special, "acme-tls/1").await.unwrap();
    assert_eq!(Wire::new(stream).rest().await, "");
    assert_eq!(status(&rig, ("shop", &usual), "shop").await, 403);
}

#[tokio::test(flavor = "local")]
async fn a_task_with_tls_is_verified() {
    let (task, rig) = Manual::with_rig().await;
    let (own, foreign) = (identity(&["inside"]), identity(&["inside"]));
    let chain = vec![CertificateDer::from_pem_slice(own.chain.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(own.key.as_bytes()).unwrap();
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap();
    tokio::task::spawn_local(async move {
        let acceptor = TlsAcceptor::from(Arc::new(config));
        loop {
            let Ok(stream) = acceptor.accept(task.accept().await.stream).await else { continue };
            let mut wire = Wire::new(stream);
            wire.head().await.unwrap();
            wire.send(OK).await;
        }
    });
    for (name, trusted, expect) in
        [("inside", &own, 200), ("inside", &foreign, 502), ("other", &own, 502)]
    {
        let tls = Verification { name: name.into(), authorities: trusted.chain.clone() };
        rig.change(|table| table.routes[0].backends[0].transport.tls = Some(tls));
        assert_eq!(rig.get("/").await.status(), expect, "{name}");
    }
}
