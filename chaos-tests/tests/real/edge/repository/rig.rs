//! A directory to save, a target that can fail, and restic.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::{fs, io};

use anyhow::{Context as _, Result, anyhow, ensure};
use ring::digest::{SHA256, digest};
use swarm_repository::{
    Backend, Bytes, Control, Description, Directory, Entry, Error, Repository, Snapshot,
};
use swarm_testing::needs::LONG;

pub(super) const PASSWORD: &str = "correct horse";

/// Gets the verb and the path of each call first. `UnexpectedEof` silently halves a listing or a reading.
type Hook = Box<dyn FnMut(&str, &str) -> io::Result<()> + Send>;

pub(super) struct Target(PathBuf, Mutex<Hook>);

impl Target {
    fn after(&self, verb: &str, path: &str) -> io::Result<Directory> {
        self.1.lock().expect("no panic")(verb, path).map(|()| Directory::new(&self.0))
    }

    fn answer<T>(
        &self,
        verb: &str,
        path: &str,
        call: impl Fn(Directory) -> io::Result<Vec<T>>,
    ) -> io::Result<Vec<T>> {
        match self.after(verb, path) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                let mut all = call(Directory::new(&self.0))?;
                all.truncate(all.len() / 2);
                Ok(all)
            }
            directory => call(directory?),
        }
    }
}

impl Backend for Target {
    fn list(&self, dir: &str) -> io::Result<Vec<Entry>> {
        self.answer("list", dir, |it| it.list(dir))
    }

    fn read(&self, path: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.answer("read", path, |it| it.read(path, offset, length))
    }

    fn write(&self, path: &str, bytes: Bytes) -> io::Result<()> {
        self.after("write", path)?.write(path, bytes)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.after("remove", path)?.remove(path)
    }
}

/// Each entry of a tree, with all that must survive.
pub(super) type Listing = BTreeMap<PathBuf, String>;

/// A scratch directory with `source`, and the repository `target/r`.
pub(super) struct Rig {
    pub(super) dir: tempfile::TempDir,
    pub(super) target: Arc<Target>,
    pub(super) control: Control,
    pub(super) repository: Repository,
}

impl Rig {
    pub(super) fn new() -> Result<Self> {
        let (dir, control) = (tempfile::tempdir()?, Control::impatient());
        ["source", "target"].iter().try_for_each(|it| fs::create_dir(dir.path().join(it)))?;
        let target =
            Arc::new(Target(dir.path().join("target"), Mutex::new(Box::new(|_, _| Ok(())))));
        let repository = Repository::open_or_init(target.clone(), "r", PASSWORD, control.clone())?;
        Ok(Self { dir, target, control, repository })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn hook(&self, hook: impl FnMut(&str, &str) -> io::Result<()> + Send + 'static) {
        *self.target.1.lock().expect("no panic") = Box::new(hook);
    }

    /// Runs a script in the scratch directory. `restic` there uses the repository.
    pub(super) fn sh(&self, script: &str) -> Result<String> {
        let mut sh = Command::new("sh");
        sh.args(["-ec", &format!("restic() {{ command restic --no-cache \"$@\"; }}; {script}")])
            .current_dir(&self.dir);
        let done = sh
            .env("RESTIC_PASSWORD", PASSWORD)
            .env("RESTIC_REPOSITORY", self.path("target/r"))
            .output()?;
        ensure!(done.status.success(), "{script}: {done:?}");
        Ok(String::from_utf8_lossy(&done.stdout).into_owned())
    }

    /// Fills a file of the source with random bytes.
    pub(super) fn random(&self, name: &str, kib: usize) -> Result<()> {
        self.sh(&format!("head -c {kib}K /dev/urandom >source/{name}")).map(drop)
    }

    pub(super) fn backup(&self, second: u64) -> Result<Snapshot, Error> {
        let about = Description {
            time_ms: second * 1000,
            host: "box".to_owned(),
            tags: vec!["slot=1".to_owned()],
        };
        self.repository.backup(&self.path("source"), &about)
    }

    pub(super) fn source(&self) -> Result<Listing> {
        listing(&self.path("source"))
    }

    /// Restores into `out`.
    pub(super) fn restored(&self, snapshot: &Snapshot) -> Result<Listing> {
        self.sh("rm -rf out; mkdir out")?;
        self.repository.restore(snapshot, "", &self.path("out"), 0.into())?;
        listing(&self.path("out"))
    }

    /// restic accepts the repository, and restores `expected` from its newest backup.
    pub(super) fn judge_with_restic(&self, expected: &Listing) -> Result<()> {
        self.sh("rm -rf out; restic --no-lock check --read-data")?;
        self.sh("restic --no-lock restore latest --sparse -t out")?;
        same(&listing(&self.path("out/data"))?, expected).context("restic")
    }

    /// The repository is intact, and its newest backup has `expected`. Among the long tests, restic has to agree.
    pub(super) fn judge(&self, expected: &Listing) -> Result<()> {
        if LONG.is_met() {
            self.judge_with_restic(expected)?;
        }
        self.repository.check(0, 1)?;
        same(&self.restored(self.repository.snapshots()?.last().context("no backup")?)?, expected)
    }

    pub(super) fn kib(&self, name: &str) -> Result<u64> {
        Ok(self.sh(&format!("du -sk {name} | cut -f1"))?.trim().parse()?)
    }
}

pub(super) fn same(have: &Listing, expected: &Listing) -> Result<()> {
    let wrong = have.keys().chain(expected.keys()).find(|it| have.get(*it) != expected.get(*it));
    wrong.map_or(Ok(()), |it| {
        Err(anyhow!("{it:?} is {:?}, not {:?}", have.get(it), expected.get(it)))
    })
}

pub(super) fn refused<T, E: ToString>(result: Result<T, E>, words: &str) -> Result<()> {
    let said = result.err().with_context(|| format!("no error, instead of: {words}"))?.to_string();
    ensure!(said.contains(words), "{said}, instead of: {words}");
    Ok(())
}

pub(super) fn listing(root: &Path) -> Result<Listing> {
    let (mut all, mut open) = (Listing::new(), vec![root.to_owned()]);
    while let Some(path) = open.pop() {
        let about = path.symlink_metadata()?;
        if about.is_dir() {
            open.extend(fs::read_dir(&path)?.flatten().map(|it| it.path()));
        }
        let content =
            about.is_file().then(|| fs::read(&path)).transpose()?.map(|it| digest(&SHA256, &it));
        let xattrs = ["user.note", "system.posix_acl_access"].map(|name| {
            let mut value = [0; 100];
            rustix::fs::lgetxattr(&path, name, &mut value[..])
                .ok()
                .map(|length| value[..length].to_vec())
        });
        let facts = (
            about.mode(),
            about.uid(),
            about.gid(),
            about.nlink(),
            about.rdev(),
            about.modified()?,
        );
        all.insert(
            path.strip_prefix(root)?.to_owned(),
            format!("{:?}", (facts, path.read_link().ok(), content, xattrs)),
        );
    }
    Ok(all)
}
