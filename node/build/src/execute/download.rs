//! Downloads the URL of an `ADD`.

use std::fs::{File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;

use futures::StreamExt as _;
use swarm_images::Digest;
use swarm_images::build::Hasher;

use super::executor::Executor;
use crate::error::Error;
use crate::files::{Selection, TreeNode};
use crate::ignore::Ignore;

impl Executor<'_> {
    /// Downloads `url` as a file named after its last path segment. The file is removed when the build ends.
    pub(super) fn download(
        &self,
        url: &str,
        checksum: Option<Digest>,
    ) -> Result<Option<Selection>, Error> {
        let own = format!("download-{:032x}", rand::random::<u128>());
        let path = self.scratch.path().join(&own);
        let write_error = |why| Error::file("write", &path, why);
        let mut file = File::create_new(&path).map_err(write_error)?;
        file.set_permissions(Permissions::from_mode(0o600)).map_err(write_error)?;
        let (mut hasher, mut reserve) = (Hasher::new(), self.shared.reserve());
        let failed = |why| Error::Failed(format!("the download failed: {why}"));
        let receive = async {
            let mut chunks = self.shared.images.download(url).await.map_err(failed)?;
            while let Some(chunk) = chunks.next().await.transpose().map_err(failed)? {
                hasher.update(&chunk);
                file.write_all(&chunk).map_err(write_error)?;
                reserve.take(&file, chunk.len() as u64).map_err(|why| write_error(why.into()))?;
            }
            Ok::<_, Error>(())
        };
        let received = self.caller.cancel.run_until_cancelled(Box::pin(receive));
        self.caller.handle.block_on(received).ok_or(Error::Cancelled)??;
        let found = hasher.finish();
        if checksum.is_some_and(|expected| expected != found) {
            return Err(Error::Failed(format!(
                "the download does not match --checksum: got {found}"
            )));
        }
        let address = url.split(['?', '#']).next().unwrap_or_default();
        let name = crate::pattern::names(address).into_iter().skip(2).last().unwrap_or("download");
        let node = TreeNode::of_directory(self.scratch.path())?.child(own.as_ref())?;
        node.map_or(Ok(None), |node| Selection::of(name.into(), &node, &Ignore::default()))
    }
}
