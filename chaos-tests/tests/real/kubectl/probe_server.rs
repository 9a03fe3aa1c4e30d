//! Servers for probes on a node's machine: HTTPS with TLS 1.2 on port 18444, and gRPC on port 18445.

use std::fs::File;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::thread;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http::{HeaderMap, Response};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::{ServerConfig, version};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::node::Node;

/// Serves until the result is dropped. The header `Host: well` and the gRPC service `well` are healthy.
pub(super) fn start(node: &Node) -> Result<DropGuard> {
    let own = rcgen::generate_simple_self_signed(["other".to_owned()])?;
    let config = ServerConfig::builder_with_provider(swarm_net::provider())
        .with_protocol_versions(&[&version::TLS12])?
        .with_no_client_auth();
    let config = config.with_single_cert(vec![own.cert.der().clone()], own.signing_key.into())?;
    let (network, stop) =
        (File::open(node.wrapper()[1].trim_start_matches("--net="))?, CancellationToken::new());
    let work = stop.clone().run_until_cancelled_owned(serve(Arc::new(config).into()));
    thread::spawn(move || {
        move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(work)
            .transpose()
    });
    Ok(stop.drop_guard())
}

async fn serve(tls: TlsAcceptor) -> Result<()> {
    let (secure, plain) =
        (TcpListener::bind("127.0.0.2:18444").await?, TcpListener::bind("127.0.0.2:18445").await?);
    loop {
        tokio::select! {
            client = secure.accept() => https(&tls, client?.0).await.ok(),
            client = plain.accept() => grpc(client?.0).await.ok(),
        };
    }
}

async fn https(tls: &TlsAcceptor, client: TcpStream) -> Result<()> {
    let (mut stream, mut request) = (tls.accept(client).await?, Vec::with_capacity(4096));
    stream.read_buf(&mut request).await?;
    let request = String::from_utf8(request)?;
    let is_well = request.lines().filter(|it| it.starts_with("Host:")).eq(["Host: well"]);
    stream
        .write_all(if is_well { b"HTTP/1.1 200\r\n\r\n" } else { b"HTTP/1.1 503\r\n\r\n" })
        .await?;
    Ok(stream.shutdown().await?)
}

async fn grpc(client: TcpStream) -> Result<()> {
    let mut connection = h2::server::handshake(client).await?;
    let (mut request, mut respond) = connection.accept().await.context("no request")??;
    let answer = async {
        let asked = request.body_mut().data().await.context("no message")??;
        let is_well = request.uri().path() == "/grpc.health.v1.Health/Check"
            && asked[..] == b"\0\0\0\0\x06\n\x04well"[..];
        let mut body = respond.send_response(Response::new(()), false)?;
        body.send_data(Bytes::from(vec![0, 0, 0, 0, 2, 8, if is_well { 1 } else { 2 }]), false)?;
        anyhow::Ok(body.send_trailers(HeaderMap::new())?)
    };
    tokio::join!(answer, connection.accept()).0
}
