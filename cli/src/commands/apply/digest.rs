//! `--if-digest`: refuses files that declare something other than at the time of their plan.
//!
//! A plan shows the digest, and plans get shared. The digest therefore leaves out the content of secrets, which
//! could otherwise be guessed from it.

use clap::Args;
use serde_json::{Value, json};
use swarm_fleet::render::Objects;
use swarm_kube::Object;
use swarm_model::fnv;
use swarm_native::types::ApplyRequest;

use crate::exit::{Exit, Failure};

// The option that ties a change to the files of its plan.
#[derive(Debug, Args)]
pub(crate) struct Digest {
    /// Refuse the change if the files declare something else than in the plan that shows this digest
    #[arg(long, value_name = "DIGEST")]
    if_digest: Option<String>,
}

impl Digest {
    /// The digest of a file in the native format. All three functions fail if the user expects another digest.
    pub(crate) fn of_native(&self, request: &ApplyRequest) -> Result<String, Failure> {
        let mut declared = json!(request);
        declared["Secrets"] =
            request.secrets.iter().map(|it| Value::from(it.name.as_str())).collect();
        self.check(&declared.to_string())
    }

    /// The digest of Kubernetes objects.
    pub(crate) fn of_manifests(&self, objects: &[Object]) -> Result<String, Failure> {
        let text = |it: &Object| match it.key.kind.as_str() {
            "Secret" => it.key.name.to_string(),
            _ => format!("{:?}", it.tree),
        };
        self.check(&objects.iter().map(text).collect::<String>())
    }

    /// The digest of a stack, with its variables replaced.
    pub(crate) fn of_stack(&self, objects: &Objects) -> Result<String, Failure> {
        match objects {
            Objects::Native(declared) => {
                let swarm_manifest::native::Declared {
                    configs,
                    secrets,
                    volumes,
                    networks,
                    services,
                } = declared.clone();
                self.of_native(&ApplyRequest {
                    configs,
                    secrets,
                    volumes,
                    networks,
                    services,
                    ..ApplyRequest::default()
                })
            }
            Objects::Kubernetes(objects) => self.of_manifests(objects),
            Objects::Settings(_) => self.check(""),
        }
    }

    fn check(&self, declared: &str) -> Result<String, Failure> {
        let digest = format!("{:08x}", fnv::hash32(declared.bytes()));
        if self.if_digest.as_ref().is_some_and(|expected| *expected != digest) {
            let message =
                "the files or their variables have changed since the plan: make a new plan";
            return Err(Failure::new(Exit::Outdated, message));
        }
        Ok(digest)
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::secret::SecretSpec;

    use super::*;

    #[test]
    fn the_digest_follows_everything_but_the_content_of_secrets() {
        let request = |config: &str, secret: &str| {
            let secret = json!({"Name": "key", "Data": secret});
            let secret: SecretSpec = swarm_native::json::from_value(&secret).expect("a secret");
            let config = swarm_native::json::from_value(&json!({"Name": "page", "Data": config}));
            ApplyRequest {
                configs: vec![config.expect("a config")],
                secrets: vec![secret],
                ..ApplyRequest::default()
            }
        };
        let planned = Digest { if_digest: None }.of_native(&request("YQ==", "YQ==")).ok();
        let guard = Digest { if_digest: planned.clone() };
        assert_eq!(guard.of_native(&request("YQ==", "Yg==")).ok(), planned);
        let refused = guard.of_native(&request("Yg==", "YQ==")).expect_err("another config");
        assert_eq!(refused.exit, Exit::Outdated);
    }
}
