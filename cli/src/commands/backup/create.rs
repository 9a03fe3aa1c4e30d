//! `swarm backup create`: saves the cluster's state and keys to a file.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, IsTerminal as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use serde_json::{Value, json};
use swarm_native::types::{BackupAnswer, BackupResult};
use swarm_node::backup::omissions::Omissions;
use swarm_node::backup::{self, Manifest, envelope};

use super::PassphraseFile;
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::format::Format;
use crate::output::{self, inspect, line};

/// Time limit for creating the backup. It allows for a large state.
const DEADLINE: Duration = Duration::from_secs(300);
/// File name extension of backups.
const EXTENSION: &str = "swarmbak";

/// Save the cluster's state and keys to a file
///
/// Run this command on a manager. The file holds the whole replicated state and the keys of the certificate
/// authority, so anyone who can read the file controls the cluster. The file is therefore readable only by its
/// owner and, unless --plain is given, encrypted with a passphrase (Argon2id, ChaCha20-Poly1305). The file gets
/// its final name only after it has been verified.
///
/// The file holds no volumes and no images. The command names those that you have to save separately. For
/// scheduled backups with the images, see `swarm backup update`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm backup create --password-file ./secret cluster.swarmbak\n  \
    swarm backup create --password-file ./secret /mnt/usb/    # chooses the file name\n  \
    swarm backup create --plain --stale                         # not encrypted, without quorum")]
pub(crate) struct Create {
    /// File to write, or a directory for a file named after cluster and revision; - is stdout [default: .]
    #[arg(value_name = "FILE|DIR")]
    to: Option<PathBuf>,
    #[command(flatten)]
    passphrase: PassphraseFile,
    /// Do not encrypt the backup
    #[arg(long, conflicts_with = "passphrase_file")]
    plain: bool,
    /// Without quorum, save this node's own copy; newer changes may be missing
    #[arg(long)]
    stale: bool,
    /// json (one line) or a template like '{{.Revision}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

impl Create {
    /// Creates the backup.
    ///
    /// # Errors
    /// The reason for the failure. No file is left behind.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let passphrase = self.passphrase.read()?.map(|passphrase| passphrase.words);
        if passphrase.is_none() && !self.plain {
            return Err(Failure::usage(
                "a backup holds the cluster's keys: encrypt it with --password-file FILE, or add \
                 --plain",
            ));
        }
        let is_stdout = self.to.as_ref().is_some_and(|to| to.as_os_str() == "-");
        if is_stdout && (self.format.is_some() || io::stdout().is_terminal()) {
            return Err(Failure::usage(
                "a backup on stdout needs a pipe or a redirection, and leaves no room for --format",
            ));
        }
        let saved = self.save(client, passphrase.as_deref(), is_stdout).await;
        let failure = saved.as_ref().err();
        if failure.is_none_or(|it| it.exit != Exit::Unreachable) {
            let result =
                BackupResult { error: failure.map(|it| it.message.clone()).unwrap_or_default() };
            // This serves only the alerts, and an older daemon has none.
            client.post::<_, Value>("/v1/backup/result", &[], &result).await.ok();
        }
        saved
    }

    async fn save(
        &self,
        client: &Client,
        passphrase: Option<&str>,
        is_stdout: bool,
    ) -> Result<(), Failure> {
        if let Some(to) = &self.to {
            check_place(to)?;
        }
        let query: &[(&str, &str)] = if self.stale { &[("stale", "true")] } else { &[] };
        let empty = json!({});
        let answer: BackupAnswer =
            client.post_within("/v1/backup", query, &empty, DEADLINE).await?;
        let archive = answer.archive.as_slice().to_vec();
        let read = backup::read(&archive).map_err(|error| failed(&error))?;
        let file = envelope::seal(archive, passphrase).map_err(|error| failed(&error))?;
        let lacks = Omissions::of(read.machine.view());
        if is_stdout {
            let mut stdout = io::stdout().lock();
            stdout.write_all(&file).and_then(|()| stdout.flush()).map_err(|error| {
                Failure::failed(format!(
                    "cannot write to stdout: {error}; the backup is incomplete"
                ))
            })?;
            output::note(&self.summary("stdout", file.len(), &read.manifest));
        } else {
            let path = place(self.to.as_deref().unwrap_or(Path::new(".")), &read.manifest)?;
            write(&path, &file, |at| verify(at, passphrase, &read.manifest))?;
            self.show(&path, file.len(), &read.manifest, &lacks)?;
        }
        super::omissions::warn_of(
            &lacks,
            "the backup lacks",
            "save them with `swarm volume update --backup-to` or `swarm volume export`",
            "save",
        );
        super::omissions::warn_of_fleets(read.machine.view(), "the backup lacks", "save");
        Ok(())
    }

