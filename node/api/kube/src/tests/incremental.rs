//! A write translates and depends on only the objects that it touches, with the same result as if it read all.

use super::{State, apply, object, request, web};
use crate::names::hash;
use crate::translate::translate_also;
use crate::{Changes, Request, former, translate};
use swarm_model::edit::Query;
use swarm_model::resource::ResourceSpec;

/// A Deployment, a Service and a ConfigMap. All applications share the label `a`, which sorts first.
fn application(name: &str) -> [String; 3] {
    let pods =
        web("ports: [{name: http, containerPort: 81}], envFrom: [{configMapRef: {name: web}}]", "");
    let front = "spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}]}";
    [pods, object("Service", "web", front), object("ConfigMap", "web", "data: {A: a}")]
        .map(|it| it.replace("{app:", "{a: all, app:").replace("web", name))
}

fn planned(state: &State, text: &str) -> Changes {
    let request = Request { may_wait: true, ..request(text).expect("is read") };
    translate(&request, &state.view()).expect("is valid")
}

#[test]
fn a_write_reads_as_much_among_200_applications_as_among_2() {
    let read = |count: usize| {
        let mut state = State::default();
        for part in (0..count).collect::<Vec<_>>().chunks(100) {
            apply(
                &mut state,
                &part.iter().flat_map(|at| application(&format!("app{at:03}"))).collect::<String>(),
            );
        }
        let view = state.view();
        let found = |query: &Query| match query {
            Query::Link(link) => view.resources.linked(link).count(),
            Query::Kind { kind, namespace } => {
                view.resources.of_kind(kind, namespace.as_deref()).count()
            }
            Query::Resource(_) | Query::Owned(_) | Query::Named(..) => 1,
        };
        ["new", "app001"].map(|name| {
            application(name)
                .map(|text| planned(&state, &text).premises.keys().map(found).sum::<usize>())
        })
    };
    assert_eq!(read(2), read(200));
}

#[test]
fn a_write_is_outdated_only_by_what_it_depends_on() {
    let [pods, front, settings] = application("shop");
    let mut state = State::default();
    apply(&mut state, &(application("first").concat() + &settings));
    let holds = |text: &str, other: &str| {
        let (premises, mut state) = (planned(&state, text).premises, state.clone());
        apply(&mut state, other);
        premises.iter().all(|(query, digest)| state.view().digest(query) == *digest)
    };
    assert!(
        holds(&pods, &application("other").concat())
            && holds(&front, &application("other").concat())
    );
    assert!(
        !holds(&pods, &pods.replace("Deployment", "ReplicaSet")),
        "both need the service `shop`"
    );
    assert!(holds(&pods, &settings.replace("A: a", "A: b")), "the node reads the values");
    assert!(
        !holds(&pods, &front) && !holds(&front, &pods),
        "each would miss the other's named port"
    );
}

fn variants() -> Vec<String> {
    let mount = |source: &str| {
        web(
            "volumeMounts: [{name: v, mountPath: /v}]",
            &format!("volumes: [{{name: v, {source}}}]"),
        )
    };
    let of = |version: &str, kind, fields: &str| object(kind, "web", fields).replace("v1", version);
    let pod = |app: &str| {
        object(
            "Pod",
            &format!("p, labels: {{app: {app}}}"),
            "spec: {containers: [{name: c, image: i}]}",
        )
    };
    let mut all = vec![
        mount("persistentVolumeClaim: {claimName: web}"),
        mount("secret: {secretName: web}"),
        mount("projected: {sources: [{configMap: {name: web}}, {secret: {name: web}}]}"),
        web("env: [{name: A, valueFrom: {configMapKeyRef: {name: web, key: A}}}]", ""),
        web("ports: [{name: http, containerPort: 82}], envFrom: [{secretRef: {name: web}}]", ""),
        pod("web"),
        pod("other"),
        of("v1", "Service", "spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}]}"),
        of("v1", "ConfigMap", "data: {A: b}"),
        of("v1", "Secret", "stringData: {a: b}"),
        of("v1", "Secret", "stringData: {c: d}"),
        of("v1", "PersistentVolumeClaim", "spec: {storageClassName: web}"),
        of("v1", "PersistentVolume", "spec: {storageClassName: web, hostPath: {path: /srv}}"),
        of("storage.k8s.io/v1", "StorageClass", "provisioner: p, reclaimPolicy: Retain"),
        of("policy/v1", "PodDisruptionBudget", "spec: {minAvailable: 1, selector: {}}"),
        of(
            "policy/v1",
            "PodDisruptionBudget",
            "spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}",
        ),
        of(
            "autoscaling/v1",
            "HorizontalPodAutoscaler",
            "spec: {maxReplicas: 4, scaleTargetRef: {kind: Deployment, name: web}}",
        ),
    ];
    all.extend(application("web"));
    all
}

#[test]
fn translating_all_objects_adds_nothing_to_a_change() {
    let (all, mut state, mut accepted) =
        (variants(), State::default(), std::collections::BTreeSet::new());
    for step in 0..1500 {
        let draw = usize::try_from(hash(&format!("{step} draw")) >> 40).expect("is small");
        let text = &all[draw % all.len()];
        let request = Request {
            delete: draw / all.len() % 4 == 0,
            may_wait: true,
            ..request(text).expect("is read")
        };
        let (view, keys) =
            (state.view(), state.resources.all().keys().map(|it| (**it).clone()).collect());
        let (part, whole) = (translate(&request, &view), translate_also(&request, &view, keys));
        let essence = |it: &Changes| {
            format!("{:?}", (&it.objects, &it.services, &it.removed, &it.resources, &it.warnings))
        };
        assert_eq!(part.as_ref().map(essence), whole.as_ref().map(essence), "step {step}: {text}");
        if let Ok(changes) = part {
            state.store(&changes);
            accepted.extend((!request.delete).then_some(text));
        }
        if step % 100 == 0 {
            state = State::default();
        }
    }
    assert_eq!(accepted.len(), all.len(), "each variant was applied");
}

#[test]
fn records_for_older_members_are_the_configs_that_the_migration_reads() {
    let text =
        application("web").concat().replace("metadata: {name", "metadata: {namespace: shop, name");
    let mut state = State::default();
    let expected = planned(&state, &text).resources;
    state.store(&former::lower(&state.view(), planned(&state, &text)).expect("has free names"));
    assert!(state.resources.all().is_empty() && state.services[0].namespace.is_default());
    assert!(state.objects.iter().any(|it| it.name().as_str() == "kube.deployment.web.shop"));
    let read: Vec<_> = former::resources(&state.view()).into_iter().map(|(_, it)| it).collect();
    assert_eq!(
        read,
        Vec::from_iter(expected.into_iter().map(|it| ResourceSpec { body: "".into(), ..it }))
    );
}
