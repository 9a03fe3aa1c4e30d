//! Submits one e-mail (RFC 5321), with STARTTLS (RFC 3207) and a login (RFC 4954) by password or by OAuth 2.0.

#[cfg(test)]
#[path = "smtp_tests.rs"]
mod tests;

use std::net::IpAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use swarm_alerts::{Addresses, one_line};
use swarm_gate::alerts::destination::{MailOptions, Security};
use swarm_model::percent::encode;
use swarm_web::{Web, WebStream, WebUrl};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::destination::{DEADLINE, Failure, within};
use super::recipients::Positions;

/// The longest reply, in bytes.
const REPLY_MAX: u64 = 16 << 10;
/// The scope of an application's token for Microsoft 365.
const SCOPE: &str = "https://outlook.office365.com/.default";

/// How a session logs in.
enum Login<'a> {
    Password { user: &'a str, password: &'a str },
    Token { mailbox: &'a str, token: String },
}

/// A connection to a mail server.
pub(super) struct Session(BufReader<Box<dyn WebStream>>);

/// Gets a token by the client credentials grant (RFC 6749, section 4.4).
async fn token(web: &Web, url: &str, client: &str, secret: &str) -> Result<String, String> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Answer {
        access_token: Option<String>,
        error: String,
    }
    let [client, secret, scope] = [client, secret, SCOPE].map(encode);
    let form = format!(
        "grant_type=client_credentials&client_id={client}&client_secret={secret}&scope={scope}"
    );
    let headers = [("content-type".to_owned(), "application/x-www-form-urlencoded".to_owned())];
    let answer = web.send("POST", url, &headers, form.into(), (DEADLINE, 64 << 10)).await;
    let answer = answer.map_err(|why| format!("cannot get a token: {why}"))?;
    let Answer { access_token, error } = serde_json::from_slice(&answer.body).unwrap_or_default();
    access_token.ok_or_else(|| {
        one_line(&format!("cannot get a token: the token-url answered {} {error}", answer.status))
    })
}

impl Session {
    /// Connects and logs in. `own` is this node's address, and `sender` the mailbox that a token opens.
    pub(super) async fn open(
        web: &Web,
        url: &WebUrl,
        own: IpAddr,
        sender: &str,
    ) -> Result<Self, Failure> {
        let ((security, port), options) = (Security::of(url)?, MailOptions::of(url));
        let login = match (&url.login, &options.token_url) {
            (Some((client, secret)), Some(url)) => Some(Login::Token {
                mailbox: sender,
                token: token(web, url, client, secret).await?,
            }),
            (Some((user, password)), None) => Some(Login::Password { user, password }),
            (None, _) => None,
        };
        let mut stream = web.connect(&url.host, url.port.unwrap_or(port), DEADLINE).await?;
        if security == Security::Tls {
            stream = web.secure(&url.host, stream, DEADLINE).await?;
        }
        let mut session = Self(BufReader::new(stream));
        let literal = || format!("[{}{own}]", if own.is_ipv6() { "IPv6:" } else { "" });
        let name = options.helo.unwrap_or_else(literal);
        accepted("the connection", session.reply().await?)?;
        let mut offers = session.greet(&name).await?;
        if security == Security::StartTls {
            session.ask("STARTTLS", "STARTTLS").await?;
            // This discards whatever has arrived before the handshake.
            let secured = web.secure(&url.host, session.0.into_inner(), DEADLINE).await?;
            session = Self(BufReader::new(secured));
            offers = session.greet(&name).await?;
        }
        if let Some(login) = login {
            session.log_in(&offers, &login).await?;
        }
        Ok(session)
    }

    /// Returns the server's extensions.
    async fn greet(&mut self, name: &str) -> Result<String, Failure> {
        let advice = if name.starts_with('[') { " (try ?helo=NAME in the URL)" } else { "" };
        self.ask(&format!("EHLO{advice}"), &format!("EHLO {name}")).await
    }

