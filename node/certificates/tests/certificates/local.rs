//! The local CA as OpenSSL and curl see it, and keys as OpenSSL writes them.

use std::fs;

use swarm_certificates::{Certificate, Identity, Secret};
use swarm_ingress::Scheme;
use tokio::net::TcpListener;
use tokio::task::LocalSet;

use crate::lab::{curl, run};
use crate::leader::{DAY, Leader, START, host, settings, wall_clock};

/// A leader whose host has only the local CA's certificate.
fn signed(name: &str, now: swarm_model::units::Timestamp) -> Leader {
    let mut leader = Leader::new(settings("https://127.0.0.1/unused"), name, now);
    leader.record = leader.local.sign(&leader.record, now).unwrap();
    leader
}

#[test(one_thread, needs(OPENSSL))]
async fn openssl_accepts_a_certificate_from_a_month_before_until_a_year_after() {
    let (dir, leader) = (tempfile::tempdir().unwrap(), signed("nas.local", START));
    fs::write(dir.path().join("root.pem"), &leader.local.root).unwrap();
    fs::write(dir.path().join("leaf.pem"), leader.record.local.unwrap().certificate.identity.chain)
        .unwrap();
    for (days, is_valid) in [(-31, false), (-29, true), (364, true), (366, false)] {
        let time = (START.as_millis() / 1000).cast_signed() + days * DAY.as_secs().cast_signed();
        let line = format!(
            "openssl verify -x509_strict -auth_level 3 -purpose sslserver -verify_hostname nas.local \
             -attime {time} -CAfile root.pem leaf.pem"
        );
        let verdict = run(dir.path(), &line).await;
        assert_eq!(verdict.is_ok(), is_valid, "{days}: {verdict:?}");
    }
}

#[test(one_thread, needs(CURL))]
async fn curl_trusts_the_proxy_for_a_name_a_wildcard_and_an_address() {
    for (name, asked) in
        [("nas.local", "nas.local"), ("*.a.internal", "b.a.internal"), ("127.0.0.1", "127.0.0.1")]
    {
        let check = async {
            let (leader, listener) =
                (signed(name, wall_clock()), TcpListener::bind("127.0.0.1:0").await.unwrap());
            let port = listener.local_addr().unwrap().port();
            leader.update_proxy();
            leader.proxy.listen(listener, Scheme::Https);
            assert_eq!(curl(&leader.local.root, asked, port).await, Ok("404".to_owned()));
            assert!(curl(&signed(name, START).local.root, asked, port).await.is_err());
        };
        LocalSet::new().run_until(check).await;
    }
}

#[test(one_thread, needs(OPENSSL))]
async fn a_supplied_key_may_have_the_traditional_form() {
    let dir = tempfile::tempdir().unwrap();
    for kind in ["rsa:2048", "ec -pkeyopt ec_paramgen_curve:P-384"] {
        let line = format!(
            "openssl req -x509 -newkey {kind} -nodes -keyout key -subj /CN=a -addext subjectAltName=DNS:A.org"
        );
        let chain = run(dir.path(), &line).await.unwrap();
        let key = Secret(run(dir.path(), "openssl pkey -in key -traditional").await.unwrap());
        Certificate::read(Identity { chain, key }, &host("a.org")).unwrap();
    }
}
