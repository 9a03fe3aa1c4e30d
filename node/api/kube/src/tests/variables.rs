//! The variables of containers.

use super::{change, container, object, request, service, web};
use crate::State;

#[test]
fn binary_data_does_not_become_variables() {
    let map = object("ConfigMap", "c", "data: {A: a}, binaryData: {store: '//4=', B: 'Yg=='}");
    let service = service(&(web("envFrom: [{configMapRef: {name: c}}]", "") + &map));
    assert_eq!(container(&service).program.env.keys().collect::<Vec<_>>(), ["A"]);
    let text = web("env: [{name: B, valueFrom: {configMapKeyRef: {name: c, key: B}}}]", "") + &map;
    let refused = change(&mut State::default(), &request(&text).expect("is read"));
    assert!(refused.is_err_and(|why| why.contains("is a key of binaryData")));
}
