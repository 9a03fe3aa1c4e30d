//! Copies the files of a volume through the API.

use swarm_model::kind::Kind;
use swarm_native::types::VolumeCopy;

use crate::client::{Client, Session};
use crate::commands::object;
use crate::exit::Failure;

/// Begins to copy the files of a volume.
pub(super) async fn copy(
    client: &Client,
    volume: &str,
    copy: &VolumeCopy,
) -> Result<Session, Failure> {
    let path = format!("{}/data", object::path(Kind::Volume, volume));
    client.open_session(&path, &[], copy).await
}
