//! The two signed requests that `instant-acme` lacks: a new account for a stored key with a contact and an
//! external binding, and the list of an account's orders.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use instant_acme::Error;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use swarm_web::WebAnswer;

use super::session::{Session, kind, other};
use crate::secret::Secret;
use crate::settings::Settings;

/// How often a request is sent if the CA refuses its nonce.
const ATTEMPTS: usize = 3;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Directory {
    new_nonce: String,
    new_account: String,
}

/// An account has the URL of its list of orders, and the list has the URLs of the orders.
#[derive(Deserialize)]
struct Orders<T> {
    orders: Option<T>,
}

pub(super) struct Signer<'a> {
    session: &'a Session,
    directory: Directory,
    key: EcdsaKeyPair,
}

impl<'a> Signer<'a> {
    pub(super) async fn new(session: &'a Session, key: &Secret) -> Result<Self, Error> {
        let (key, random) = (key.key().map_err(other)?.serialize_der(), SystemRandom::new());
        let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key, &random)
            .or(Err(Error::KeyRejected))?;
        let directory = read(&session.send("GET", &session.directory, Bytes::new()).await?)?;
        Ok(Self { session, directory, key })
    }

    /// Returns the URL of the key's account, which is made unless it exists (RFC 8555, 7.3.1).
    pub(super) async fn register(&self, settings: &Settings) -> Result<String, Error> {
        let url = &self.directory.new_account;
        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        let jwk = json!({ "crv": "P-256", "kty": "EC", "x": encode(x), "y": encode(y) });
        let contact = Vec::from_iter(
            (!settings.email.is_empty()).then(|| format!("mailto:{}", settings.email)),
        );

        let mut account = json!({ "termsOfServiceAgreed": true, "contact": contact });
        if let Some(binding) = &settings.binding {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &binding.bytes().map_err(other)?);
            let header = json!({ "alg": "HS256", "kid": binding.id, "url": url });
            account["externalAccountBinding"] =
                jws(&header, &jwk.to_string(), |text| Ok(encode(hmac::sign(&key, text))))?;
        }
        let answer = self.post(url, json!({ "jwk": jwk }), &account.to_string()).await?;
        let id = header(&answer, "location")?.to_owned();

        // A CA ignores the contact in that request if the account exists.
        if answer.status == 200 {
            let update = json!({ "contact": contact }).to_string();
            self.post(&id, json!({ "kid": id }), &update).await?;
        }
        Ok(id)
    }

    /// The URLs on the first page of the account's orders (RFC 8555, 7.1.2.1). Not all CAs have the list.
    pub(super) async fn orders(&self, account: &str) -> Result<Vec<String>, Error> {
        let signer = json!({ "kid": account });
        let found: Orders<String> = read(&self.post(account, signer.clone(), "").await?)?;
        let Some(list) = found.orders.filter(|url| self.session.allows(url)) else {
            return Ok(Vec::new());
        };
        let list: Orders<Vec<String>> = read(&self.post(&list, signer, "").await?)?;
        Ok(list.orders.into_iter().flatten().filter(|url| self.session.allows(url)).collect())
    }

    async fn post(&self, url: &str, mut head: Value, payload: &str) -> Result<WebAnswer, Error> {
        let mut attempts = 0;
        loop {
            let fresh = self.session.send("HEAD", &self.directory.new_nonce, Bytes::new()).await?;
            head["nonce"] = header(&fresh, "replay-nonce")?.into();
            (head["alg"], head["url"]) = ("ES256".into(), url.into());
            let body = jws(&head, payload, |text| {
                self.key.sign(&SystemRandom::new(), text).map(encode).or(Err(Error::Crypto))
            })?;

            let answer = self.session.send("POST", url, body.to_string().into()).await?;
            attempts += 1;
            match check(&answer) {
                Err(Error::Api(it)) if kind(&it) == "badNonce" && attempts < ATTEMPTS => {}
                checked => return checked.map(|()| answer),
            }
        }
    }
}

/// A JSON Web Signature in the flattened form (RFC 7515, 7.2.2).
fn jws(
    header: &Value,
    payload: &str,
    sign: impl FnOnce(&[u8]) -> Result<String, Error>,
) -> Result<Value, Error> {
    let (protected, payload) = (encode(header.to_string()), encode(payload));
    let signature = sign(format!("{protected}.{payload}").as_bytes())?;
    Ok(json!({ "protected": protected, "payload": payload, "signature": signature }))
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn header<'a>(answer: &'a WebAnswer, name: &'static str) -> Result<&'a str, Error> {
    answer.headers.get(name).and_then(|it| it.to_str().ok()).ok_or(Error::Str(name))
}

fn check(answer: &WebAnswer) -> Result<(), Error> {
    if answer.status < 300 {
        Ok(())
    } else {
        Err(Error::Api(serde_json::from_slice(&answer.body)?))
    }
}

fn read<T: DeserializeOwned>(answer: &WebAnswer) -> Result<T, Error> {
    check(answer)?;
    Ok(serde_json::from_slice(&answer.body)?)
}
