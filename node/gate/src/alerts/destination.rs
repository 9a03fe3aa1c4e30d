//! The secret part of a channel.

use std::fmt;

use serde::{Deserialize, Serialize};
use swarm_alerts::Addresses;
use swarm_model::alert::ChannelKind;
use swarm_model::percent::decode;
use swarm_web::{WebUrl, check_authorities};

/// The refusal of an address that a tenant's channel must not reach.
pub const FENCED: &str = "a tenant's channel may not connect to a node or a private address";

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
            MailOptions::check(&url)?;
            Addresses::parse(&self.from, &self.to)?;
        } else if !["http", "https"].contains(&url.scheme.as_str()) {
            return Err("the URL must begin with https:// or http://".into());
        } else if !self.from.is_empty() || !self.to.is_empty() {
            return Err("only e-mail has a sender and recipients".into());
        } else if kind == ChannelKind::Ntfy && url.path.len() <= 1 {
            return Err("the URL must end with the topic, like https://ntfy.example/site7".into());
        } else if let Some(why) = wrong_format(kind, &url) {
            return Err(why.into());
        }
        Ok(url.host)
    }
}

/// Why a well-known receiver would show no message of this kind. Teams even accepts such messages.
fn wrong_format(kind: ChannelKind, url: &WebUrl) -> Option<&'static str> {
    let host = format!(".{}", url.host.to_ascii_lowercase());
    let is_at = |domains: [&str; 2]| domains.iter().any(|it| host.ends_with(*it));
    let path = url.path.split('?').next().unwrap_or_default().trim_end_matches('/');
    if is_at([".discord.com", ".discordapp.com"]) {
        let is_right = kind == ChannelKind::Slack && path.ends_with("/slack");
        return (!is_right)
            .then_some("Discord needs the kind slack, and /slack at the end of the URL");
    }
    // A workflow of the user's own can read a webhook.
    (kind == ChannelKind::Slack && is_at([".logic.azure.com", ".api.powerplatform.com"]))
        .then_some("a workflow of Teams needs the kind teams")
}

/// The options in the query of a mail server's URL.
#[derive(Debug, Default)]
pub struct MailOptions {
    /// The name with which the node greets, in place of its address.
    pub helo: Option<String>,
    /// Where the URL's login is exchanged for a token of OAuth 2.0.
    pub token_url: Option<String>,
}

impl MailOptions {
    fn pairs(url: &WebUrl) -> impl Iterator<Item = (&str, &str)> {
        let query = url.path.split_once('?').into_iter().flat_map(|it| it.1.split('&'));
        query.map(|it| it.split_once('=').unwrap_or((it, "")))
    }

    /// The options of `url`. Version 0.12 has stored any query, so unknown options are ignored.
    pub fn of(url: &WebUrl) -> Self {
        let find = |name| Self::pairs(url).find(|it| it.0 == name).map(|it| decode(it.1));
        let is_name = |name: &String| {
            (1..=253).contains(&name.len())
                && name.bytes().all(|it| it.is_ascii_alphanumeric() || b".-".contains(&it))
        };
        let is_safe = |it: &String| WebUrl::parse(it).is_ok_and(|it| it.scheme == "https");
        let token_url = find("token-url").filter(|it| is_safe(it) && url.login.is_some());
        Self { helo: find("helo").filter(is_name), token_url }
    }

    fn check(url: &WebUrl) -> Result<(), &'static str> {
        let Self { helo, token_url } = Self::of(url);
        Self::pairs(url).try_for_each(|(name, _value)| match name {
            "helo" if helo.is_none() => Err("the option helo must be a host name"),
            "token-url" if token_url.is_none() => Err(
                "the option token-url needs https://, and CLIENT:SECRET@ before the mail server",
            ),
            "helo" | "token-url" => Ok(()),
            _ => Err("the URL of a mail server has only the options helo and token-url"),
        })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_that_cannot_work_is_refused() {
        use ChannelKind::{Email, Slack, Teams, Webhook};
        for (kind, url, refusal) in [
            (Slack, "https://discord.com/api/webhooks/1/x", "/slack"),
            (Webhook, "https://discord.com/api/webhooks/1/x/slack", "kind slack"),
            (Slack, "https://discord.com/api/webhooks/1/x/slack?thread_id=2", ""),
            (Slack, "https://a.environment.api.powerplatform.com/x", "kind teams"),
            (Teams, "https://a.logic.azure.com/x", ""),
            (Webhook, "https://a.logic.azure.com/x", ""),
            (Email, "smtp://mail.example?helo=site.example", ""),
            (Email, "smtp://mail.example?helo=a%0D%0ARSET", "host name"),
            (Email, "smtp://mail.example?ehlo=site.example", "only the options"),
            (Email, "smtp://a:b@mail.example?token-url=https://id.example/token", ""),
            (Email, "smtp://a:b@mail.example?token-url=http://id.example/token", "https://"),
            (Email, "smtp://mail.example?token-url=https://id.example/token", "CLIENT:SECRET"),
        ] {
            let mut to = Destination { url: url.to_owned(), ..Destination::default() };
            if kind == Email {
                (to.from, to.to) = ("a@example.org".into(), vec!["b@example.org".into()]);
            }
            let why = to.validate(kind).err().unwrap_or_default();
            assert!(why.contains(refusal) && why.is_empty() == refusal.is_empty(), "{url}: {why}");
        }
    }
}