    fn summary(&self, place: &str, bytes: usize, manifest: &Manifest) -> String {
        format!(
            "{place}: {bytes} bytes, revision {}, epoch {}, {} nodes, {} services{}{}",
            manifest.revision,
            manifest.epoch,
            manifest.nodes,
            manifest.services,
            if self.plain { ", NOT ENCRYPTED" } else { ", encrypted" },
            if manifest.stale { ", STALE: made without quorum" } else { "" },
        )
    }

    fn show(
        &self,
        path: &Path,
        bytes: usize,
        manifest: &Manifest,
        lacks: &Omissions,
    ) -> Result<(), Failure> {
        let mut object = json!(manifest);
        if let Some(object) = object.as_object_mut() {
            object.insert("File".to_owned(), json!(path.display().to_string()));
            object.insert("Bytes".to_owned(), json!(bytes));
            object.insert("Encrypted".to_owned(), json!(!self.plain));
            object.insert("Lacks".to_owned(), json!(lacks));
        }
        match &self.format {
            Some(format) if *format != Format::Table => inspect::one(&object, format),
            Some(_) | None => line(&self.summary(&path.display().to_string(), bytes, manifest)),
        }
    }
}

fn failed(error: &backup::BackupError) -> Failure {
    Failure::failed(error.to_string())
}

/// The path of the new file. If `to` is a directory, the file name is generated. Fails if `to` is an existing
/// file.
fn place(to: &Path, manifest: &Manifest) -> Result<PathBuf, Failure> {
    // The revision stays the same while nothing changes, so a backup of this revision may already exist.
    let own = |number| to.join(name(manifest, number));
    let free = match to.is_dir() {
        true => (1..=u32::MAX).map(own).find(|path| !path.exists()),
        false => Some(to.to_owned()).filter(|path| !path.exists()),
    };
    free.ok_or_else(|| taken(to))
}

/// The file name of a backup. `number` distinguishes backups of the same revision.
fn name(manifest: &Manifest, number: u32) -> String {
    let more = if number > 1 { format!("-{number}") } else { String::new() };
    format!("swarm-{}-{}{more}.{EXTENSION}", manifest.cluster_id.short(), manifest.revision)
}

/// Fails if the directory that would contain the file `to` does not exist. A path that ends with a slash names a
/// directory.
fn check_place(to: &Path) -> Result<(), Failure> {
    let is_dir_name = to.as_os_str().as_encoded_bytes().ends_with(b"/");
    let dir = match to.parent().filter(|_| !is_dir_name) {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => to,
    };
    if dir.is_dir() {
        return Ok(());
    }
    let why = if dir.exists() { "is not a directory" } else { "does not exist" };
    Err(Failure::failed(format!("cannot write the backup: {} {why}", dir.display())))
}

fn taken(path: &Path) -> Failure {
    Failure::new(Exit::Conflict, format!("{} exists: choose another name", path.display()))
}

/// Writes to a temporary file, syncs and verifies it, and renames it. Never replaces an existing file.
fn write(
    path: &Path,
    bytes: &[u8],
    verify: impl FnOnce(&Path) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let beside = beside(path);
    let failed = |at: &Path, error: &io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => taken(at),
        _ => Failure::failed(format!("cannot write {}: {error}", path.display())),
    };
    let mut options = fs::OpenOptions::new();
    // An existing file is never reused: other users might be able to read it, or it could be a link.
    let opened = options.write(true).create_new(true).mode(0o600).open(&beside);
    let mut file = opened.map_err(|error| failed(&beside, &error))?;
    let placed = (|| {
        let written = file.write_all(bytes).and_then(|()| file.sync_all());
        written.map_err(|error| failed(&beside, &error))?;
        verify(&beside)?;
        rename_new(&beside, path).and_then(|()| sync(path)).map_err(|error| failed(path, &error))
    })();
    if placed.is_err() {
        // The removal fails if the file does not exist. That error is harmless.
        let _gone = fs::remove_file(&beside);
    }
    placed
}

/// Path of the temporary file.
fn beside(path: &Path) -> PathBuf {
    let mut name = OsStr::new(".").to_owned();
    name.push(path.file_name().unwrap_or_default());
    name.push(format!(".{}.part", std::process::id()));
    path.with_file_name(name)
}

/// Renames `from` to `to`. Fails if `to` exists.
fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // Some file systems do not support this flag.
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
            fs::hard_link(from, to)?;
            fs::remove_file(from)
        }
        renamed => Ok(renamed?),
    }
}

