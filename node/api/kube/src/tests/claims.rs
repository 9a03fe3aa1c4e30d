//! PersistentVolumeClaims whose volumes were removed, or are being deleted. A *released* volume is one whose claim
//! was deleted. The cluster removes such a volume when nothing uses it any more.

use super::*;
use crate::RELEASED_LABEL;

fn claim() -> String {
    object("PersistentVolumeClaim", "files", "spec: {}")
}

#[test]
fn claim_gets_a_new_volume_after_its_own_was_removed() {
    let mut state = State::default();
    apply(&mut state, &claim());
    state.objects.retain(|it| it.kind() != Kind::Volume);
    let changes = apply(&mut state, &object("ConfigMap", "other", "data: {}"));
    assert!(changes.objects.iter().any(|it| it.kind() == Kind::Volume));
}

#[test]
fn released_volume_returns_to_its_claim_but_never_goes_to_a_new_one() {
    let mut state = State::default();
    apply(&mut state, &claim());
    let volume =
        state.objects.iter_mut().find(|it| it.kind() == Kind::Volume).expect("is declared");
    volume.labels_mut().insert(RELEASED_LABEL.to_owned(), String::new());
    let mut without_claim = State { objects: vec![volume.clone()], ..State::default() };
    let refused = change(&mut without_claim, &request(&claim()).expect("is read"));
    assert!(
        refused
            .expect_err("a new claim cannot take over a released volume")
            .contains("is still being deleted")
    );
    let claimed = "volumes: [{name: data, persistentVolumeClaim: {claimName: files}}]";
    let user = web("volumeMounts: [{name: data, mountPath: /data}]", claimed);
    let refused = change(&mut state, &request(&user).expect("is read"));
    assert!(
        refused
            .expect_err("a workload cannot use a released volume")
            .contains("is still being deleted")
    );
    let is_released =
        |state: &State| state.objects.iter().any(|it| it.labels().contains_key(RELEASED_LABEL));
    apply(&mut state, &object("ConfigMap", "other", "data: {}"));
    assert!(is_released(&state));
    assert!(apply(&mut state, &claim()).warnings[0].reason.contains("cancelled"));
    assert!(!is_released(&state));
}
