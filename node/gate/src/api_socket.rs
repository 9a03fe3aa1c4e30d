//! The Unix socket file. The file is created with the right mode, and never replaces the socket of a running
//! daemon.

use std::os::unix::fs::{DirBuilderExt as _, FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixStream as StdStream;
use std::path::{Path, PathBuf};
use std::{fs, io};

use swarm_file::memory::memory_dir;
use tokio::net::{UnixListener, UnixSocket};

/// The name of the socket in a data directory.
pub const SOCKET_NAME: &str = "swarm.sock";
/// Owner and group have access.
const MODE: u32 = 0o660;
/// The number of connections that may wait to be accepted. This is Linux's default.
const BACKLOG: u32 = 4096;
/// The longest path of a socket. `sun_path` holds 107 bytes, and the socket is first bound with the suffix `.new`.
const PATH_MAX: usize = 103;

/// The fallback socket path for the node in `data_dir`. It is used if no new file can be created on the node's
/// disk.
pub fn spare_socket(data_dir: &Path) -> PathBuf {
    memory_dir(data_dir).join(SOCKET_NAME)
}

/// Why the socket was not created. An existing file at the socket's path was not changed.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another daemon listens on the path.
    #[error("another daemon already serves {path}", path = path.display())]
    InUse {
        /// The socket.
        path: PathBuf,
    },
    /// A file that is not a socket exists at the path.
    #[error(
        "{path} exists and is not a socket: remove it, or choose another data directory",
        path = path.display()
    )]
    NotASocket {
        /// The file.
        path: PathBuf,
    },
    /// The path is too long for the system.
    #[error(
        "{path} is too long for a socket ({PATH_MAX} bytes at most): choose a shorter data \
         directory",
        path = path.display()
    )]
    PathTooLong {
        /// The socket.
        path: PathBuf,
    },
    /// A system call failed.
    #[error("cannot listen on {path}", path = path.display())]
    Io {
        /// The socket.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
}

/// Listens on `path`; replaces the socket of a dead daemon. This function blocks. Call it inside a tokio runtime.
///
/// # Errors
/// See [`BindError`].
pub fn bind(path: &Path) -> Result<UnixListener, BindError> {
    let failed = |source| BindError::Io { path: path.to_owned(), source };
    if let Some(parent) = path.parent() {
        // Tasks that run as other users must reach their own files below this directory. Mode 0711 lets other
        // users traverse the directory, but not list it.
        fs::DirBuilder::new().recursive(true).mode(0o711).create(parent).map_err(failed)?;
    }
    refuse_if_in_use(path)?;
    // The socket is created under a temporary name first, so that it never appears under its final name with the
    // wrong mode.
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let temporary = PathBuf::from(temporary);
    if path.as_os_str().len() > PATH_MAX {
        return Err(BindError::PathTooLong { path: path.to_owned() });
    }
    swarm_file::remove_if_exists(&temporary).map_err(failed)?;
    let listener =
        restricted(&temporary).and_then(|socket| socket.listen(BACKLOG)).map_err(failed)?;
    fs::rename(&temporary, path).map_err(failed)?;
    Ok(listener)
}

/// Binds a socket and sets its mode, but does not listen yet. If the socket listened first, a permissive umask
/// would let any user connect before the mode is set.
fn restricted(path: &Path) -> io::Result<UnixSocket> {
    let socket = UnixSocket::new_stream()?;
    socket.bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(MODE))?;
    Ok(socket)
}

fn refuse_if_in_use(path: &Path) -> Result<(), BindError> {
    let failed = |source| BindError::Io { path: path.to_owned(), source };
    match fs::symlink_metadata(path) {
        Err(source) if source.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(source) => return Err(failed(source)),
        Ok(found) if !found.file_type().is_socket() => {
            return Err(BindError::NotASocket { path: path.to_owned() });
        }
        Ok(_socket) => {}
    }
    match StdStream::connect(path) {
        Ok(_daemon) => Err(BindError::InUse { path: path.to_owned() }),
        Err(source) if source.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
        Err(source) => Err(failed(source)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test(one_thread)]
    async fn a_dead_daemons_socket_is_replaced_a_live_ones_is_not() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join(SOCKET_NAME);
        let first = bind(&path).expect("the path is free");
        let mode = fs::metadata(&path).expect("it exists").permissions().mode();
        assert_eq!(mode & 0o777, MODE);
        assert!(matches!(bind(&path), Err(BindError::InUse { .. })));
        drop(first);
        bind(&path).expect("the daemon that owned the socket has ended");
    }

    #[test(one_thread)]
    async fn other_files_are_never_replaced() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join(SOCKET_NAME);
        fs::write(&path, "precious").expect("written");
        assert!(matches!(bind(&path), Err(BindError::NotASocket { .. })));
        assert_eq!(fs::read(&path).expect("still there"), b"precious");
    }

    #[test(one_thread)]
    async fn a_path_that_is_too_long_is_named() {
        let path = Path::new("/tmp").join("x".repeat(120)).join(SOCKET_NAME);
        assert!(matches!(bind(&path), Err(BindError::PathTooLong { .. })));
    }

    #[test(one_thread)]
    async fn nobody_connects_before_the_socket_has_its_mode() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join(SOCKET_NAME);
        let _socket = restricted(&path).expect("the path is free");
        assert_eq!(fs::metadata(&path).expect("it exists").permissions().mode() & 0o777, MODE);
        let refused = StdStream::connect(&path).expect_err("the socket is not listening yet");
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }
}
