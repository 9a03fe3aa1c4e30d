//! Fetches the signatures that new trust rules need with the registry logins of a running pod, which only its
//! actor has. `images/trust.rs` does the same for all other images.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use swarm_distribution::image_provider::ImageProvider;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::record::Record;

/// The pause while an image lacks its signature.
const RETRY: Duration = Duration::from_secs(600);

/// Has no timer until the rules change.
pub(crate) async fn follow(
    supply: Option<Arc<dyn ImageProvider>>,
    mut records: watch::Receiver<Arc<Record>>,
) -> Infallible {
    let (mut record, mut is_settled) = (records.borrow().clone(), true);
    let has_logins = record.assignment.template.inputs().is_some_and(|it| !it.logins.is_empty());
    let supply = supply.filter(|_| has_logins);
    while let Some(supply) = &supply {
        let changed = async {
            records.wait_for(|it| it.assignment.trust != record.assignment.trust).await.is_ok()
        };
        let is_open =
            if is_settled { changed.await } else { timeout(RETRY, changed).await.unwrap_or(true) };
        if !is_open {
            break;
        }
        (record, is_settled) = (records.borrow().clone(), true);
        let mut images: Vec<String> =
            record.assignment.template.runtime.images().cloned().collect();
        images.extend(record.new_images().into_values());
        for image in images {
            is_settled &= supply.provide(image, Arc::new(drop::<String>)).await.is_ok();
        }
    }
    std::future::pending().await
}
