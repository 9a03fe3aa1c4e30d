//! The secret part of a channel.

use std::fmt;

use serde::{Deserialize, Serialize};
use swarm_alerts::Addresses;
use swarm_model::alert::ChannelKind;
use swarm_web::{WebUrl, check_authorities};

/// Where a channel delivers. It is stored as encrypted JSON.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Destination {
    /// The URL, with any login.
    pub url: String,
    /// The sender of e-mail.
    pub from: String,
    /// The recipients of e-mail.
    pub to: Vec<String>,
    /// The server's CAs, PEM. If empty, those of the machine apply.
    pub authorities: String,
}

impl fmt::Debug for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Destination")
    }
}

impl Destination {
    /// Checks that the destination suits `kind`, and returns its host.
    ///
    /// # Errors
    /// The reason, for users. It repeats no value.
    pub fn validate(&self, kind: ChannelKind) -> Result<String, String> {
        let scheme = if kind == ChannelKind::Email { "smtp" } else { "https" };
        let url = WebUrl::parse(&self.url).map_err(|why| why.replace("SCHEME", scheme))?;
        check_authorities(&self.authorities)?;
        if kind == ChannelKind::Email {
            Security::of(&url)?;
            Addresses::parse(&self.from, &self.to)?;
        } else if !["http", "https"].contains(&url.scheme.as_str()) {
            return Err("the URL must begin with https:// or http://".into());
        } else if !self.from.is_empty() || !self.to.is_empty() {
            return Err("only e-mail has a sender and recipients".into());
        } else if kind == ChannelKind::Ntfy && url.path.len() <= 1 {
            return Err("the URL must end with the topic, like https://ntfy.example/site7".into());
        }
        Ok(url.host)
    }
}

/// When TLS begins. A session never falls back to plain text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Security {
    /// After the greeting.
    StartTls,
    /// At once.
    Tls,
    /// Never.
    None,
}

impl Security {
    /// The security and the default port for the scheme of `url`.
    pub fn of(url: &WebUrl) -> Result<(Self, u16), String> {
        match url.scheme.as_str() {
            "smtp" => Ok((Self::StartTls, 587)),
            "smtps" => Ok((Self::Tls, 465)),
            "smtp+insecure" if url.login.is_none() => Ok((Self::None, 25)),
            "smtp+insecure" => Err("a login needs TLS: use smtp:// or smtps://".into()),
            _ => Err("the URL must begin with smtp://, smtps:// or smtp+insecure://".into()),
        }
    }
}
