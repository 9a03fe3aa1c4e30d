//! Image errors, with variants grouped by what the caller can do. The messages are written for users.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use rustix::io::Errno;
use swarm_file::shown::plain;

use crate::{Digest, Platform};

/// Remedies for a request that a registry forbids.
const NO_PERMISSION: &str =
    "check the image's name, ask its owner for permission, or use another login";
const EXPIRED: &str = "log in again, or let each node renew short-lived passwords with a credential \
                       helper (credHelpers in the daemon's ~/.docker/config.json)";

/// Why an operation on an image failed. An incomplete image never gets a name. Downloaded parts are kept for the
/// next attempt.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The text is not a valid image name.
    #[error(
        "{text:?} is not a valid image name: {why}; images have names like nginx:1.27 or \
         registry:5000/team/app:2"
    )]
    BadReference {
        /// The text.
        text: String,
        /// The problem.
        why: &'static str,
    },
    /// The text is not a valid platform.
    #[error("{text:?} is not a platform: write it like linux/amd64 or linux/arm/v7")]
    BadPlatform {
        /// The text.
        text: String,
    },
    /// This node does not have the image.
    #[error("image {image} is not on this node: pull or load it first")]
    Unknown {
        /// Its name or digest.
        image: String,
    },
    /// The image does not support this machine.
    #[error("image {image} is for {}, and this node is {here}: use an image for {here}", list(.offered))]
    OtherPlatform {
        /// Its name or digest.
        image: String,
        /// The platforms that the image supports.
        offered: Vec<Platform>,
        /// The platform of this node.
        here: Platform,
    },
    /// A part of an image is missing on this node.
    #[error("{what} {digest} of the image is not on this node: pull or load the image again")]
    Incomplete {
        /// The part.
        what: &'static str,
        /// Its digest.
        digest: Digest,
    },
    /// The content does not match its digest.
    #[error(
        "the content of {what} {expected} does not match its digest (it is {found}); it was discarded"
    )]
    Mismatch {
        /// The part of an image.
        what: &'static str,
        /// The expected digest.
        expected: Digest,
        /// The digest of the content.
        found: Digest,
    },
    /// A document has an unknown type or invalid content.
    #[error("{what} {digest} cannot be used: {why}")]
    BadDocument {
        /// Manifest or configuration.
        what: &'static str,
        /// Its digest.
        digest: Digest,
        /// The problem.
        why: String,
    },
    /// The image has more layers than the kernel supports.
    #[error(
        "the image has {count} layers, and the kernel supports at most {most}: build it with \
         fewer steps, or squash it"
    )]
    TooManyLayers {
        /// Number of its layers.
        count: usize,
        /// Maximum number of layers.
        most: usize,
    },
    /// An entry of an archive is refused.
    #[error("{what} is refused: {entry}: {why}")]
    Refused {
        /// Names the archive. A layer is named by the digest of its content.
        what: String,
        /// The entry's path.
        entry: String,
        /// The reason.
        why: String,
    },
    /// The bytes are not a valid archive, or its end is missing.
    #[error("{what} cannot be read: {why}")]
    Damaged {
        /// The archive.
        what: String,
        /// The problem.
        why: io::Error,
    },
    /// An archive has no image, or an incomplete one.
    #[error("the archive has no image that can be loaded: {why}")]
    NoImage {
        /// The missing part.
        why: String,
    },
    /// The disk is full, or nearly full. The operation may be retried when there is more space.
    #[error(
        "the disk is full at {}{lacks}: free some space, for example with `swarm image prune`, and try again",
        path.display()
    )]
    DiskFull {
        /// The path that could not be written.
        path: PathBuf,
        /// The resource that the disk lacks.
        lacks: Lack,
    },
    /// The budget of the store, or a quota of the file system, is used up. Retry after freeing space.
    #[error(
        "the storage quota on this node is used up: free some space, for example with \
         `swarm image prune --all`, or ask for a larger quota"
    )]
    OverQuota,
    /// The store has its maximum number of names. No name was added.
    #[error("a tenant can have at most {most} images and tags on a node: remove some")]
    TooManyNames {
        /// The limit.
        most: usize,
    },
    /// The disk cannot be written. Nothing was changed.
    #[error("cannot {what} now: {why}")]
    ReadOnly {
        /// The operation.
        what: &'static str,
        /// The reason, and what to do.
        why: String,
    },
    /// The work needs more memory than its tenant has left. Nothing was changed.
    #[error("{why}")]
    TooLarge {
        /// The message that names the limit.
        why: String,
    },
    /// The archive cannot be written, usually because the program that was reading it has disconnected.
    #[error("the archive cannot be written: {why}")]
    Unread {
        /// The system's error.
        why: io::Error,
    },
    /// The image is in use. Nothing was removed.
    #[error("image {image} is in use by {by}")]
    InUse {
        /// Its name.
        image: String,
        /// What uses the image, and how to release the image.
        by: &'static str,
    },
    /// An error of the system.
    #[error("cannot {what} {}: {why}", plain(path))]
    Io {
        /// The attempted operation.
        what: &'static str,
        /// Its path.
        path: PathBuf,
        /// The system's error.
        why: io::Error,
    },
    /// A registry, or a server that the registry redirects to, does not respond. May be retried.
    #[error(
        "registry {registry} cannot be reached: {why}; check its name and the network, then try again"
    )]
    Unreachable {
        /// Its host.
        registry: String,
        /// The system's error.
        why: String,
    },
    /// The registry requires a login. Docker Hub also reports this for images that do not exist.
    #[error(
        "registry {registry} {} {image}{why}: {} `swarm registry login {registry}`",
        if *has_login { "does not accept the login for" } else { "requires a login for" },
        if *has_login { "check the user name and password given to" } else { "check the image's name, or use" }
    )]
    Login {
        /// Its host.
        registry: String,
        /// The image.
        image: String,
        /// Whether a login was sent.
        has_login: bool,
        /// The registry's message, or why the stored login cannot be read, in brackets.
        why: String,
    },
    /// The login lacks permission for the request.
    #[error(
        "registry {registry} does not allow this for {image}{why}: {}",
        if why.contains("expired") { EXPIRED } else { NO_PERMISSION }
    )]
    Forbidden {
        /// Its host.
        registry: String,
        /// The image.
        image: String,
        /// The registry's message, in brackets.
        why: String,
    },
    /// The registry redirects to another server, which would need the login or the content of a push.
    #[error(
        "registry {registry} redirects requests for {image} to {to}, and logins and uploads never \
         follow a redirect: use the image's name at the registry that stores it, and log in there"
    )]
    Redirected {
        /// Its host.
        registry: String,
        /// The image.
        image: String,
        /// The other server.
        to: String,
    },
    /// The registry does not create a repository for a push.
    #[error(
        "registry {registry} has no repository for {image}{why}: check the name, or create the \
         repository first"
    )]
    NoRepository {
        /// Its host.
        registry: String,
        /// The image.
        image: String,
        /// The registry's message, in brackets.
        why: String,
    },
    /// The registry does not have the image, tag or digest.
    #[error("registry {registry} has no image {image}: check its name and tag")]
    NotThere {
        /// Its host.
        registry: String,
        /// The image.
        image: String,
    },
    /// The registry limits the number of requests. May be retried later.
    #[error(
        "registry {registry} is rate-limiting requests{why}, so this node pauses them for \
         {pause_s} s: {} `swarm registry login {registry}`, or set a mirror with `swarm registry mirror`",
        if *has_login { "give an account with a higher limit to" } else { "raise the limit with" }
    )]
    Busy {
        /// Its host.
        registry: String,
        /// The registry's message, in brackets.
        why: String,
        /// Whether a login was sent.
        has_login: bool,
        /// Seconds until this node sends such requests again.
        pause_s: u64,
    },
    /// The registry sent content that does not match its digest.
    #[error(
        "registry {registry} sent a {what} that is not {expected} (it is {found}); it was discarded"
    )]
    WrongContent {
        /// Its host.
        registry: String,
        /// The part of an image.
        what: &'static str,
        /// The expected digest.
        expected: Digest,
        /// The digest of the content.
        found: Digest,
    },
    /// A download ended early, and all attempts to resume it failed. The next pull resumes it.
    #[error(
        "only {done} of {size} bytes of layer {digest} came from {registry}: {why}; the next pull continues \
         from there"
    )]
    Cut {
        /// The registry's host.
        registry: String,
        /// The blob.
        digest: Digest,
        /// Number of bytes received.
        done: u64,
        /// Size of the blob in bytes.
        size: u64,
        /// Why the download ended.
        why: String,
    },
    /// The registry violates the protocol, or has an internal error.
    #[error("registry {registry}: {why}")]
    Registry {
        /// Its host.
        registry: String,
        /// The problem.
        why: String,
    },
    /// Reading or writing the table of image names failed.
    #[error(transparent)]
    Names(#[from] swarm_state::store::Error),
    /// The [`Upstream`](crate::Upstream) has not sent a blob. Try again later.
    #[error("{why}")]
    Upstream {
        /// The reason that it gave.
        why: String,
    },
}

