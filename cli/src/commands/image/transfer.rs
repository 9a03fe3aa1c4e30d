//! Shows the progress of image transfers.

use std::collections::BTreeMap;
use std::path::Path;

use serde::de::DeserializeOwned;
use swarm_model::units::Bytes;
use swarm_native::types::{ImageLine, ImageName, ImageRequest};

use crate::client::{Client, Query, Source};
use crate::exit::{Exit, Failure};
use crate::output::progress::Progress;

/// Pulls or pushes the image `name`, and waits until the transfer is done. `path` is the API's path for a pull or
/// for a push.
pub(super) async fn registry(
    client: &Client,
    path: &str,
    name: String,
    is_quiet: bool,
) -> Result<ImageName, Failure> {
    let progress = Progress::new(is_quiet);
    progress.show(&name);
    let mut parts = BTreeMap::new();
    let mut lines = client.follow(path, &ImageRequest { name: name.clone(), login: None }).await?;
    while let Some(line) = lines.next().await? {
        match line {
            ImageLine::Done(image) => return Ok(image),
            ImageLine::Progress(part) => {
                parts.insert(part.part, (part.done, part.size));
                let all = parts.values().fold((0, 0), |all, part| (all.0 + part.0, all.1 + part.1));
                progress.show(&format!("{name}: {} of {}", Bytes(all.0), Bytes(all.1)));
            }
        }
    }
    let message =
        format!("the daemon stopped during the transfer of {name}: run the command again");
    Err(Failure::new(Exit::Unreachable, message))
}

/// Sends the archive `file` and waits for the response.
pub(super) async fn archive<T: DeserializeOwned>(
    client: &Client,
    path: &str,
    query: Query<'_>,
    file: &Path,
    is_quiet: bool,
) -> Result<T, Failure> {
    let source = Source::open(file).await?;
    let progress = Progress::new(is_quiet);
    let sent = move |count| progress.show(&format!("{} sent", Bytes(count)));
    client.upload(path, query, source, sent).await
}
