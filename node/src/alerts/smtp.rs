//! Submits one e-mail (RFC 5321), with STARTTLS (RFC 3207) and a login (RFC 4954).

use std::net::IpAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use swarm_alerts::{Addresses, one_line};
use swarm_gate::alerts::destination::Security;
use swarm_web::{Web, WebStream, WebUrl};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::destination::Failure;

/// The longest reply, in bytes.
const REPLY_MAX: u64 = 16 << 10;

/// A connection to a mail server.
pub(super) struct Session(BufReader<Box<dyn WebStream>>);

impl Session {
    /// Connects and logs in. `own` is this node's address.
    pub(super) async fn open(
        web: &Web,
        url: &WebUrl,
        own: IpAddr,
        within: Duration,
    ) -> Result<Self, Failure> {
        let (security, port) = Security::of(url)?;
        let mut stream = web.connect(&url.host, url.port.unwrap_or(port), within).await?;
        if security == Security::Tls {
            stream = web.secure(&url.host, stream, within).await?;
        }
        let mut session = Self(BufReader::new(stream));
        let hello = format!("EHLO [{}{own}]", if own.is_ipv6() { "IPv6:" } else { "" });
        accepted("the connection", session.reply().await?)?;
        let mut offers = session.ask("EHLO", &hello).await?;
        if security == Security::StartTls {
            session.ask("STARTTLS", "STARTTLS").await?;
            // This discards whatever has arrived before the handshake.
            session =
                Self(BufReader::new(web.secure(&url.host, session.0.into_inner(), within).await?));
            offers = session.ask("EHLO", &hello).await?;
        }
        if let Some((user, password)) = &url.login {
            let has_plain = offers
                .to_uppercase()
                .lines()
                .any(|it| it.contains("AUTH") && it.contains(" PLAIN"));
            let lines = match has_plain {
                true => {
                    vec![format!("AUTH PLAIN {}", STANDARD.encode(format!("\0{user}\0{password}")))]
                }
                false => {
                    vec!["AUTH LOGIN".to_owned(), STANDARD.encode(user), STANDARD.encode(password)]
                }
            };
            for line in lines {
                session.ask("the login", &line).await?;
            }
        }
        Ok(session)
    }

    /// Sends `data`. One recipient who no longer exists does not keep it from the others.
    pub(super) async fn send(mut self, addresses: &Addresses, data: &str) -> Result<(), Failure> {
        let (sender, recipients) = addresses.envelope();
        self.ask("the sender", &sender).await?;
        let mut refusals = Vec::new();
        for line in &recipients {
            let reply = self.exchange(line).await?;
            let is_skipped = reply.starts_with('5') && refusals.len() + 1 < recipients.len();
            match accepted("a recipient", reply) {
                Err(why) if is_skipped => refusals.push(why),
                other => drop(other?),
            }
        }
        self.ask("DATA", "DATA").await?;
        let reply = self.exchange(data).await?;
        let failure = if reply.starts_with('5') { Failure::Refused } else { Failure::Temporary };
        accepted("the message", reply).map_err(failure)?;
        // The message is delivered, whether or not the server says goodbye.
        tokio::time::timeout(Duration::from_secs(1), self.exchange("QUIT")).await.ok();
        refusals.pop().map_or(Ok(()), |why| Err(Failure::Refused(why)))
    }

    async fn ask(&mut self, what: &str, line: &str) -> Result<String, Failure> {
        Ok(accepted(what, self.exchange(line).await?)?)
    }

    async fn exchange(&mut self, line: &str) -> Result<String, Failure> {
        self.0.write_all(format!("{line}\r\n").as_bytes()).await?;
        self.0.flush().await?;
        self.reply().await
    }

    async fn reply(&mut self) -> Result<String, Failure> {
        let (mut input, mut reply) = ((&mut self.0).take(REPLY_MAX), Vec::new());
        loop {
            let start = reply.len();
            if input.read_until(b'\n', &mut reply).await? == 0 || !reply.ends_with(b"\n") {
                return Err(Failure::Temporary("the server's reply is incomplete".into()));
            }
            if reply.get(start + 3) != Some(&b'-') {
                return Ok(String::from_utf8_lossy(&reply).into_owned());
            }
        }
    }
}

fn accepted(what: &str, reply: String) -> Result<String, String> {
    if reply.starts_with(['2', '3']) {
        return Ok(reply);
    }
    Err(format!("the server refused {what}: {}", one_line(&reply)))
}
