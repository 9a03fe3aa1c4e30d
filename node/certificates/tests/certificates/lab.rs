//! Pebble, its DNS server and Knot, in a network namespace that has only a loopback interface.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::process::Stdio;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::{Value, json};
use swarm_certificates::Settings;
use swarm_ingress::Scheme;
use swarm_testing::Need;
use swarm_web::Web;
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

use crate::leader::{DEADLINE, Leader, POLL, settings, wall_clock};

pub(crate) const PEBBLE: Need = Need::Installed("https/bin");
pub(crate) const KNOT: Need = Need::Installed("knot");
pub(crate) const TSIG_SECRET: &str = "c2VjcmV0IG9mIHRoZSB0ZXN0cyBvZiBkeW5hbWljIEROUw==";

/// The output of a command whose words are separated by spaces, or its complaint.
pub(crate) async fn run(dir: &Path, line: &str) -> Result<String, String> {
    let words = Vec::from_iter(line.split(' '));
    let output = Command::new(words[0]).args(&words[1..]).current_dir(dir).output().await.unwrap();
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// The status with which the loopback interface answers for `name`, if `root` vouches for it.
pub(crate) async fn curl(root: &str, name: &str, port: u16) -> Result<String, String> {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("root.pem"), root).unwrap();
    let line = format!(
        "curl -q -sS --noproxy * --max-time 60 --cacert root.pem -o body -w %{{http_code}} \
         --resolve {name}:{port}:127.0.0.1 https://{name}:{port}/"
    );
    run(dir.path(), &line).await
}

pub(crate) async fn wait_until(what: &str, is_reached: impl AsyncFn() -> bool) {
    let wait = async {
        while !is_reached().await {
            sleep(POLL).await;
        }
    };
    timeout(DEADLINE, wait).await.expect(what);
}

/// Runs a test on a thread in a new namespace. Its threads and child processes inherit the namespace.
pub(crate) fn isolated(test: impl AsyncFnOnce(Lab) + Send + 'static) {
    let mut holder = std::process::Command::new("unshare");
    holder.args(["--net", "sh", "-c", "ip link set lo up && echo && exec cat"]);
    let mut holder = holder.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    holder.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    let namespace = File::open(format!("/proc/{}/ns/net", holder.id())).unwrap();
    holder.wait().unwrap();

    let inside = std::thread::spawn(move || {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        LocalSet::new().block_on(&runtime, async {
            let lab = Lab {
                dir: tempfile::tempdir().unwrap(),
                servers: Vec::new(),
                settings: settings(""),
            };
            assert_eq!(run(lab.dir.path(), "ip -o link show up").await.unwrap().lines().count(), 1);
            test(lab).await;
        });
    });
    inside.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}

pub(crate) struct Lab {
    dir: TempDir,
    servers: Vec<Child>,
    pub(crate) settings: Settings,
}

impl Lab {
    async fn start(&mut self, name: &str, command: &mut Command, ports: &[&str]) {
        let log = File::create(self.dir.path().join(format!("{name}.log"))).unwrap();
        command.current_dir(self.dir.path()).stdout(log.try_clone().unwrap()).stderr(log);
        self.servers.push(command.kill_on_drop(true).spawn().unwrap());
        for port in ports {
            wait_until(name, async || TcpStream::connect(port).await.is_ok()).await;
        }
    }

    /// How many lines of a server's log have this text.
    pub(crate) fn logged(&self, name: &str, text: &str) -> usize {
        fs::read_to_string(self.dir.path().join(format!("{name}.log")))
            .unwrap()
            .matches(text)
            .count()
    }

    /// Starts Pebble's DNS server, which knows no name yet.
    pub(crate) async fn start_names(&mut self) {
        let mut command = Command::new(PEBBLE.path().join("pebble-challtestsrv"));
        command.args(["-defaultIPv4=", "-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01="]);
        self.start(
            "names",
            command.arg("-dns01=127.0.0.1:53"),
            &["127.0.0.1:53", "127.0.0.1:8055"],
        )
        .await;
    }

    pub(crate) async fn add_name(&self, name: &str) {
        let body = json!({ "host": name, "addresses": ["127.0.0.1"] }).to_string().into();
        let answer = Web::new("").post("http://127.0.0.1:8055/add-a", &[], body, DEADLINE).await;
        assert_eq!(answer.unwrap().status, 200);
    }

