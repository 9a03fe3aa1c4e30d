//! The provider for Cloudflare, against a mock of the four calls that it uses.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use http::Response;
use serde_json::{Value, json};
use swarm_certificates::dns::{Cloudflare, Provider as _};
use swarm_certificates::{Secret, Txt};

use crate::leader::START;
use crate::server::serve;

type Records = Arc<Mutex<BTreeMap<String, Value>>>;

async fn start(records: Records) -> String {
    serve(move |head, body| {
        if head.headers["authorization"] != "Bearer right" {
            let refusal = json!({ "result": null, "errors": [{ "code": 9109, "message": "Invalid access token" }] });
            return Response::builder().status(403).body(refusal.to_string()).ok();
        }
        let mut records = records.lock().unwrap();
        let result = match (head.method.as_str(), head.uri.to_string().as_str()) {
            ("GET", "/zones?name=example.test") => json!([{ "id": "z" }]),
            ("GET", "/zones/z/dns_records?type=TXT&name=_acme-challenge.example.test") => {
                Value::from_iter(records.values().cloned())
            }
            ("GET", _) => json!([]),
            ("POST", "/zones/z/dns_records") => {
                let (mut record, id) = (serde_json::from_slice::<Value>(body).unwrap(), records.len().to_string());
                record["id"] = json!(id);
                records.entry(id).or_insert(record).clone()
            }
            ("DELETE", path) => records.remove(path.strip_prefix("/zones/z/dns_records/")?)?,
            _ => return None,
        };
        Some(Response::new(json!({ "result": result, "errors": [] }).to_string()))
    })
    .await
}

fn txt(value: &str) -> Txt {
    let (zone, name) = ("example.test".to_owned(), "_acme-challenge.example.test".to_owned());
    Txt { zone, name, value: value.to_owned() }
}

#[test(one_thread)]
async fn changes_can_be_repeated_and_leave_other_values_alone() {
    let records = Records::default();
    let provider = Cloudflare::new(&start(records.clone()).await, Secret("right\n".to_owned()));
    let contents =
        || Vec::from_iter(records.lock().unwrap().values().map(|it| it["content"].clone()));
    for value in ["a", "a", "b"] {
        provider.add(&txt(value), START).await.unwrap();
    }
    assert_eq!(contents(), ["\"a\"", "\"b\""]);
    for _ in 0..2 {
        provider.remove(&txt("a"), START).await.unwrap();
    }
    assert_eq!(contents(), ["\"b\""]);
}

#[test(one_thread)]
async fn a_wrong_token_and_an_unknown_zone_are_named() {
    let api = start(Records::default()).await;
    let provider = |token: &str| Cloudflare::new(&api, Secret(token.to_owned()));
    let error = provider("wrong").add(&txt("a"), START).await.unwrap_err();
    assert_eq!(error, "Cloudflare answers 403: Invalid access token");
    let foreign = Txt { zone: "other.test".to_owned(), ..txt("a") };
    let error = provider("right").add(&foreign, START).await.unwrap_err();
    assert_eq!(error, "the token for Cloudflare cannot read the zone other.test");
}
