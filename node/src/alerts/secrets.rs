//! Finds the certificates in secrets. Each version of a secret is decrypted once.

use std::collections::BTreeMap;

use serde_json::Value;
use swarm_alerts::StoredCertificate;
use swarm_model::feature::Feature;
use swarm_model::id::ObjectId;
use swarm_model::kind::Kind;
use swarm_model::meta::Version;
use swarm_model::object::Declaration as _;
use swarm_model::secret::SecretSpec;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::core::Core;
use crate::membership::sealing;

/// The type of a Secret with a certificate and its key.
const TLS: &str = "kubernetes.io/tls";
/// The number of failed decryptions in one reading. Each may wait for the other managers.
const FAILURES_MAX: u32 = 3;

/// The validity of the certificate in each watched secret, if it has one.
#[derive(Default)]
pub(super) struct Certificates(BTreeMap<(ObjectId, Version), Option<(Timestamp, Timestamp)>>);

impl Certificates {
    /// Only for a manager.
    pub(super) async fn read(&mut self, core: &Core, view: &View) -> Vec<StoredCertificate> {
        let (earlier, mut all) = (std::mem::take(&mut self.0), Vec::new());
        let mut failures = 0;
        for object in Vec::from_iter(view.objects_of(Kind::Secret)) {
            let secret = SecretSpec::of(&object.spec).filter(|it| is_watched(view, object.id, it));
            let Some(secret) = secret else { continue };
            let key = (object.id, object.meta.version);
            let validity = match earlier.get(&key) {
                Some(known) => *known,
                None if failures == FAILURES_MAX => continue,
                None => {
                    let Ok(plain) = sealing::open(core, object.id, &secret.data).await else {
                        failures += 1;
                        continue;
                    };
                    swarm_net::ca::validity(plain.as_slice())
                }
            };
            self.0.insert(key, validity);
            let name = secret.owner.resource.as_ref().map_or(secret.name.as_str(), |it| &it.name);
            all.extend(validity.map(|validity| StoredCertificate {
                namespace: secret.namespace.clone(),
                secret: name.to_owned(),
                validity,
            }));
        }
        all
    }
}

/// A secret that was replaced may stay around. An ingress controller reads its Secrets through the API.
fn is_watched(view: &View, id: ObjectId, secret: &SecretSpec) -> bool {
    let record = secret.owner.resource.as_ref().and_then(|it| view.resources.get(it));
    view.services_with(Feature::Uses(id)).any(|it| !it.removing)
        || record.filter(|it| it.spec.body.contains(TLS)).is_some_and(|it| {
            serde_json::from_str::<Value>(&it.spec.body).is_ok_and(|it| it["type"] == TLS)
        })
}
