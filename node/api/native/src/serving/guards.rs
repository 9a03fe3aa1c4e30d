//! Describes, for the OpenAPI document, the query parameters that make a change conditional.
//!
//! The module `request` parses these parameters.

use utoipa::openapi::Required;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::{IntoParams, PartialSchema as _};

use super::request::{GUARD, VERSION};

/// The parameter `if-revision`, for changes that the client has previewed at some revision, as with `swarm plan`.
#[derive(Debug)]
pub(crate) struct IfRevision;

impl IntoParams for IfRevision {
    fn into_params(_place: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        vec![number(
            GUARD,
            "refuse the change if specs, nodes or configs have changed since this revision",
        )]
    }
}

/// The parameter `version`, for changes to an object that the client has read before.
#[derive(Debug)]
pub(crate) struct IfVersion;

impl IntoParams for IfVersion {
    fn into_params(_place: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        vec![number(VERSION, "refuse the change if the object has a different version")]
    }
}

fn number(name: &str, description: &str) -> Parameter {
    ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Query)
        .required(Required::False)
        .description(Some(description))
        .schema(Some(u64::schema()))
        .build()
}