    async fn log_in(&mut self, offers: &str, login: &Login<'_>) -> Result<(), Failure> {
        let offers = offers.to_uppercase();
        let has_plain = offers.lines().any(|it| it.contains("AUTH") && it.contains(" PLAIN"));
        // A token is too long for the line of a command.
        let (command, answers) = match login {
            Login::Token { mailbox, token } => (
                "AUTH XOAUTH2".to_owned(),
                vec![format!("user={mailbox}\x01auth=Bearer {token}\x01\x01")],
            ),
            Login::Password { user, password } if has_plain => {
                (format!("AUTH PLAIN {}", STANDARD.encode(format!("\0{user}\0{password}"))), vec![])
            }
            Login::Password { user, password } => {
                ("AUTH LOGIN".to_owned(), vec![(*user).to_owned(), (*password).to_owned()])
            }
        };
        let mut reply = self.exchange(&command).await?;
        // A further challenge describes a refusal, which follows after an empty line.
        for answer in answers.iter().map(String::as_str).chain([""]) {
            if reply.starts_with('3') {
                reply = self.exchange(&STANDARD.encode(answer)).await?;
            }
        }
        let needs_token = matches!(login, Login::Password { .. })
            && reply.to_lowercase().contains("basic authentication");
        let what =
            if needs_token { "the password (use ?token-url= in the URL)" } else { "the login" };
        Ok(accepted(what, reply).map(drop)?)
    }

    /// Sends `data` to the recipients who are neither `served` nor `deferred`, and adds each of them to one of
    /// these. `patience` is the time for accepting the data.
    pub(super) async fn send(
        mut self,
        addresses: &Addresses,
        (served, deferred): (&mut Positions, &mut Positions),
        data: &str,
        patience: Duration,
    ) -> Result<(), Failure> {
        let (sender, recipients) = addresses.envelope();
        let count = recipients.len();
        let mut due = Vec::from_iter(recipients.into_iter().enumerate());
        due.retain(|(position, _)| !served.contains(position) && !deferred.contains(position));
        let replies = within(DEADLINE, self.address(&sender, due)).await?;

        let has_taker = replies.iter().any(|(_, reply)| reply.starts_with(['2', '3']));
        let (mut settled, mut refusal) = (Positions::new(), None);
        for (position, reply) in replies {
            // A server that refuses everybody probably lacks a setting, which may be mended in time.
            let is_final = reply.starts_with('5') && (has_taker || !served.is_empty());
            let why = accepted("a recipient", reply).err();
            let set = if is_final || why.is_none() { &mut settled } else { &mut *deferred };
            set.insert(position);
            refusal = why.or(refusal);
        }
        if has_taker {
            within(DEADLINE, self.ask("DATA", "DATA")).await?;
            let reply = within(patience, self.exchange(data)).await?;
            let is_final = reply.starts_with('5');
            match accepted("the message", reply) {
                Err(why) if !is_final => return Err(Failure::Temporary(why)),
                result => refusal = result.err().or(refusal),
            }
        }
        served.append(&mut settled);
        // The message is delivered, whether or not the server says goodbye.
        within(Duration::from_secs(1), self.exchange("QUIT")).await.ok();
        match count - served.len() {
            0 => refusal.map_or(Ok(()), |why| Err(Failure::Refused(why))),
            left => {
                let why = refusal.unwrap_or_default();
                Err(Failure::Deferred(format!("{left} of {count} recipients lack it: {why}")))
            }
        }
    }

    /// Sends the envelope. Returns the reply for each recipient.
    async fn address(
        &mut self,
        sender: &str,
        mut recipients: Vec<(usize, String)>,
    ) -> Result<Vec<(usize, String)>, Failure> {
        self.ask("the sender", sender).await?;
        for (_, line) in &mut recipients {
            *line = self.exchange(line).await?;
        }
        Ok(recipients)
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
