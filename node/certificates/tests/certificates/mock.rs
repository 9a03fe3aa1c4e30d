//! A CA with what Debian's Pebble lacks: ARI, rate limits and faults. It checks no signature and no challenge.
//!
//! Like Let's Encrypt, it has no list of orders, and returns an unfinished order instead of a new one.

use std::sync::{Arc, Mutex, MutexGuard};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Response;
use rcgen::{CertificateParams, CertificateSigningRequestParams, Issuer, KeyPair};
use serde_json::{Value, json};
use swarm_model::units::Timestamp;
use time::OffsetDateTime;

use crate::leader::{DAY, Leader, START, settings};
use crate::server::serve;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) url: String,
    pub(crate) now: Timestamp,
    /// The paths of all requests.
    pub(crate) requests: Vec<String>,
    pub(crate) accounts: Vec<Value>,
    pub(crate) contact: Value,
    pub(crate) orders: Vec<Order>,
    /// With a window, the CA has ARI.
    pub(crate) window: Option<(Timestamp, Timestamp)>,
    /// The start of a path, and the status, type and `Retry-After` of its answers.
    pub(crate) refusal: Option<(&'static str, u16, &'static str, &'static str)>,
    /// The request of this number takes effect, but gets no answer.
    pub(crate) unanswered: Option<usize>,
    /// The type of error with which all validations fail.
    pub(crate) validation_error: Option<&'static str>,
    /// Validations take time, during which challenges stay `pending`. A second request to validate ends that
    /// time, and is refused.
    pub(crate) is_slow: bool,
    pub(crate) refuses_replaces: bool,
    pub(crate) signs_other_key: bool,
    pub(crate) signs_other_name: bool,
    /// The URL that the directory names for orders, if it is not its own.
    pub(crate) elsewhere: Option<String>,
    /// The URL that the account names for its list of orders.
    pub(crate) list: Option<String>,
}

pub(crate) struct Order {
    pub(crate) request: Value,
    pub(crate) status: &'static str,
    /// The challenge that the CA was asked to validate.
    pub(crate) challenge: Option<String>,
    pub(crate) chain: Option<String>,
}

#[derive(Clone, Default)]
pub(crate) struct Ca(Arc<Mutex<State>>);

impl Ca {
    /// A CA, and a leader that wants a certificate from it.
    pub(crate) async fn start() -> (Self, Leader) {
        let ca = Self::default();
        let served = ca.clone();
        let url = serve(move |head, body| served.state().handle(head.uri.path(), body)).await;
        let leader = Leader::new(settings(&format!("{url}/directory")), "shop.example.test", START);
        ca.state().url = url;
        ca.state().now = START;
        (ca, leader)
    }

    /// The tests have one thread, so waiting for the lock would never end.
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.try_lock().unwrap()
    }

    pub(crate) fn issued(&self) -> usize {
        self.state().orders.iter().filter(|it| it.chain.is_some()).count()
    }
}

fn problem(kind: &str) -> Value {
    json!({ "type": format!("urn:ietf:params:acme:error:{kind}"), "detail": format!("mock\n{kind}") })
}

fn decode(text: &Value) -> Vec<u8> {
    URL_SAFE_NO_PAD.decode(text.as_str().unwrap_or_default()).unwrap()
}

impl State {
    fn handle(&mut self, path: &str, body: &[u8]) -> Option<Response<String>> {
        let is_answered = self.unanswered != Some(self.requests.len());
        self.requests.push(path.to_owned());
        let mut response = Response::builder().header("replay-nonce", "nonce");
        if let Some((_, status, kind, pause)) = self.refusal.filter(|it| path.starts_with(it.0)) {
            return response
                .status(status)
                .header("retry-after", pause)
                .body(problem(kind).to_string())
                .ok();
        }
        if path.starts_with("/window/") {
            response = response.header("retry-after", "21600");
        }
        let signed: Value = serde_json::from_slice(body).unwrap_or_default();
        let part = |name| serde_json::from_slice(&decode(&signed[name])).unwrap_or_default();
        let (status, location, body) = self.answer(path, &part("protected"), part("payload"));
        let body = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
        let response =
            response.status(status).header("location", format!("{}{location}", self.url));
        response.body(body).ok().filter(|_| is_answered)
    }

