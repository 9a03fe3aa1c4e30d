//! Logins for registries, including the logins that `docker login` has stored. Credential helpers are in `helper`.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use swarm_file::encoding;

use super::helper;

/// The user name that `docker login` stores to mark the password as a token.
const TOKEN_USER: &str = "<token>";
/// Docker Hub's name in image names, and the name under which `docker login` stores the login for Docker Hub.
const DOCKER_HUB: (&str, &str) = ("docker.io", "https://index.docker.io/v1/");

/// Which login is sent to a registry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Login {
    /// The login that `docker login` has stored, if there is one.
    #[default]
    Stored,
    /// The given one.
    Given(Credentials),
    /// The given one, and the stored one if the registry refuses it. The given one may have expired.
    Preferred(Credentials),
    /// No login: only public images can be pulled.
    Nobody,
}

impl From<Option<Credentials>> for Login {
    fn from(given: Option<Credentials>) -> Self {
        given.map_or(Self::Stored, Self::Preferred)
    }
}

/// A login for one registry. [`fmt::Debug`] does not show the login.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    /// A user and a password, or a token in place of the password.
    Password {
        /// The user.
        user: String,
        /// The password.
        password: String,
    },
    /// An identity token, which is exchanged for short-lived access tokens.
    Identity(String),
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Password { .. } => "Password(…)",
            Self::Identity(_) => "Identity(…)",
        })
    }
}

/// The parts of `~/.docker/config.json` that are read.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct DockerConfig {
    #[serde(default)]
    auths: BTreeMap<String, Entry>,
    #[serde(default)]
    creds_store: Option<String>,
    #[serde(default)]
    cred_helpers: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    auth: String,
    username: String,
    password: String,
    identitytoken: String,
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Entry(…)")
    }
}

/// The place where a login is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LoginLocation {
    /// In the configuration file.
    Here(Credentials),
    /// In a credential helper.
    By {
        /// The name of the program, `docker-credential-…`.
        program: String,
        /// The name of the registry in the helper.
        server: String,
        /// The login in the file, for the case that the helper has none.
        otherwise: Option<Credentials>,
    },
}

/// The registry that `entry` refers to. `entry` is a key in Docker's configuration file. Old keys are written as
/// URLs.
fn registry_of(entry: &str) -> &str {
    let rest = entry.trim_start_matches("https://").trim_start_matches("http://");
    match rest.split('/').next().unwrap_or(rest) {
        "index.docker.io" | "registry-1.docker.io" => "docker.io",
        host => host,
    }
}

impl LoginLocation {
    /// Finds the login for `registry` in `text`, the content of a `~/.docker/config.json`. Returns `None` if there
    /// is none.
    ///
    /// # Errors
    /// A message for the user that says why the content cannot be used.
    pub(super) fn find(text: &str, registry: &str) -> Result<Option<Self>, String> {
        // Files from Windows may begin with a byte order mark, so strip it. The parser's error message is
        // discarded, because it could contain a login.
        let config: DockerConfig = serde_json::from_str(text.trim_start_matches('\u{feff}'))
            .map_err(|error| {
                let (line, column) = (error.line(), error.column());
                format!("it is not a valid Docker configuration: see line {line}, column {column}")
            })?;
        let login = config.auths.iter().find(|(entry, _login)| registry_of(entry) == registry);
        let here = login.and_then(|(_entry, login)| login.read());
        // As in Docker, a helper comes first: the file may still have a password that has expired.
        let helper = config.cred_helpers.iter().find(|(entry, _)| registry_of(entry) == registry);
        let name = helper.map(|(_entry, helper)| helper).or(config.creds_store.as_ref());
        let Some(name) = name.filter(|name| !name.is_empty()) else {
            return Ok(here.map(Self::Here));
        };
        if name.contains(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c)) {
            let why = "the credential helper (credsStore, credHelpers) has an invalid name";
            return here.map(|login| Some(Self::Here(login))).ok_or_else(|| why.to_owned());
        }
        let server = match login {
            Some((entry, _login)) => entry,
            None if registry == DOCKER_HUB.0 => DOCKER_HUB.1,
            None => registry,
        };
        let (program, server) = (format!("docker-credential-{name}"), server.to_owned());
        Ok(Some(Self::By { program, server, otherwise: here }))
    }
}

impl Credentials {
    /// The login for `registry` in the content of a `~/.docker/config.json`. No credential helper is asked.
    ///
    /// # Errors
    /// A message for the user that says why the content cannot be used.
    pub fn in_docker(text: &str, registry: &str) -> Result<Option<Self>, String> {
        let login = |kept| match kept {
            LoginLocation::Here(login) => Some(login),
            LoginLocation::By { otherwise, .. } => otherwise,
        };
        Ok(LoginLocation::find(text, registry)?.and_then(login))
    }