/// Syncs the directory of the file. Removes the file if that fails.
fn sync(path: &Path) -> io::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    let synced = fs::File::open(dir.unwrap_or(Path::new("."))).and_then(|dir| dir.sync_all());
    if synced.is_err() {
        let _gone = fs::remove_file(path);
    }
    synced
}

/// Reads the backup again and checks that its manifest equals `made`.
fn verify(path: &Path, passphrase: Option<&str>, made: &Manifest) -> Result<(), Failure> {
    let wrong = |why: String| Failure::failed(format!("{} is unusable: {why}", path.display()));
    let file = fs::read(path).map_err(|error| wrong(error.to_string()))?;
    let opened = envelope::open(&file, passphrase).and_then(|archive| backup::read(&archive));
    let read = opened.map_err(|error| wrong(error.to_string()))?;
    if read.manifest != *made {
        return Err(wrong("its content differs from what was written".to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use swarm_model::id::{ClusterId, NodeId};
    use swarm_model::meta::{Revision, Term};
    use swarm_model::units::Timestamp;

    use super::*;

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).expect("a directory");
        let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
        let mut names: Vec<_> = entries.map(|entry| name(entry.expect("readable"))).collect();
        names.sort();
        names
    }

    #[test]
    fn a_backup_is_private_and_never_replaces_another_file() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("x.swarmbak");
        let foreign = dir.path().join("x.part");
        fs::write(&foreign, "mine").expect("written");
        write(&path, b"keys", |_| Ok(())).expect("the name is free");
        let mode = fs::metadata(&path).expect("exists").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::read(&foreign).expect("exists"), b"mine");
        assert_eq!(names(dir.path()), ["x.part", "x.swarmbak"]);
        // An existing file at the temporary path is not changed either.
        let other = dir.path().join("y.swarmbak");
        fs::write(beside(&other), "mine").expect("written");
        assert_eq!(write(&other, b"keys", |_| Ok(())).expect_err("taken").exit, Exit::Conflict);
        assert_eq!(fs::read(beside(&other)).expect("exists"), b"mine");
    }

    #[test]
    fn backups_of_one_revision_get_different_names() {
        let dir = tempfile::tempdir().expect("temp dir");
        let manifest = Manifest {
            format: 1,
            program: String::new(),
            cluster_id: ClusterId::from_raw(0),
            node_id: NodeId::from_raw(0),
            epoch: 1,
            revision: Revision(3),
            index: 4,
            term: Term(2),
            created_at: Timestamp::default(),
            stale: false,
            services: 0,
            nodes: 1,
            parts: Vec::new(),
        };
        for end in ["-3.swarmbak", "-3-2.swarmbak", "-3-3.swarmbak"] {
            let path = place(dir.path(), &manifest).expect("a free name");
            assert!(path.to_string_lossy().ends_with(end), "{}", path.display());
            fs::write(&path, "").expect("written");
            let again = place(&path, &manifest).expect_err("an explicit name is not numbered");
            assert_eq!(again.exit, Exit::Conflict);
        }
    }

    #[test]
    fn a_backup_needs_an_existing_directory() {
        let home = tempfile::tempdir().expect("temp dir");
        fs::write(home.path().join("file"), "x").expect("written");
        let check = |to: &str, expect: Option<&str>| {
            let to = format!("{}/{to}", home.path().display());
            let refused = check_place(Path::new(&to)).err().map(|failure| failure.message);
            match (&refused, expect) {
                (None, None) => {}
                (Some(said), Some(expect)) => assert!(said.ends_with(expect), "{said}"),
                _ => panic!("{to}: {refused:?}"),
            }
        };
        check("", None);
        check("x.swarmbak", None);
        check("usb", None);
        check("usb/", Some("/usb/ does not exist"));
        check("usb/x.swarmbak", Some("/usb does not exist"));
        check("file/x.swarmbak", Some("/file is not a directory"));
        assert_eq!(check_place(Path::new("x.swarmbak")), Ok(()));
    }

    #[test]
    fn a_taken_name_or_a_failed_verification_leaves_no_file() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("x.swarmbak");
        let wrong = |_: &Path| Err(Failure::failed("of no use"));
        write(&path, b"keys", wrong).expect_err("the verification fails");
        assert_eq!(names(dir.path()), [""; 0]);
        let late = |_: &Path| {
            fs::write(&path, "theirs").expect("written");
            Ok(())
        };
        assert_eq!(write(&path, b"keys", late).expect_err("taken").exit, Exit::Conflict);
        assert_eq!(names(dir.path()), ["x.swarmbak"]);
        assert_eq!(fs::read(&path).expect("exists"), b"theirs");
    }
}
