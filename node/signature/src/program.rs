//! The signature of a `swarm` program. It is a line at the end of the program's file, and so goes wherever the
//! program goes.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::bundle;
use crate::error::Error;
use crate::image::{check_digest, check_type};
use crate::key::{PublicKey, signer};

/// How many bytes at the end of a file [`Trailer::find`] needs.
pub const TRAILER_MAX: usize = 16 << 10;
const MARK: &str = "\n#swarm-signature ";
const TYPE: &str = "swarm programs 1";

/// What a key signs. Unknown fields are ignored, so a field that restricts needs a new type.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Statement {
    /// The version that the programs print.
    pub version: String,
    /// `sha256:HEX` of the program for each architecture, without its trailer.
    pub digests: Vec<String>,
    /// The later versions that these programs may replace.
    #[serde(default)]
    pub downgrade_from: Vec<String>,
    /// The key that replaces the signing key on a node that has installed one of the programs.
    pub next_key: Option<PublicKey>,
}

impl Statement {
    /// The text to sign.
    pub fn payload(&self) -> String {
        let mut all = json!(self);
        all["Type"] = TYPE.into();
        all.to_string()
    }

    pub(crate) fn parse(payload: &[u8]) -> Result<Self, Error> {
        let all = bundle::parse(payload)?;
        check_type(&all["Type"], TYPE)?;
        serde_json::from_value(all).or(Err(Error::Malformed("a field is missing or invalid")))
    }

    /// Whether the programs may replace the version `running` without the consent of the node's owner.
    pub fn may_replace(&self, running: &str) -> bool {
        let versions = (running.parse::<Version>(), self.version.parse::<Version>());
        matches!(versions, (Ok(from), Ok(to)) if from <= to)
            || self.downgrade_from.iter().any(|it| it == running)
    }
}

/// A payload and its signature, not verified yet. Its text is what is appended to a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trailer {
    /// The result of [`Statement::payload`].
    pub payload: Vec<u8>,
    /// DER in base64.
    pub signature: String,
}

impl Trailer {
    /// The trailer with which `tail` ends, and its length.
    pub fn find(tail: &[u8]) -> Option<(Self, usize)> {
        let tail = tail.strip_suffix(b"\n")?;
        let line = &tail[tail.iter().rposition(|it| *it == b'\n')?..];
        let (payload, signature) =
            str::from_utf8(line).ok()?.strip_prefix(MARK)?.split_once(' ')?;
        let payload = STANDARD.decode(payload).ok()?;
        Some((Self { payload, signature: signature.to_owned() }, line.len() + 1))
    }

    /// The statement, and the key that has signed it.
    ///
    /// # Errors
    /// Unless one of `keys` has signed the program `digest`.
    pub fn verify(
        &self,
        keys: &[PublicKey],
        digest: &str,
    ) -> Result<(Statement, PublicKey), Error> {
        let key = signer(keys, &self.payload, &self.signature)?;
        let statement = Statement::parse(&self.payload)?;
        check_digest(digest, &statement.digests)?;
        Ok((statement, key.clone()))
    }
}

impl fmt::Display for Trailer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{MARK}{} {}", STANDARD.encode(&self.payload), self.signature)
    }
}

/// A version, in the order of Semantic Versioning.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    numbers: Vec<u64>,
    is_final: bool,
    /// The parts after `-`. Numbers sort before words.
    preview: Vec<Result<u64, String>>,
}

impl FromStr for Version {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let text = text.split_once('+').map_or(text, |it| it.0);
        let (numbers, preview) = text.split_once('-').unwrap_or((text, ""));
        let numbers: Option<Vec<u64>> = numbers.split('.').map(|it| it.parse().ok()).collect();
        let part = |it: &str| it.parse::<u64>().map_err(|_word| it.to_owned());
        Ok(Self {
            numbers: numbers.filter(|it| it.len() == 3).ok_or("expected a version like 1.2.3")?,
            is_final: preview.is_empty(),
            preview: preview.split('.').map(part).collect(),
        })
    }
}
