//! Asks a registry for documents that belong to an image, and that may not exist.

use http::header::{ACCEPT, LINK};
use http::{Method, StatusCode};

use super::fetch::manifest_kinds;
use super::refusal;
use super::session::Session;
use crate::manifest::{DOCUMENT_MAX, OCI_INDEX};
use crate::{Digest, Error};

/// Maximum number of pages of referrers.
const PAGES_MAX: usize = 8;

/// The query of the next page. The rest of the link is ignored, so it cannot lead to another server.
pub(crate) fn next_query(link: &str) -> Option<String> {
    Some(format!("?{}", link.split_once('>')?.0.split_once('?')?.1))
}

impl Session {
    /// The pages of the index of all that refers to `image`. Empty if the registry has no referrers API.
    pub(crate) async fn referrers(&self, image: Digest) -> Result<Vec<Vec<u8>>, Error> {
        let (mut pages, mut next) = (Vec::new(), Some(String::new()));
        while pages.len() < PAGES_MAX
            && let Some(query) = next.take()
        {
            let asked = self
                .get(&format!("referrers/{image}{query}"), vec![(ACCEPT, OCI_INDEX.to_owned())])?;
            // Registries refuse an unknown route in many ways.
            let answer = match self.send(&asked).await {
                Err(error) if error.is_denial() => break,
                answer => answer?,
            };
            if answer.status().is_client_error() || answer.status() == StatusCode::NOT_IMPLEMENTED {
                break;
            }
            if answer.status() != StatusCode::OK {
                return Err(refusal::of(self, answer).await);
            }
            next = answer.headers().get(LINK).and_then(|it| next_query(it.to_str().ok()?));
            let page = answer.into_body().whole(DOCUMENT_MAX).await;
            pages.push(page.map_err(|why| self.odd(format!("it sent an incomplete list: {why}")))?);
        }
        Ok(pages)
    }

    /// The manifest or index with this tag, if there is one. A missing one costs nothing of a pull limit.
    pub(crate) async fn tagged(&self, tag: &str) -> Result<Option<Vec<u8>>, Error> {
        let asked = self.asked(Method::HEAD, &format!("manifests/{tag}"), manifest_kinds())?;
        if self.send(&asked).await?.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        match self.manifest(tag).await {
            Err(Error::NotThere { .. } | Error::NoRepository { .. }) => Ok(None),
            found => found.map(|it| Some(it.1)),
        }
    }
}
