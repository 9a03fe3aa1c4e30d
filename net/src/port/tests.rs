//! Handshakes between both ends, in memory.

use std::io;
use std::sync::Arc;

use rustls::sign::{CertifiedKey, SingleCertAndKey};
use swarm_model::id::ClusterId;

use super::*;
use crate::ca::certificate_pem;

async fn shake(server: &Acceptor, client: &Connector) -> io::Result<Option<Vec<u8>>> {
    let (near, far) = tokio::io::duplex(1 << 16);
    let accept = Box::pin(server.accept(Box::new(far), &[]));
    let (accepted, connected) = tokio::join!(accept, Box::pin(client.connect(Box::new(near))));
    connected.and(accepted).map(|it| it.key)
}

#[tokio::test]
async fn clients_of_former_authorities_trust_the_new_one_but_not_the_reverse() {
    let create = |number, former| Authority::create(ClusterId::default(), number, former).unwrap();
    let first = create(0, None).0;
    let stored = Authority::open(first.certificate(), &first.key()).unwrap();
    let (second, older) = create(1, Some(&stored));
    let (third, newer) = create(2, Some(&second));
    let clients = [&first, &second, &third]
        .map(|it| Connector::new(&certificate_pem(it.certificate()), None).unwrap());
    let server = Acceptor::Manager {
        authority: third.into(),
        bridges: vec![newer.unwrap(), older.unwrap()],
    };
    for client in &clients {
        assert_eq!(shake(&server, client).await.unwrap(), None);
    }
    let former = Acceptor::Manager { authority: first.into(), bridges: Vec::new() };
    assert!(is_untrusted(&shake(&former, &clients[2]).await.unwrap_err()));
}

#[tokio::test]
async fn a_certificate_counts_only_with_its_key() {
    let server = KeyAndCertificate::for_server(SERVER_NAME, Vec::new()).unwrap();
    let [own, other] = [(); 2].map(|()| KeyAndCertificate::for_client().unwrap());
    let mut client = Connector::new(&server.certificate, Some(&own)).unwrap();
    let server = Acceptor::Fixed(server);
    assert_eq!(shake(&server, &client).await.unwrap(), public_key(&own.certificate).ok());

    let key = rustls::crypto::ring::sign::any_supported_type(&other.chain().unwrap().1).unwrap();
    let mixed = SingleCertAndKey::from(CertifiedKey::new(own.chain().unwrap().0, key));
    Arc::make_mut(&mut client.0).client_auth_cert_resolver = Arc::new(mixed);
    assert!(shake(&server, &client).await.is_err());
}
