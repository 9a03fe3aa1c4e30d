//! HTTP's basic authentication (RFC 7617) against a file of `htpasswd`.

use std::cell::RefCell;
use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, StatusCode};
use ring::hmac;
use tokio::sync::{Mutex, Semaphore};

use super::limits::Places;
use super::password::Hash;
use crate::body::{Failure, Response, answer};
use crate::error::Error;
use crate::rule::BasicAuth;

/// Maximum length of a password. The time of SHA-crypt grows with its square.
const PASSWORD_MAX: usize = 256;
/// Maximum number of a route's requests that wait for a hash.
const WAITING_MAX: usize = 128;
/// The same for one client.
const WAITING_OF_CLIENT_MAX: u32 = 8;

/// One hash is computed at a time. Each route queues one request here, so routes take turns.
static HASHER: Semaphore = Semaphore::const_new(1);

pub(super) struct Users {
    challenge: HeaderValue,
    hashes: HashMap<Vec<u8>, Hash>,
    /// An unknown user costs as much time as a known one.
    decoy: Hash,
    key: hmac::Key,
    /// The MAC of the last right password of each user.
    verified: RefCell<HashMap<Vec<u8>, hmac::Tag>>,
    waiting: Semaphore,
    places: Rc<Places>,
    turn: Mutex<()>,
}

impl Users {
    pub(super) fn new(BasicAuth { realm, users }: &BasicAuth) -> Result<Self, Error> {
        let quoted = realm.replace('\\', "\\\\").replace('"', "\\\"");
        let challenge =
            HeaderValue::try_from(format!("Basic realm=\"{quoted}\", charset=\"UTF-8\""));
        let challenge = challenge.map_err(|error| Error::invalid("the realm", realm, error))?;

        let (mut hashes, mut decoy) = (HashMap::new(), None);
        let lines = (1..).zip(users.trim_start_matches('\u{feff}').lines().map(str::trim));
        for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            let mut fields = line.split(':');
            let (name, hash) =
                (fields.next().unwrap_or_default(), fields.next().unwrap_or_default());
            let hash = Hash::new(hash)
                .map_err(|why| Error::invalid("the line of users", &number.to_string(), why))?;
            decoy.get_or_insert_with(|| hash.clone());
            hashes.entry(name.as_bytes().to_vec()).or_insert(hash);
        }
        Ok(Self {
            challenge,
            hashes,
            decoy: decoy
                .ok_or_else(|| Error::invalid("the file of users", "", "it has no user"))?,
            key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
            verified: RefCell::default(),
            waiting: Semaphore::new(WAITING_MAX),
            places: Places::new(WAITING_OF_CLIENT_MAX),
            turn: Mutex::new(()),
        })
    }

    /// The refusal of a request; `None` if it may pass.
    pub(super) async fn check(
        &self,
        client: IpAddr,
        headers: &HeaderMap,
    ) -> Result<Option<Response>, Failure> {
        if let Some((user, password)) = credentials(headers)
            && self.verify(client, user, password).await?
        {
            return Ok(None);
        }
        let mut response = answer(StatusCode::UNAUTHORIZED, "401 Unauthorized\n");
        response.headers_mut().insert(WWW_AUTHENTICATE, self.challenge.clone());
        Ok(Some(response))
    }

    async fn verify(
        &self,
        client: IpAddr,
        user: Vec<u8>,
        password: Vec<u8>,
    ) -> Result<bool, Failure> {
        let is_verified = || {
            let verified = self.verified.borrow();
            verified
                .get(&user)
                .is_some_and(|tag| hmac::verify(&self.key, &password, tag.as_ref()).is_ok())
        };
        if is_verified() {
            return Ok(true);
        }
        let busy =
            Failure::new(StatusCode::TOO_MANY_REQUESTS, "too many passwords wait for their check");
        let _waiting = (self.places.take(client)?, self.waiting.try_acquire().or(Err(busy))?);
        let _turn = self.turn.lock().await;
        // A page's other requests have waited with the same password.
        if is_verified() {
            return Ok(true);
        }

        let (known, tag) = (self.hashes.get(&user), hmac::sign(&self.key, &password));
        let hash = known.unwrap_or(&self.decoy).clone();
        let permit = HASHER.acquire().await;
        // The permit stays with the work, also if the client leaves.
        let work = tokio::task::spawn_blocking(move || (hash.verify(&password), drop(permit)).0);
        let is_right = work.await.unwrap_or(false) && known.is_some();
        if is_right {
            self.verified.borrow_mut().insert(user, tag);
        }
        Ok(is_right)
    }
}

/// User and password. With two headers, the task might believe another one than was checked.
fn credentials(headers: &HeaderMap) -> Option<(Vec<u8>, Vec<u8>)> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let (scheme, encoded) = values.next()?.to_str().ok()?.split_once(' ')?;
    if values.next().is_some() || !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let decoded = STANDARD.decode(encoded.trim()).ok()?;
    let (user, password) = decoded.split_at(decoded.iter().position(|byte| *byte == b':')?);
    let password = &password[1..];
    (password.len() <= PASSWORD_MAX && !password.contains(&0))
        .then(|| (user.to_vec(), password.to_vec()))
}
