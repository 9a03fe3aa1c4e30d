//! The migration of Kubernetes objects that nobody changes.

use std::time::Duration;

use serde_json::json;
use swarm_gate::backend::Replica as _;
use swarm_model::command::Op;
use swarm_model::config::ConfigSpec;
use swarm_model::id::ObjectId;
use swarm_model::owner::Owner;
use swarm_model::resource::ResourceKey;
use tokio::time::sleep;

use crate::Fixture;

/// More than one command holds.
const RECORDS: usize = 4200;

#[tokio::test(start_paused = true)]
async fn many_records_are_migrated_ten_minutes_after_the_last_upgrade() {
    let it = Fixture::new(2);
    it.backend.upgrade("0.7.0");
    for number in 0..RECORDS {
        let name = format!("c{number}");
        let body = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "shop"}});
        let labels = [("kubernetes.io/record".to_owned(), name.clone())].into();
        let spec = ConfigSpec::new(
            format!("kube.configmap.{name}.shop").parse().unwrap(),
            labels,
            body.to_string().into_bytes().into(),
        );
        let owner = Owner::of(&ResourceKey::new("ConfigMap", "shop", &name));
        it.backend.must(Op::CreateConfig {
            id: ObjectId::from_raw(1000 + number as u128),
            spec: ConfigSpec { owner, ..spec },
        });
    }
    sleep(Duration::from_mins(30)).await;
    it.backend.upgrade(env!("CARGO_PKG_VERSION"));
    sleep(Duration::from_mins(9)).await;
    let before = it.backend.view();
    assert!(!before.is_migrated);
    sleep(Duration::from_mins(2)).await;
    let after = it.backend.view();
    assert!(after.is_migrated && after.revision.0 > before.revision.0 + 1);
    assert_eq!((after.objects.len(), after.resources.all().len()), (0, RECORDS));
    assert!(after.resources.all().values().all(|it| it.spec.body.contains(&it.spec.key.name)));
}
