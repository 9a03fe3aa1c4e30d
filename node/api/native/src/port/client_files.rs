//! The files with which kubectl and Docker's client reach a port. Commands and downloads both write them here.

use serde_json::json;
use swarm_model::config::Data;
use swarm_model::namespace::Namespace;
use swarm_net::port::KeyAndCertificate;

/// The files of a Docker context, and of a context of `swarm`: the CA, the client's certificate, and its key.
pub const PEM_FILES: [&str; 3] = ["ca.pem", "cert.pem", "key.pem"];
const TAR_BLOCK: usize = 512;

/// How kubectl proves its identity.
#[expect(missing_debug_implementations, reason = "a token must not reach the log")]
pub enum KubeUser {
    /// With a bearer token, which also passes a proxy.
    Token(String),
    /// With a key in the kubeconfig.
    Key(KeyAndCertificate),
    /// With the files of a certificate and its key.
    KeyFiles([String; 2]),
}

/// A kubeconfig with one context.
#[expect(missing_debug_implementations, reason = "a token must not reach the log")]
pub struct Kubeconfig<'a> {
    /// The name of the cluster and of the context.
    pub name: &'a str,
    /// `HOST:PORT`, with a path if there is one.
    pub server: &'a str,
    /// The name in the server's certificate, and its CA (PEM). Without them, kubectl trusts the system's CAs.
    pub trust: Option<(&'a str, &'a str)>,
    /// The name of the user.
    pub user_name: &'a str,
    /// The user's credential.
    pub user: KubeUser,
    /// The namespace of commands that name none.
    pub namespace: Option<Namespace>,
}

impl Kubeconfig<'_> {
    /// The content of the file.
    pub fn text(self) -> String {
        let Self { name, server, trust, user_name, user, namespace } = self;
        let data = |pem: &str| Data::from(pem.as_bytes().to_vec());
        let mut cluster = json!({"server": format!("https://{server}")});
        if let Some((server_name, authority)) = trust {
            cluster["tls-server-name"] = server_name.into();
            cluster["certificate-authority-data"] = json!(data(authority));
        }
        let user = match user {
            KubeUser::Token(token) => json!({"token": token}),
            KubeUser::Key(KeyAndCertificate { key, certificate }) => {
                json!({"client-certificate-data": data(&certificate), "client-key-data": data(&key)})
            }
            KubeUser::KeyFiles([certificate, key]) => {
                json!({"client-certificate": certificate, "client-key": key})
            }
        };
        let mut context = json!({"cluster": name, "user": user_name});
        if let Some(namespace) = namespace {
            context["namespace"] = namespace.to_string().into();
        }
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": name,
            "contexts": [{"name": name, "context": context}],
            "clusters": [{"name": name, "cluster": cluster}],
            "users": [{"name": user_name, "user": user}],
        });
        format!("{config:#}")
    }
}

/// The tar archive for `docker context import`. `server` is `HOST:PORT`, with a path if there is one.
pub(crate) fn docker_context(server: &str, authority: &str, own: &KeyAndCertificate) -> Vec<u8> {
    let endpoint = json!({"Host": format!("tcp://{server}"), "SkipTLSVerify": false});
    let meta = json!({"Name": "swarm", "Metadata": {}, "Endpoints": {"docker": endpoint}});
    let mut archive = Vec::new();
    let mut add = |path: &str, content: &str| {
        let mut header = tar::Header::new_ustar();
        header.set_path(path).expect("the path is short and relative");
        header.set_entry_type(tar::EntryType::Regular);
        header.set_mode(0o600);
        header.set_size(content.len() as u64);
        header.set_cksum();
        archive.extend_from_slice(header.as_bytes());
        archive.extend_from_slice(content.as_bytes());
        archive.resize(archive.len().next_multiple_of(TAR_BLOCK), 0);
    };
    add("meta.json", &meta.to_string());
    for (name, pem) in PEM_FILES.into_iter().zip([authority, &own.certificate, &own.key]) {
        add(&format!("tls/docker/{name}"), pem);
    }
    archive.resize(archive.len() + 2 * TAR_BLOCK, 0);
    archive
}
