//! The code for `swarm context add`: a secret, the digest of the port's CA, and the managers' addresses.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use swarm_gate::INVITATION;
use swarm_native::types::PortInfo;
use swarm_net::ca::digest;

use crate::exit::Failure;

const PREFIX: &str = "SWMCTX-1-";
/// The context learns further managers from the first that answers.
const ADDRESSES_MAX: usize = 3;
/// Length of the checksum, which tells a mistyped code from a revoked one.
const CHECK: usize = 4;

#[derive(PartialEq, Eq)]
pub(crate) struct Code {
    authority: [u8; 32],
    pub(crate) secret: String,
    pub(crate) addresses: Vec<String>,
}

impl Code {
    pub(crate) fn new(secret: String, port: &PortInfo) -> Self {
        let addresses = port.managers.iter().take(ADDRESSES_MAX).cloned().collect();
        Self { authority: digest(port.certificate.as_bytes()), secret, addresses }
    }

    pub(crate) fn is_invitation(&self) -> bool {
        self.secret.starts_with(INVITATION)
    }

    /// Whether the code was made for the CA with this certificate.
    pub(crate) fn trusts(&self, certificate: &str) -> bool {
        digest(certificate.as_bytes()) == self.authority
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = format!("{} {}", self.secret, self.addresses.join(" "));
        let content = [&self.authority, words.as_bytes()].concat();
        write!(
            f,
            "{PREFIX}{}",
            URL_SAFE_NO_PAD.encode([&digest(&content)[..CHECK], &content].concat())
        )
    }
}

impl FromStr for Code {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self, Failure> {
        // Mail programs break long lines.
        let text: String = text.split_whitespace().collect();
        let text = text.strip_prefix(PREFIX).ok_or_else(|| {
            Failure::usage(format!(
                "a code begins with {PREFIX}: get one with `swarm user invite` or \
                 `swarm access-token create --code`"
            ))
        })?;
        let parse = || {
            let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
            let (check, content) = bytes.split_at_checked(CHECK)?;
            let (authority, words) = content.split_first_chunk()?;
            let mut words = str::from_utf8(words).ok()?.split(' ').map(str::to_owned);
            let code =
                Self { authority: *authority, secret: words.next()?, addresses: words.collect() };
            digest(content).starts_with(check).then_some(code)
        };
        parse().ok_or_else(|| Failure::usage("the code is mistyped or incomplete: copy it again"))
    }
}

#[cfg(test)]
mod tests {
    use swarm_gate::new_secret;
    use swarm_model::access::CredentialKind;

    use super::*;

    #[test]
    fn a_code_survives_line_breaks_but_no_other_change() {
        let port = PortInfo { managers: vec!["192.0.2.1:2377".into(); 2], ..Default::default() };
        let code = Code::new(new_secret(CredentialKind::Invitation), &port);
        let text = code.to_string();
        for at in 0..text.len() {
            let (head, tail) = text.split_at(at);
            assert!(format!("{head}\n {tail}").parse().is_ok_and(|it: Code| it == code));
            let other = if tail.starts_with('A') { 'B' } else { 'A' };
            assert!(format!("{head}{other}{}", &tail[1..]).parse::<Code>().is_err());
            assert!(head.parse::<Code>().is_err());
        }
    }
}
