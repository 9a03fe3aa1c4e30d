//! The operations on configs, secrets and the other kinds of named objects.

use swarm_access::Need::Right;
use swarm_access::resources::*;
use swarm_model::kind::Kind;
use swarm_model::meta::Version;
use swarm_model::object::ObjectSpec;

use super::table::operations;
use crate::objects::{self, ObjectEntry};
use crate::serving::answer::{created, ok};
use crate::serving::request::{BODY_MAX, GUARD};
use crate::types::*;

operations! {
    fn routes(kind: Kind) |path, query, body|

    GET "/v1/{kind}s" ["filters", "stale"], Right(LIST, of_kind(kind)) => ok;
    fn objects(
        kind: Kind = kind, filters: Option<&'a str> = query.text("filters"),
    ) -> Vec<ObjectEntry> = objects::list;

    GET "/v1/{kind}s/{ref}" ["stale"], Right(GET, of_kind(kind)) => ok;
    fn object(kind: Kind = kind, reference: &'a str = path) -> ObjectEntry = objects::inspect;

    POST "/v1/{kind}s/create" [GUARD], Right(CREATE, of_kind(kind)) => created;
    fn create_object(
        kind: Kind = kind, spec: ObjectSpec = objects::parse(kind, &body.bytes(BODY_MAX).await?)?,
    ) -> Written = objects::create;

    POST "/v1/{kind}s/{ref}/update" ["version", GUARD], Right(UPDATE, of_kind(kind)) => ok;
    fn update_object(
        kind: Kind = kind,
        reference: &'a str = path,
        version: Option<Version> = query.version()?,
        spec: ObjectSpec = objects::parse(kind, &body.bytes(BODY_MAX).await?)?,
    ) -> Written = objects::update;

    DELETE "/v1/{kind}s/{ref}" [GUARD], Right(DELETE, of_kind(kind)) => ok;
    fn remove_object(kind: Kind = kind, reference: &'a str = path) -> Written = objects::remove;
}
