//! The images of simulated machines: every name is an empty image, which takes a moment to pull.

use std::path::PathBuf;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_distribution::image_provider::{Image, ImageProvider, Progress};
use swarm_runtime::hindrance::Hindrance;

/// The time that a pull takes.
const PULL: Duration = Duration::from_millis(200);

/// The image source of a simulated machine.
#[derive(Debug)]
pub(super) struct EmptyImages;

fn image() -> Image {
    Image {
        digest: format!("sha256:{:064}", 0).parse().expect("64 digits are a digest"),
        layers: Vec::new(),
        root: swarm_runtime::Access { uid: 0, gid: 0, mode: 0o755 },
        config: Default::default(),
        lease: Box::new(()),
    }
}

impl ImageProvider for EmptyImages {
    fn provide(&self, _: String, _: Progress) -> BoxFuture<'static, Result<Image, Hindrance>> {
        Box::pin(async {
            tokio::time::sleep(PULL).await;
            Ok(image())
        })
    }

    fn find(&self, _: String) -> BoxFuture<'static, Result<Image, String>> {
        Box::pin(async { Ok(image()) })
    }

    fn suspect(&self, _: Vec<PathBuf>) {}
}
