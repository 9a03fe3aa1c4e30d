//! The service account of a pod.

use swarm_model::access::identity::{
    DEFAULT_ACCOUNT, IdentitySpec, Projected, Projection, RUNS_AS, TokenMount,
};
use swarm_model::inputs::SourceSpec;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::task_template::TaskTemplate;

use super::draft::Pod;
use crate::cursor::Cursor;
use crate::fingerprint::Fingerprint;
use crate::names::Key;
use crate::pod_template::template;

/// The ConfigMap in which Kubernetes publishes the CA of its API.
const ROOT_CA: &str = "kube-root-ca.crt";
const AUTOMOUNT: &str = "automountServiceAccountToken";

pub(super) fn named<'a>(spec: &Cursor<'a>) -> Option<&'a str> {
    spec.get("serviceAccountName").non_empty().or(spec.get("serviceAccount").non_empty())
}

/// The link that tells the gate the account of a workload that has no service yet.
pub(crate) fn link(root: &Cursor<'_>) -> Option<String> {
    let spec = template(root).get("spec");
    let sources =
        spec.get("volumes").items().into_iter().flat_map(|it| it.get("projected.sources").items());
    let is_projected =
        sources.flat_map(|it| it.fields()).any(|(kind, _)| kind == "serviceAccountToken");
    let may_get_token = is_projected || spec.get(AUTOMOUNT).flag() != Some(false);
    spec.get("containers").given().filter(|_| may_get_token)?;
    Some(format!("{RUNS_AS}{}", named(&spec).unwrap_or(DEFAULT_ACCOUNT)))
}

/// Pods gain or lose their token only with a new pod template. Neither an upgrade nor a change of the
/// ServiceAccount replaces them.
pub(crate) fn keep_token(old: &TaskTemplate, new: &mut TaskTemplate) {
    let Some(now) = Fingerprint::of(new) else { return };
    if Fingerprint::of(old).is_some_and(|before| before.hash == now.hash)
        && let RuntimeSpec::Container(container) = &mut new.runtime
    {
        // The same goes for all else that the translation takes from unrelated objects.
        if let Some((old, new)) = old.inputs().zip(container.inputs.as_mut()) {
            new.logins.clone_from(&old.logins);
        }
        if old.inputs().is_some() {
            new.placement.neighbours.clone_from(&old.placement.neighbours);
        }
        container.identity = match (old.identity(), container.identity.take()) {
            (Some(old), Some(new)) if old.account == new.account => {
                Some(IdentitySpec { token: old.token, ..new })
            }
            (Some(old), new) => new.or_else(|| Some(old.clone())),
            (None, new) => new.filter(|it| !it.projections.is_empty()),
        };
    }
}

impl<'a> Pod<'a> {
    /// The Secrets for pulling images: those of the pod, or else those of its account.
    pub(super) fn logins(&self) -> Vec<SourceSpec> {
        let key = Key::new(
            "ServiceAccount",
            &self.root.key().namespace,
            named(&self.spec).unwrap_or(DEFAULT_ACCOUNT),
        );
        let own = Some(self.spec.get("imagePullSecrets")).filter(|it| !it.is_empty());
        let all = own.or_else(|| Some(self.world.get(&key)?.get("imagePullSecrets")));
        let names = all.iter().flat_map(Cursor::items).filter_map(|it| it.get("name").non_empty());
        names.map(|it| SourceSpec { kind: "Secret".to_owned(), name: it.to_owned() }).collect()
    }

    pub(super) fn identity(&mut self) -> Option<IdentitySpec> {
        let (named, projections) = (named(&self.spec), std::mem::take(&mut self.projections));
        let account = named.unwrap_or(DEFAULT_ACCOUNT);
        let key = Key::new("ServiceAccount", &self.root.key().namespace, account);
        let automount =
            self.spec.get(AUTOMOUNT).flag().or_else(|| self.world.get(&key)?.get(AUTOMOUNT).flag());
        let token = match (automount, named) {
            (Some(false), _) if projections.is_empty() => return None,
            (Some(false), _) => TokenMount::Never,
            (None, None) => TokenMount::IfGranted,
            (Some(true), _) | (None, Some(_)) => TokenMount::Always,
        };
        Some(IdentitySpec { account: account.to_owned(), token, api_socket: false, projections })
    }

    /// The path and the content of a source of files, if the pod's node provides it.
    pub(super) fn projection(&self, kind: &str, at: &Cursor<'a>) -> Option<Projection> {
        // The result must not change when the cluster stores its own ConfigMap of this name.
        let is_stored = || {
            self.is_older
                && self
                    .world
                    .get(&Key::new("ConfigMap", &self.root.key().namespace, ROOT_CA))
                    .is_some()
        };
        let (path, content) = match kind {
            "serviceAccountToken" => {
                let audience = at.get("audience").non_empty().map(str::to_owned);
                (at.get("path").str(), audience.map_or(Projected::Token, Projected::TokenFor))
            }
            "configMap"
                if at.get("name").str() == ROOT_CA
                    && !at.get("optional").is_true()
                    && !is_stored() =>
            {
                (
                    at.get("items").items().first().map_or("ca.crt", |it| it.get("path").str()),
                    Projected::Authority,
                )
            }
            _ => return None,
        };
        Some(Projection { target: path.to_owned(), content })
    }
}
