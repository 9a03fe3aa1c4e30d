//! Where the pods of a workload run.

use swarm_model::placement::Placement;

use super::draft::Pod;
use crate::cursor::Cursor;
use crate::names::HOSTNAME;
use crate::object_index::pod_labels;
use crate::selector::selects;

const ROLE: &str = "node.role";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

impl Pod<'_> {
    pub(super) fn placement(&self) -> Placement {
        let spec = &self.spec;
        let (mut required, mut preferred) = (Vec::new(), Vec::new());
        let scheduler = spec.get("schedulerName");
        if !matches!(scheduler.str(), "" | "default-scheduler") {
            scheduler.refuse("not supported: there is one scheduler");
        }
        let name = spec.get("nodeName");
        let names = name.non_empty().map(|_| (HOSTNAME, name.clone()));
        for (label, at) in spec.get("nodeSelector").fields().into_iter().chain(names) {
            required.extend(
                rules(&at, label, "In", &[at.str()]).into_iter().map(|it| (it, at.clone())),
            );
        }
        let affinity = spec.get("affinity.nodeAffinity");
        for selector in self.volume_affinities.iter().chain([&affinity.get(REQUIRED)]) {
            let terms = selector.get("nodeSelectorTerms").items();
            terms.get(1).inspect(|it| {
                it.refuse("not supported: use a single term; alternatives are not possible")
            });
            required.extend(
                terms.iter().flat_map(|at| term(at).into_iter().map(|it| (it, at.clone()))),
            );
        }
        for at in affinity.get(PREFERRED).items() {
            match &term(&at.get("preference"))[..] {
                [rule] => {
                    preferred.push((format!("affinity={rule}:{}", at.get("weight").str()), at))
                }
                _ => at.warn("has no effect: a preference must have exactly one rule"),
            }
        }
        let mut placement = Placement::default();
        for (label, at) in self.spread(&mut placement) {
            // Spreading by host name needs no preference: pods are always spread over the nodes.
            preferred
                .extend((label != HOSTNAME).then(|| (format!("spread={}", attribute(label)), at)));
        }
        for (rule, at) in required {
            placement
                .constraints
                .extend(rule.parse().map_err(|error| at.refuse(format!("{error}"))));
        }
        for (rule, at) in preferred {
            placement
                .preferences
                .extend(rule.parse().map_err(|error| at.refuse(format!("{error}"))));
        }
        placement
    }

    /// Returns the node labels that the pods are spread over. Also limits the pods to one per node, if their
    /// anti-affinity requires it.
    fn spread(&self, placement: &mut Placement) -> Vec<(&str, Cursor<'_>)> {
        let mut labels = Vec::new();
        for at in self.spec.get("topologySpreadConstraints").items() {
            if at.get("whenUnsatisfiable").str() == "DoNotSchedule" {
                at.get("whenUnsatisfiable")
                    .warn("pods are spread evenly if possible, but are scheduled in any case");
            }
            labels.push((at.get("topologyKey").str(), at));
        }
        let apart = self.spec.get("affinity.podAntiAffinity");
        let is_own =
            |term: &Cursor<'_>| selects(&term.get("labelSelector"), &pod_labels(&self.root));
        for at in apart.get(REQUIRED).items() {
            if is_own(&at) && at.get("topologyKey").str() == HOSTNAME {
                placement.max_replicas_per_node = 1;
            } else {
                at.refuse(format!(
                    "not supported: only pods of the same workload are kept apart, by {HOSTNAME}"
                ));
            }
        }
        for at in apart.get(PREFERRED).items().iter().map(|it| it.get("podAffinityTerm")) {
            match is_own(&at) {
                true => labels.push((at.get("topologyKey").str(), at)),
                false => at.warn("has no effect: only pods of the same workload are kept apart"),
            }
        }
        labels
    }
}

/// The node attribute that corresponds to a Kubernetes node label.
fn attribute(label: &str) -> String {
    match label.strip_prefix("beta.").unwrap_or(label) {
        HOSTNAME | "metadata.name" => "node.hostname".to_owned(),
        "kubernetes.io/os" => "node.platform.os".to_owned(),
        "kubernetes.io/arch" => "node.platform.arch".to_owned(),
        "node-role.kubernetes.io/control-plane" | "node-role.kubernetes.io/master" => {
            ROLE.to_owned()
        }
        _ => format!("node.labels.{label}"),
    }
}

/// The constraints for the expressions of a node selector term.
fn term(term: &Cursor<'_>) -> Vec<String> {
    let all = [term.get("matchExpressions").items(), term.get("matchFields").items()].concat();
    let of = |at: &Cursor<'_>| {
        rules(at, at.get("key").str(), at.get("operator").str(), &at.get("values").texts())
    };
    all.iter().flat_map(of).collect()
}

/// The constraints for one expression.
fn rules(at: &Cursor<'_>, label: &str, operator: &str, values: &[&str]) -> Vec<String> {
    let attribute = attribute(label);
    let written = values.iter().flat_map(|value| match (*value, attribute.as_str()) {
        ("", _) => vec!["''"],
        ("amd64", "node.platform.arch") => vec!["amd64", "x86_64"],
        ("arm64", "node.platform.arch") => vec!["arm64", "aarch64"],
        (value, _) => vec![value],
    });
    let values: Vec<&str> = written.collect();
    match (operator, &values[..]) {
        ("In" | "Exists", _) if attribute == ROLE => vec![format!("{ROLE}==manager")],
        ("NotIn" | "DoesNotExist", _) if attribute == ROLE => vec![format!("{ROLE}!=manager")],
        ("In", [value]) => vec![format!("{attribute}=={value}")],
        ("In", _) => vec![format!("{attribute} in {}", values.join(","))],
        ("NotIn", _) => values.iter().map(|value| format!("{attribute}!={value}")).collect(),
        ("Gt", [value]) => vec![format!("{attribute}>{value}")],
        ("Lt", [value]) => vec![format!("{attribute}<{value}")],
        _ => {
            at.refuse(format!(
                "not supported: {operator} with these values; name the values with In or NotIn"
            ));
            Vec::new()
        }
    }
}
