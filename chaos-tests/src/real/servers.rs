//! Copies this machine's nginx and PostgreSQL, as Debian installs them, into the root directory of an image.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::BUSYBOX;

/// Debian's nginx.
pub const NGINX: &str = "/usr/sbin/nginx";

const USERS: &str =
    "root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n";
const GROUPS: &str = "root:x:0:\nnogroup:x:65534:\npostgres:x:999:\n";

/// The version of Debian's PostgreSQL on this machine, if nginx and busybox are installed too.
pub fn postgres_version() -> Option<String> {
    let versions = fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let server = versions.filter(|it| it.path().join("bin/postgres").exists()).last()?;
    let has_rest = Path::new(NGINX).exists() && Path::new(BUSYBOX).exists();
    has_rest.then(|| server.file_name().to_string_lossy().into_owned())
}

/// Creates `root` with a shell, `/tmp`, the servers' users, and executable `files` from paths and contents.
///
/// # Errors
/// When a file cannot be written.
pub fn create_root(root: &Path, files: &[(&str, &str)]) -> Result<()> {
    for dir in ["bin", "tmp"] {
        fs::create_dir_all(root.join(dir))?;
    }
    fs::set_permissions(root.join("tmp"), fs::Permissions::from_mode(0o1777))?;
    for (path, content) in files.iter().chain(&[("etc/passwd", USERS), ("etc/group", GROUPS)]) {
        let path = root.join(path);
        fs::create_dir_all(path.parent().unwrap_or(root))?;
        fs::write(&path, content)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
    }
    fs::copy(BUSYBOX, root.join("bin/busybox"))?;
    for name in ["sh", "cat", "httpd", "mv", "rm", "sleep", "sync"] {
        symlink("busybox", root.join("bin").join(name))?;
    }
    Ok(())
}

/// Adds a program with its libraries, and a link to it in `/bin`.
///
/// # Errors
/// When the program is not installed.
pub fn add_program(root: &Path, program: &str) -> Result<()> {
    symlink(program, root.join("bin").join(program.rsplit('/').next().unwrap_or(program)))?;
    let libraries = output(Command::new("ldd").arg(program))?;
    let paths = libraries.split_whitespace().filter(|word| word.starts_with('/'));
    paths.chain([program]).try_for_each(|path| copy(root, path))
}

/// Adds PostgreSQL's server and clients.
///
/// # Errors
/// When they are not installed.
pub fn add_postgres(root: &Path) -> Result<()> {
    let version = postgres_version().context("PostgreSQL is not installed")?;
    for name in ["initdb", "pg_isready", "postgres", "psql"] {
        add_program(root, &format!("/usr/lib/postgresql/{version}/bin/{name}"))?;
    }
    for name in ["plpgsql", "dict_snowball"] {
        copy(root, &format!("/usr/lib/postgresql/{version}/lib/{name}.so"))?;
    }
    copy(root, &format!("/usr/share/postgresql/{version}"))
}

/// Writes the content of `root` into a tar archive.
///
/// # Errors
/// When `tar` fails.
pub fn pack(root: &Path, archive: &Path) -> Result<()> {
    output(Command::new("tar").arg("-cf").arg(archive).arg("-C").arg(root).arg(".")).map(drop)
}

fn copy(root: &Path, path: &str) -> Result<()> {
    if root.join(path.trim_start_matches('/')).exists() {
        return Ok(());
    }
    // Links to dictionaries may dangle, so only `path` itself is dereferenced.
    output(Command::new("cp").args(["-RH", "--parents", path]).arg(root)).map(drop)
}

fn output(command: &mut Command) -> Result<String> {
    let done = command.output().with_context(|| format!("{command:?}"))?;
    ensure!(done.status.success(), "{command:?}: {}", String::from_utf8_lossy(&done.stderr));
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}
