//! Compatibility with Docker's own registry and with skopeo. Skipped if they are not installed.

#![expect(clippy::unwrap_used, reason = "a test stops at the first surprise")]

#[macro_use]
extern crate swarm_testing;
use swarm_testing::main;

use std::fs;
use std::io::Read as _;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use swarm_images::{ImageConfig, Images, Pull, Push, Reference, Settings};

/// A registry that ends with the test.
struct Registry(Child);

impl Drop for Registry {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

async fn registry(dir: &Path) -> (Registry, String) {
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let address = format!("127.0.0.1:{port}");
    let config = format!(
        "version: 0.1\nstorage: {{filesystem: {{rootdirectory: {}/files}}}}\nhttp: {{addr: \"{address}\"}}\n",
        dir.display()
    );
    fs::write(dir.join("config.yml"), config).unwrap();
    let log = fs::File::create(dir.join("log")).unwrap();
    let mut command = Command::new("docker-registry");
    command.arg("serve").arg(dir.join("config.yml")).stderr(log.try_clone().unwrap()).stdout(log);
    let registry = Registry(command.spawn().unwrap());
    let listening = async {
        while TcpStream::connect(&address).is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), listening).await.expect("the registry listens");
    (registry, address)
}

fn skopeo(arguments: &[&str]) -> String {
    let done = Command::new("skopeo").args(arguments).output().unwrap();
    assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap()
}

fn busybox() -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    tar.append_path_with_name("/bin/busybox", "bin/busybox").unwrap();
    tar.into_inner().unwrap()
}

#[test(needs(CONTAINERS, Program("docker-registry"), Program("skopeo")))]
async fn images_are_exchanged_with_dockers_registry_and_skopeo() {
    let dir = tempfile::tempdir().unwrap();
    let (_registry, address) = registry(dir.path()).await;
    let name: Reference = format!("{address}/team/busybox:1").parse().unwrap();
    let store = |at: &str| Images::open(&dir.path().join(at), Settings::default()).unwrap();

    let first = store("first");
    let config = ImageConfig { cmd: vec!["/bin/busybox".to_owned()], ..ImageConfig::default() };
    let digest = first.import(busybox().as_slice(), &name, config).unwrap();
    assert_eq!(first.push(&name, &Push::default()).await.unwrap().digest, digest);

    let remote = format!("docker://{name}");
    let shown = skopeo(&["inspect", "--tls-verify=false", &remote]);
    assert!(shown.contains(&digest.to_string()), "{shown}");
    for (kind, compressed) in [("oci-archive", false), ("docker-archive", true)] {
        let path = dir.path().join(kind);
        let target = format!("{kind}:{}:app:2", path.display());
        skopeo(&["copy", "--src-tls-verify=false", &remote, &target]);
        let other = store(&format!("store-{kind}"));
        let loaded = other.load(fs::File::open(&path).unwrap()).unwrap();
        assert_eq!(loaded[0].name, Some("app:2".parse().unwrap()), "{kind} {compressed}");
        let image = other.image(loaded[0].digest).unwrap();
        assert_eq!(image.config.cmd, ["/bin/busybox"]);

        // In the other direction, skopeo copies the archives that this crate saves.
        let saved = dir.path().join(format!("saved-{kind}"));
        other.save(&["app:2".parse().unwrap()], fs::File::create(&saved).unwrap()).unwrap();
        for from in ["oci-archive", "docker-archive"] {
            let from = format!("{from}:{}", saved.display());
            skopeo(&[
                "copy",
                "--dest-tls-verify=false",
                &from,
                &format!("docker://{address}/again:{kind}"),
            ]);
        }
    }

    let second = store("second");
    let pulled = second.pull(&name, &Pull::default()).await.unwrap();
    assert_eq!(pulled.digest, digest);
    let image = second.image(digest).unwrap();
    let mut program = Vec::new();
    fs::File::open(image.layers[0].join("bin/busybox")).unwrap().read_to_end(&mut program).unwrap();
    assert_eq!(program, fs::read("/bin/busybox").unwrap());
}