    /// Starts a primary server of `example.test`. The zone gets these lines, and accepts updates with TSIG.
    pub(crate) async fn start_knot(&mut self, address: &str, lines: &str) {
        let dir = self.dir.path().join(address);
        let config = format!(
            "server:\n  listen: {address}@53\n  rundir: {0}\n\
             database:\n  storage: {0}\n\
             log:\n  - target: stdout\n    any: info\n\
             key:\n  - id: swarm\n    algorithm: hmac-sha256\n    secret: {TSIG_SECRET}\n\
             acl:\n  - id: update\n    key: swarm\n    action: update\n\
             zone:\n  - domain: example.test\n    file: {0}/zone\n    acl: update\n",
            dir.display()
        );
        let zone =
            format!("$TTL 60\n@ SOA ns1 admin 1 60 60 60 60\n@ NS ns1\nns1 A 127.0.0.1\n{lines}\n");
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("zone"), zone).unwrap();
        fs::write(dir.join("knot.conf"), config).unwrap();
        let mut command = Command::new(KNOT.path().join("usr/sbin/knotd"));
        command
            .env("LD_LIBRARY_PATH", KNOT.path().join("libraries"))
            .arg("-c")
            .arg(dir.join("knot.conf"));
        self.start(address, &mut command, &[&format!("{address}:53")]).await;
        wait_until("the zone is loaded", async || self.logged(address, "] loaded, serial") > 0)
            .await;
    }

    /// The TXT values of a name at one server.
    pub(crate) async fn values(&self, address: &str, name: &str) -> usize {
        let mut command = Command::new(KNOT.path().join("usr/sbin/knotc"));
        command.env("LD_LIBRARY_PATH", KNOT.path().join("libraries"));
        command.arg("-c").arg(self.dir.path().join(address).join("knot.conf"));
        let output = command.args(["zone-read", "example.test"]).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().matches(&format!(" {name}. 60 TXT ")).count()
    }

    /// Starts Pebble with further settings. It reuses `reuse` percent of the valid authorizations.
    pub(crate) async fn start_pebble(&mut self, mut config: Value, reuse: u8) {
        let api = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        config["listenAddress"] = json!("127.0.0.1:14000");
        config["managementListenAddress"] = json!("127.0.0.1:15000");
        (config["certificate"], config["privateKey"]) = (json!("api.pem"), json!("api.key"));
        (config["httpPort"], config["tlsPort"]) = (json!(80), json!(443));
        let write = |name, text: String| fs::write(self.dir.path().join(name), text).unwrap();
        write("api.pem", api.cert.pem());
        write("api.key", api.signing_key.serialize_pem());
        write("pebble.json", json!({ "pebble": config }).to_string());

        let mut command = Command::new(PEBBLE.path().join("pebble"));
        command
            .args(["-strict", "-config", "pebble.json", "-dnsserver", "127.0.0.1:53"])
            .env_clear();
        command.env("PEBBLE_VA_NOSLEEP", "1").env("PEBBLE_WFE_NONCEREJECT", "0");
        command.env("PEBBLE_AUTHZREUSE", reuse.to_string());
        self.start("pebble", &mut command, &["127.0.0.1:14000", "127.0.0.1:15000"]).await;
        self.settings = Settings {
            authorities: api.cert.pem(),
            resolvers: vec!["127.0.0.1:53".parse().unwrap()],
            ..settings("https://127.0.0.1:14000/dir")
        };
    }

    /// The accounts, orders and certificates that Pebble has made.
    pub(crate) fn made(&self) -> [usize; 3] {
        ["accounts in memory", "Added order", "Issued certificate"]
            .map(|it| self.logged("pebble", it))
    }

    /// The root of Pebble's certificates.
    pub(crate) async fn root(&self) -> String {
        let web = Web::new(&self.settings.authorities);
        let answer = web.get("https://127.0.0.1:15000/roots/0", &[], DEADLINE).await.unwrap();
        String::from_utf8(answer.body.to_vec()).unwrap()
    }

    /// A leader whose proxy has these of the ports 80 and 443.
    pub(crate) async fn leader(&self, name: &str, ports: &[u16]) -> Leader {
        let leader = Leader::new(self.settings.clone(), name, wall_clock());
        leader.update_proxy();
        for &port in ports {
            let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
            leader.proxy.listen(listener, if port == 80 { Scheme::Http } else { Scheme::Https });
        }
        leader
    }
}
