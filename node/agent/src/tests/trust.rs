//! Trust rules that change between the preparation of a task and its start.

use std::path::PathBuf;

use futures::future::BoxFuture;
use swarm_distribution::image_provider::{Image, Progress, Trust};
use swarm_model::container::ContainerSpec;
use swarm_model::tenant::{Tenant, TrustRule, TrustRules};
use swarm_runtime::hindrance::{Awaited, Hindrance};

use super::*;

/// Empty images, which every rule refuses.
struct Unsigned(Trust);

impl std::fmt::Debug for Unsigned {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Unsigned")
    }
}

fn image() -> Image {
    Image {
        digest: swarm_images::Digest::of(b""),
        layers: Vec::new(),
        root: swarm_runtime::Access { uid: 0, gid: 0, mode: 0o755 },
        config: Default::default(),
        lease: Box::new(()),
    }
}

impl ImageProvider for Unsigned {
    fn provide(&self, _: String, _: Progress) -> BoxFuture<'static, Result<Image, Hindrance>> {
        let verdict = match (self.0)().is_empty() {
            true => Ok(image()),
            false => Err(Hindrance::Waits(Awaited::Image, "it is unsigned".to_owned())),
        };
        Box::pin(std::future::ready(verdict))
    }

    fn find(&self, _: String) -> BoxFuture<'static, Result<Image, String>> {
        Box::pin(async { Ok(image()) })
    }

    fn suspect(&self, _: Vec<PathBuf>) {}

    fn for_namespace(&self, _: Option<Tenant>, trust: Trust) -> Option<Arc<dyn ImageProvider>> {
        Some(Arc::new(Self(trust)))
    }
}

fn with_rules(desired: DesiredState, trust: TrustRules) -> Assignment {
    let mut made = Assignment { trust, ..assignment(1, "web", desired) };
    let program = made.template.runtime.program().clone();
    let spec = ContainerSpec { image: "app:1".to_owned(), program, ..ContainerSpec::default() };
    Arc::make_mut(&mut made.template).runtime = RuntimeSpec::Container(Box::new(spec));
    made
}

#[test(paused)]
async fn a_prepared_task_does_not_start_if_new_rules_refuse_its_image() {
    let mut machine = Machine::new();
    machine.images = Arc::new(Unsigned(Arc::new(TrustRules::new)));
    let mut daemon = machine.boot().await;
    daemon.assign(vec![with_rules(DesiredState::Ready, TrustRules::new())]).await;
    daemon.until(1, Some(ObservedState::Ready)).await;

    let rule = TrustRule { images: "*".to_owned(), key: String::new(), signatures: None };
    daemon.assign(vec![with_rules(DesiredState::Running, TrustRules::from([rule]))]).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let waits = daemon.board.status(id(1)).expect("a status");
    assert_eq!((machine.starts(1), waits.error.as_str()), (0, "it is unsigned"));

    daemon.assign(vec![with_rules(DesiredState::Running, TrustRules::new())]).await;
    daemon.until(1, RUNNING).await;
}