/// The resource that a full disk lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lack {
    /// The missing resource is not known.
    Unknown,
    /// The disk lacks space. The image store always leaves a reserve free, and both numbers include that reserve.
    Bytes {
        /// Approximate number of bytes that must be free.
        needs: u64,
        /// The number of bytes that are free.
        free: u64,
    },
    /// The file system has reached its maximum number of files.
    Files,
}

impl fmt::Display for Lack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mib = |bytes: u64| bytes >> 20;
        match *self {
            Self::Unknown => Ok(()),
            // The estimate was too low: some images unpack to more than their compressed size suggests.
            Self::Bytes { needs, free } if needs <= free => {
                write!(f, " (more than {} MiB must be free)", mib(free))
            }
            Self::Bytes { needs, free } => {
                let needs = needs.div_ceil(1 << 20);
                write!(f, " (about {needs} MiB must be free, and {} MiB are)", mib(free))
            }
            Self::Files => f.write_str(" (its file system has too many files)"),
        }
    }
}

fn list(platforms: &[Platform]) -> String {
    if platforms.is_empty() {
        return "no platform".to_owned();
    }
    platforms.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Whether the disk is full or read-only.
fn is_write_refused(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    matches!(error.kind(), QuotaExceeded | ReadOnlyFilesystem | StorageFull)
}

impl Error {
    /// Whether a registry has answered, and refuses the request because of the login or a rate limit.
    pub fn is_refusal(&self) -> bool {
        self.is_denial() || matches!(self, Self::Redirected { .. } | Self::Busy { .. })
    }

    /// Whether a registry refuses a request that another login might be allowed to make.
    pub(crate) fn is_denial(&self) -> bool {
        matches!(self, Self::Login { .. } | Self::Forbidden { .. })
    }

    /// Whether the only cause is a full or read-only disk.
    pub fn is_unwritable(&self) -> bool {
        use swarm_state::store::Error as Stored;
        match self {
            Self::OverQuota | Self::DiskFull { .. } | Self::ReadOnly { .. } => true,
            Self::Io { why, .. } => is_write_refused(why),
            Self::Names(Stored::DiskFull { .. }) => true,
            Self::Names(Stored::Io { source, .. }) => is_write_refused(source),
            _other => false,
        }
    }

    /// Returns a function that wraps the error of the operation `what` on `path`. The result is `DiskFull` if the
    /// disk is full, and `Io` otherwise.
    pub(crate) fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |why| match why.kind() {
            io::ErrorKind::QuotaExceeded => Self::OverQuota,
            io::ErrorKind::StorageFull => Self::DiskFull { path, lacks: Lack::Unknown },
            _other => Self::Io { what, path, why },
        }
    }

    /// Like `io`, for an error of a system call.
    pub(crate) fn errno(what: &'static str, path: &Path) -> impl FnOnce(Errno) -> Self {
        let wrap = Self::io(what, path);
        move |error| wrap(error.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_described_with_the_space_that_it_lacks() {
        let check = |lacks: Lack, expect: &str| {
            let told = Error::DiskFull { path: PathBuf::from("/images"), lacks }.to_string();
            let told = told.split(": free some space").next().map(str::to_owned);
            assert_eq!(told.as_deref(), Some(expect));
        };
        let bytes = |needs: u64, free: u64| Lack::Bytes { needs: needs << 20, free: free << 20 };
        check(Lack::Unknown, "the disk is full at /images");
        let short = "the disk is full at /images (about 900 MiB must be free, and 300 MiB are)";
        check(bytes(900, 300), short);
        check(bytes(300, 700), "the disk is full at /images (more than 700 MiB must be free)");
        check(Lack::Files, "the disk is full at /images (its file system has too many files)");
    }
}
