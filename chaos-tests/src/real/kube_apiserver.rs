//! Runs Kubernetes' own API server with etcd, for comparisons. Both listen on the loopback address only.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};

const ETCD: &str = "--data-dir=etcd --log-level=error --listen-peer-urls=http://127.0.0.1:12380
    --listen-client-urls=http://127.0.0.1:12379 --advertise-client-urls=http://127.0.0.1:12379";
const SERVER: &str =
    "--etcd-servers=http://127.0.0.1:12379 --cert-dir=certs --bind-address=127.0.0.1
    --advertise-address=10.66.0.1 --service-cluster-ip-range=10.43.0.0/16 --allow-privileged
    --token-auth-file=tokens.csv --authorization-mode=RBAC --service-account-key-file=accounts.key
    --service-account-signing-key-file=accounts.key
    --service-account-issuer=https://kubernetes.default.svc.cluster.local";

/// A running kube-apiserver and its etcd. Dropping this value kills both.
#[derive(Debug)]
pub struct KubeApiserver(Vec<Child>);

impl KubeApiserver {
    /// The server's port for HTTPS.
    pub const PORT: u16 = 16443;
    /// A bearer token with all rights.
    pub const TOKEN: &str = "comparison";

    /// Starts the programs of `tools/bin`, without waiting. `wrapper` has the words that run a program in
    /// a network namespace. `home` gets the data, the logs, `kubeconfig`, and later `certs/apiserver.crt`.
    ///
    /// # Errors
    /// When a file cannot be written, or a program cannot be started.
    pub fn start(tools: &Path, home: &Path, wrapper: &[String]) -> Result<Self> {
        let (port, token) = (Self::PORT, Self::TOKEN);
        fs::create_dir_all(home)?;
        fs::write(home.join("tokens.csv"), format!("{token},admin,admin,system:masters\n"))?;
        let cluster = format!(
            "server: 'https://127.0.0.1:{port}', certificate-authority: certs/apiserver.crt"
        );
        let config = format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: original\n\
             clusters: [{{name: original, cluster: {{{cluster}}}}}]\n\
             users: [{{name: admin, user: {{token: {token}}}}}]\n\
             contexts: [{{name: original, context: {{cluster: original, user: admin}}}}]\n"
        );
        fs::write(home.join("kubeconfig"), config)?;
        let mut key = Command::new("openssl");
        key.args("ecparam -name prime256v1 -genkey -noout -out accounts.key".split(' '));
        ensure!(key.current_dir(home).status().context("run openssl")?.success(), "openssl failed");

        let mut started = Self(Vec::new());
        let server = format!("{SERVER} --secure-port={port}");
        for (program, arguments) in [("etcd", ETCD), ("kube-apiserver", &server)] {
            let mut command = Command::new("env");
            command.args(wrapper).arg(tools.join("bin").join(program));
            command.args(arguments.split_whitespace()).current_dir(home);
            let log = File::create(home.join(format!("{program}.log")))?;
            started.0.push(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?);
        }
        Ok(started)
    }

    /// The process ids of etcd and of kube-apiserver.
    pub fn pids(&self) -> Vec<u32> {
        self.0.iter().map(Child::id).collect()
    }
}

impl Drop for KubeApiserver {
    fn drop(&mut self) {
        for child in &mut self.0 {
            // Nothing can be done about a failure here.
            child.kill().and_then(|()| child.wait()).ok();
        }
    }
}