    /// The login for `registry` that `docker login` has stored in the file `config`, or in the credential
    /// helper that this file names. A helper runs with the home directory `home`, and has to answer within
    /// `patience`. Returns `None` if there is no login, or no such file.
    ///
    /// # Errors
    /// A message for the user that says why the file or the helper cannot be used.
    pub async fn of_docker(
        config: &Path,
        home: &Path,
        registry: &str,
        patience: Duration,
    ) -> Result<Option<Self>, String> {
        let bytes = match tokio::fs::read(config).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes.map_err(|error| error.to_string())?,
        };
        match LoginLocation::find(&encoding::text(&bytes)?, registry)? {
            Some(LoginLocation::By { program, server, otherwise }) => {
                match helper::ask(Path::new(&program), &server, home, patience).await {
                    Ok(None) | Err(_) if otherwise.is_some() => Ok(otherwise),
                    answer => answer,
                }
            }
            Some(LoginLocation::Here(login)) => Ok(Some(login)),
            None => Ok(None),
        }
    }

    /// The login of a user; the password may be a token. `None` if there is no user.
    pub(super) fn of(user: String, password: String) -> Option<Self> {
        match user.as_str() {
            "" => None,
            TOKEN_USER => Some(Self::Identity(password)),
            _ => Some(Self::Password { user, password }),
        }
    }

    /// User and password, encoded for HTTP basic authentication.
    pub(super) fn basic(&self) -> Option<String> {
        match self {
            Self::Password { user, password } => {
                Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
            }
            Self::Identity(_token) => None,
        }
    }
}

impl Entry {
    fn read(&self) -> Option<Credentials> {
        if !self.identitytoken.is_empty() {
            return Some(Credentials::Identity(self.identitytoken.clone()));
        }
        let decoded =
            STANDARD.decode(self.auth.trim()).ok().and_then(|text| String::from_utf8(text).ok());
        let (user, password) = match decoded.as_deref().and_then(|text| text.split_once(':')) {
            Some((user, password)) => (user.to_owned(), password.trim_end_matches('\0').to_owned()),
            None => (self.username.clone(), self.password.clone()),
        };
        Credentials::of(user, password)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_of_docker_are_found_by_registry() {
        let text = r#"{"auths": {
            "https://index.docker.io/v1/": {"auth": "bWU6YTpi"},
            "host:5000": {"username": "me", "password": "p"},
            "azure.example": {"auth": "MDAwMDo=", "identitytoken": "t"},
            "token.example": {"auth": "PHRva2VuPjp0"},
            "https://kept.example/v2/": {}
            }, "credsStore": "pass", "credHelpers": {"gcr.example": "gcloud"}, "HttpHeaders": {}}"#;
        let find = |registry| LoginLocation::find(text, registry);
        let password = |user: &str, password: &str| {
            let (user, password) = (user.to_owned(), password.to_owned());
            Ok(Some(Credentials::Password { user, password }))
        };
        let by = |name: &str, server: &str| {
            let program = format!("docker-credential-{name}");
            Ok(Some(LoginLocation::By { program, server: server.to_owned(), otherwise: None }))
        };
        let in_file = |registry| Credentials::in_docker(text, registry);
        assert_eq!(in_file("docker.io"), password("me", "a:b"));
        assert_eq!(in_file("host:5000"), password("me", "p"));
        assert_eq!(in_file("azure.example"), Ok(Some(Credentials::Identity("t".to_owned()))));
        assert_eq!(in_file("token.example"), in_file("azure.example"));
        let both = find("host:5000");
        assert!(matches!(both, Ok(Some(LoginLocation::By { otherwise: Some(_), .. }))), "{both:?}");
        assert_eq!(find("other.example"), by("pass", "other.example"));
        assert_eq!(find("kept.example"), by("pass", "https://kept.example/v2/"));
        assert_eq!(find("gcr.example"), by("gcloud", "gcr.example"));
        let hub = LoginLocation::find(r#"{"credsStore": "pass"}"#, "docker.io");
        assert_eq!(hub, by("pass", "https://index.docker.io/v1/"));
        assert!(LoginLocation::find(r#"{"credsStore": "../sh"}"#, "x").is_err());
        assert!(LoginLocation::find("auths", "x").is_err());
        let misplaced = LoginLocation::find(r#"{"auths": {"x": "c2VjcmV0"}}"#, "x");
        assert!(misplaced.is_err_and(|why| why.contains("line 1") && !why.contains("c2Vj")));
        assert_eq!(LoginLocation::find("\u{feff}{}", "x"), Ok(None));
        assert!(!format!("{:?}", find("host:5000")).contains("\"p\""));
    }

    #[test(one_thread)]
    async fn the_file_of_docker_is_decoded_like_other_text_files() {
        let dir = tempfile::tempdir().expect("a directory");
        let config = dir.path().join("config.json");
        let read = async |bytes: Vec<u8>| {
            std::fs::write(&config, bytes).expect("written");
            Credentials::of_docker(&config, dir.path(), "host", Duration::from_secs(1)).await
        };
        let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        // The helper does not exist, so the login in the file is used.
        let text =
            r#"{"auths": {"host": {"username": "me", "password": "p"}}, "credsStore": "absent"}"#;
        let login = Credentials::Password { user: "me".to_owned(), password: "p".to_owned() };
        assert_eq!(read(wide(&format!("\u{feff}{text}"))).await, Ok(Some(login)));
        for (bytes, expected) in [
            (wide(text), "line 1: a NUL byte"),
            (b"{\n\"caf\xe9\": 1}".to_vec(), "line 2: the byte 0xe9 is not UTF-8"),
        ] {
            let why = read(bytes).await.expect_err(expected);
            assert!(why.starts_with(expected), "{why}");
        }
    }
}
