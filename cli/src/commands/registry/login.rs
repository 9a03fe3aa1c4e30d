//! `swarm registry login`: stores the login for a registry.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use swarm_images::Credentials;
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::released_labels::REGISTRY_LABEL;
use swarm_model::secret::SecretSpec;
use swarm_native::types::{RegistryLogin, Written};

use super::{host, object_name};
use crate::client::Client;
use crate::commands::object::{self, Entry};
use crate::commands::text_file;
use crate::exit::{Exit, Failure};
use crate::output;

/// Maximum time for a credential helper, which may ask the user to unlock its store.
const HELPER_PATIENCE: Duration = Duration::from_secs(60);

/// Store a registry login that all nodes use to pull images
///
/// Without --username, the command stores the login that `docker login` saved, from ~/.docker/config.json or a
/// credential store. The login is not stored if the registry refuses it.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm registry login -u me --password-stdin registry.example <password.txt\n  \
    docker login registry.example && swarm registry login registry.example")]
pub(crate) struct Login {
    /// Host and port of the registry, as in the names of its images
    #[arg(default_value = "docker.io")]
    registry: String,
    /// The user
    #[arg(short, long, requires = "password_stdin")]
    username: Option<String>,
    /// Read the password, or a token, from stdin
    #[arg(long, requires = "username")]
    password_stdin: bool,
}

impl Login {
    /// Stores the login.
    ///
    /// # Errors
    /// When there is no login to store, or the node refuses it.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let registry = host(&self.registry);
        let login = match (self.username, self.password_stdin) {
            (Some(user), true) => {
                let password = text_file::read(Path::new("-"))?;
                let password = password.trim_end_matches(['\r', '\n']).to_owned();
                if password.is_empty() {
                    return Err(Failure::usage("stdin has no password"));
                }
                Credentials::Password { user, password }
            }
            _stored => of_docker(registry).await?,
        };
        check(client, registry, &login).await?;
        let name = object_name(registry).parse::<Name>().map_err(|error| {
            Failure::usage(format!("{registry} is not the name of a registry: {error}"))
        })?;
        let data = json!({"auths": {registry: entry(&login)}}).to_string().into_bytes().into();
        let labels = [(REGISTRY_LABEL.to_owned(), registry.to_owned())].into();
        let path = object::path(Kind::Secret, name.as_str());
        let spec = SecretSpec::new(name, labels, data);
        let known = client.get::<Entry<SecretSpec>>(&path, &[]).await;
        let target = match known {
            Ok(_former) => format!("{path}/update"),
            Err(failure) if failure.is_not_found() => "/v1/secrets/create".to_owned(),
            Err(failure) => return Err(failure),
        };
        let _written: Written = client.post(&target, &[], &spec).await?;
        output::note(&format!("all nodes use this login for images of {registry}"));
        Ok(())
    }
}

/// Asks the registry, through the node, whether it accepts the login. Succeeds without a check if the registry
/// does not answer.
async fn check(client: &Client, registry: &str, login: &Credentials) -> Result<(), Failure> {
    let (username, password, identity_token) = match login.clone() {
        Credentials::Password { user, password } => (user, password, None),
        Credentials::Identity(token) => (String::new(), String::new(), Some(token)),
    };
    let asked = RegistryLogin { registry: registry.to_owned(), username, password, identity_token };
    match client.post::<_, IgnoredAny>("/v1/registries/check", &[], &asked).await {
        Ok(_accepted) => Ok(()),
        // Nodes before 0.4 cannot check logins.
        Err(failure) if failure.is_not_found() => Ok(()),
        Err(failure) if failure.exit == Exit::Unreachable => {
            output::note(&format!("the login could not be checked: {failure}"));
            Ok(())
        }
        Err(refused) => Err(refused),
    }
}

/// The login that `docker login` has stored for this user, in a file or a credential store.
async fn of_docker(registry: &str) -> Result<Credentials, Failure> {
    let home = std::env::var_os("HOME").map(PathBuf::from).unwrap_or_default();
    let dir = std::env::var_os("DOCKER_CONFIG").filter(|dir| !dir.is_empty());
    let config = dir.map_or_else(|| home.join(".docker"), PathBuf::from).join("config.json");
    let found = Credentials::of_docker(&config, &home, registry, HELPER_PATIENCE).await;
    let how = "name a user with -u and give the password with --password-stdin";
    let failed = |why: &str| Failure::usage(format!("{}{why}: {how}", config.display()));
    found
        .map_err(|why| failed(&format!(" cannot be used: {why}")))?
        .ok_or_else(|| failed(&format!(" has no login for {registry}")))
}

/// A login as an entry of Docker's configuration.
fn entry(login: &Credentials) -> Value {
    match login {
        Credentials::Password { user, password } => json!({"username": user, "password": password}),
        Credentials::Identity(token) => json!({"identitytoken": token}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::fake_node::FakeNode;

    #[test]
    fn a_stored_login_is_read_as_it_was() {
        let logins = [
            Credentials::Password { user: "me".to_owned(), password: "a:b".to_owned() },
            Credentials::Identity("token".to_owned()),
        ];
        for login in logins {
            let text = json!({"auths": {"host:5000": entry(&login)}}).to_string();
            assert_eq!(Credentials::in_docker(&text, "host:5000"), Ok(Some(login)));
        }
        assert_eq!(
            object_name("host:5000").parse::<Name>().expect("valid").as_str(),
            "registry-host-5000"
        );
    }

    #[tokio::test]
    async fn a_login_is_stored_unless_the_registry_refuses_it() {
        let login = Credentials::Identity("token".to_owned());
        for (code, is_stored) in
            [("none", true), ("unavailable", true), ("not_found", true), ("forbidden", false)]
        {
            let node = FakeNode::new(move |_request| match code {
                "none" => json!({}),
                code => json!({"Code": code, "Message": "no"}),
            });
            let checked = check(&node.client(), "host:5000", &login).await;
            assert_eq!(checked.is_ok(), is_stored, "{code}: {checked:?}");
            assert_eq!(node.changes(), ["POST /v1/registries/check"]);
        }
    }
}