    fn answer(&mut self, path: &str, header: &Value, payload: Value) -> (u16, String, Value) {
        let url = self.url.clone();
        let parts = Vec::from_iter(path.split('/').skip(1));
        let body = match parts[..] {
            ["directory"] => json!({
                "newNonce": format!("{url}/nonce"),
                "newAccount": format!("{url}/new-account"),
                "newOrder": format!("{}/new-order", self.elsewhere.as_ref().unwrap_or(&url)),
                "renewalInfo": self.window.map(|_| format!("{url}/window")),
            }),
            ["nonce"] => json!(""),
            ["new-account"] if self.accounts.contains(&header["jwk"]) => {
                return (200, "/account".to_owned(), json!({}));
            }
            ["new-account"] => {
                self.accounts.push(header["jwk"].clone());
                self.contact = payload["contact"].clone();
                return (201, "/account".to_owned(), json!({}));
            }
            ["account"] => {
                self.contact = payload.get("contact").unwrap_or(&self.contact).clone();
                json!({ "status": "valid", "orders": self.list })
            }
            ["new-order"] if self.refuses_replaces && payload.get("replaces").is_some() => {
                return (409, String::new(), problem("alreadyReplaced"));
            }
            ["new-order"] => {
                if self.orders.last().is_none_or(|it| !["pending", "ready"].contains(&it.status)) {
                    self.orders.push(Order {
                        request: payload,
                        status: "pending",
                        challenge: None,
                        chain: None,
                    });
                }
                let number = self.orders.len() - 1;
                return (201, format!("/order/{number}"), self.order(number));
            }
            ["challenge", ..] if self.is_slow && self.orders[0].challenge.is_some() => {
                self.orders[0].status = "ready";
                return (400, String::new(), problem("malformed"));
            }
            ["window", _id] => {
                let (start, end) = self.window.unwrap();
                json!({ "suggestedWindow": { "start": start, "end": end } })
            }
            [resource, number, ..] => {
                self.about_order(resource, number.parse().unwrap(), parts.get(2), &payload)
            }
            _ => panic!("{path}"),
        };
        (200, String::new(), body)
    }

    fn about_order(
        &mut self,
        resource: &str,
        number: usize,
        kind: Option<&&str>,
        payload: &Value,
    ) -> Value {
        match resource {
            "order" => self.order(number),
            "authorization" => {
                let challenges =
                    ["tls-alpn-01", "http-01"].map(|kind| self.challenge(number, kind));
                let name = &self.orders[number].request["identifiers"][0];
                json!({ "identifier": name, "status": "pending", "challenges": challenges })
            }
            "challenge" => {
                let order = &mut self.orders[number];
                assert_eq!(order.challenge.replace(kind.unwrap().to_string()), None);
                if !self.is_slow {
                    order.status =
                        if self.validation_error.is_some() { "invalid" } else { "ready" };
                }
                self.challenge(number, kind.unwrap())
            }
            "finalize" => {
                let chain = self.sign(&decode(&payload["csr"]));
                let order = &mut self.orders[number];
                assert_eq!(order.status, "ready");
                (order.status, order.chain) = ("valid", Some(chain));
                self.order(number)
            }
            "certificate" => json!(self.orders[number].chain),
            _ => panic!("{resource}"),
        }
    }

    fn order(&self, number: usize) -> Value {
        let (url, order) = (&self.url, &self.orders[number]);
        json!({
            "status": order.status,
            "replaces": order.request["replaces"],
            "authorizations": [format!("{url}/authorization/{number}")],
            "finalize": format!("{url}/finalize/{number}"),
            "certificate": format!("{url}/certificate/{number}"),
        })
    }

    fn challenge(&self, number: usize, kind: &str) -> Value {
        let is_tried = self.orders[number].challenge.as_deref() == Some(kind);
        json!({
            "type": kind,
            "url": format!("{}/challenge/{number}/{kind}", self.url),
            "token": format!("token-{number}"),
            "status": if is_tried && !self.is_slow { "processing" } else { "pending" },
            "error": self.validation_error.filter(|_| is_tried).map(problem),
        })
    }

    /// A certificate for 90 days, with the serial number 0x0087654321 of RFC 9773's example.
    fn sign(&self, request: &[u8]) -> String {
        let mut request = CertificateSigningRequestParams::from_der(&request.into()).unwrap();
        let params = &mut request.params;
        params.not_before = OffsetDateTime::UNIX_EPOCH + self.now.since(Timestamp::default());
        params.not_after = params.not_before + DAY * 90;
        params.use_authority_key_identifier_extension = true;
        params.serial_number = Some(0x8765_4321.into());
        if self.signs_other_name {
            params.subject_alt_names =
                vec![rcgen::SanType::DnsName("other.test".try_into().unwrap())];
        }
        let mut root = CertificateParams::default();
        root.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(b"key".to_vec());
        let issuer = Issuer::new(root, KeyPair::generate().unwrap());
        match self.signs_other_key {
            true => params.signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap().pem(),
            false => request.signed_by(&issuer).unwrap().pem(),
        }
    }
}
