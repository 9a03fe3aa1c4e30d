//! Signatures of JSON Web Tokens (RFC 7515, 7517 and 7518). The caller checks the claims.
//!
//! The key decides the algorithm. A token's header can only agree with it, and never supplies a key.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, KeyPair as _, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
#[cfg(any(test, feature = "testing"))]
use swarm_model::fuzz::Target;

/// The longest token, in bytes.
const TOKEN_MAX: usize = 128 << 10;

/// A public key, as in a JSON Web Key Set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key(Value);

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<Value>,
}

/// SHA-256 in unpadded base64 for URLs.
pub fn hash(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, bytes))
}

impl Key {
    /// The P-256 key of a certificate in DER.
    pub fn of_certificate(certificate: &[u8]) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
        Self::of_point(&parsed.public_key().subject_public_key.data)
    }

    fn of_point(point: &[u8]) -> Option<Self> {
        let [x, y] = [point.get(1..33)?, point.get(33..65)?].map(|it| URL_SAFE_NO_PAD.encode(it));
        let kid = hash(point);
        Some(Self(
            json!({"kty": "EC", "crv": "P-256", "alg": "ES256", "use": "sig", "kid": kid, "x": x, "y": y}),
        ))
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.0[name].as_str()
    }

    fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        URL_SAFE_NO_PAD.decode(self.text(name)?.trim_end_matches('=')).ok()
    }

    fn algorithm(&self) -> Option<&str> {
        match (self.text("kty")?, self.text("crv")) {
            _ if self.text("use").is_some_and(|it| it != "sig") => None,
            ("RSA", _) => self.text("alg").or(Some("RS256")),
            ("EC", Some("P-256")) => Some("ES256"),
            ("EC", Some("P-384")) => Some("ES384"),
            ("OKP", Some("Ed25519")) => self.text("alg").or(Some("EdDSA")),
            _ => None,
        }
    }

    fn verify(&self, message: &[u8], signed: &[u8]) -> Option<()> {
        let rsa = |parameters| {
            // Some providers write a leading zero, which ring refuses.
            let n: Vec<u8> = self.bytes("n")?.into_iter().skip_while(|it| *it == 0).collect();
            RsaPublicKeyComponents { n, e: self.bytes("e")? }
                .verify(parameters, message, signed)
                .ok()
        };
        let point = || Some([vec![4], self.bytes("x")?, self.bytes("y")?].concat());
        let key = match self.algorithm()? {
            "RS256" => return rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => return rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => return rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => return rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "ES256" => UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point()?),
            "ES384" => UnparsedPublicKey::new(&signature::ECDSA_P384_SHA384_FIXED, point()?),
            "EdDSA" | "Ed25519" => UnparsedPublicKey::new(&signature::ED25519, self.bytes("x")?),
            _ => return None,
        };
        key.verify(message, signed).ok()
    }
}

/// The claims of `token`, if it is well-formed and one of `keys` has signed it.
pub fn verify<T: DeserializeOwned>(token: &str, keys: &[Key]) -> Option<T> {
    serde_json::from_slice(&payload(token, keys)?).ok()
}

fn payload(token: &str, keys: &[Key]) -> Option<Vec<u8>> {
    let (message, signed) = token.rsplit_once('.').filter(|_| token.len() <= TOKEN_MAX)?;
    let (header, claims) = message.split_once('.')?;
    let [header, claims, signed] =
        [header, claims, signed].map(|it| URL_SAFE_NO_PAD.decode(it).ok());
    let (Header { alg, kid, crit }, signed) = (serde_json::from_slice(&header?).ok()?, signed?);
    let is_meant = |key: &&Key| {
        key.algorithm() == Some(&alg) && (kid.is_none() || key.text("kid") == kid.as_deref())
    };
    keys.iter().filter(is_meant).find_map(|key| key.verify(message.as_bytes(), &signed))?;
    claims.filter(|_| crit.is_none())
}

/// Signs `claims` with a P-256 key in PKCS #8. `None` if the key is malformed.
pub fn sign(key: &[u8], claims: &Value) -> Option<String> {
    let random = SystemRandom::new();
    let pair =
        EcdsaKeyPair::from_pkcs8(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, key, &random).ok()?;
    let header = json!({"alg": "ES256", "kid": hash(pair.public_key().as_ref())});
    let message = [&header, claims].map(|it| URL_SAFE_NO_PAD.encode(it.to_string())).join(".");
    let signed = pair.sign(&random, message.as_bytes()).ok()?;
    Some(format!("{message}.{}", URL_SAFE_NO_PAD.encode(signed)))
}

/// A token with this header, and its key. Equal headers yield equal tokens.
#[cfg(any(test, feature = "testing"))]
fn sample(header: &Value) -> (String, Vec<Key>) {
    let pair =
        signature::Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("the seed has 32 bytes");
    let message =
        [header, &json!({"sub": "a"})].map(|it| URL_SAFE_NO_PAD.encode(it.to_string())).join(".");
    let key =
        json!({"kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(pair.public_key())});
    (format!("{message}.{}", URL_SAFE_NO_PAD.encode(pair.sign(message.as_bytes()))), vec![Key(key)])
}

#[cfg(any(test, feature = "testing"))]
pub(crate) const TOKEN: Target = Target::new(
    "net.jwt",
    |bytes| {
        serde_json::from_slice::<(String, Vec<Key>)>(bytes)
            .is_ok_and(|it| verify::<Value>(&it.0, &it.1).is_some())
    },
    || vec![json!(sample(&json!({"alg": "EdDSA"}))).to_string().into_bytes()],
);

#[cfg(test)]
mod tests {
    use swarm_model::id::ClusterId;

    use super::*;
    use crate::port::Authority;

    #[test]
    fn a_header_can_only_agree_with_the_key() {
        let is_valid = |header: Value| {
            let (token, keys) = sample(&header);
            payload(&token, &keys).is_some()
        };
        assert!(is_valid(json!({"alg": "EdDSA"})));
        assert!(!is_valid(json!({"alg": "EdDSA", "crit": ["b64"]})));
        assert!(!is_valid(json!({"alg": "EdDSA", "kid": "other"})));
        for alg in ["none", "HS256", "ES256"] {
            assert!(!is_valid(json!({"alg": alg})), "{alg}");
        }
    }

    #[test]
    fn only_the_signer_and_the_signed_claims_pass() {
        let [own, other] =
            [1, 2].map(|it| Authority::create(ClusterId::from_raw(1), it, None).expect("random").0);
        let keys = |it: &Authority| Vec::from_iter(Key::of_certificate(it.certificate()));
        let token = sign(&own.key(), &json!(1)).expect("valid");
        assert_eq!(verify(&token, &keys(&own)), Some(1));
        assert_eq!(payload(&token, &keys(&other)), None);
        assert_eq!(payload(&token.replace(".MQ.", ".Mg."), &keys(&own)), None);
    }
}
