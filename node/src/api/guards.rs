//! The description of the parameters that guard a change, for the OpenAPI document.
//!
//! The module `request` parses these parameters.

use utoipa::openapi::Required;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::{IntoParams, PartialSchema as _};

use super::request::{GUARD, VERSION};

/// `if-revision`, for changes that are based on a plan.
#[derive(Debug)]
pub(super) struct IfRevision;

impl IntoParams for IfRevision {
    fn into_params(_place: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        vec![number(
            GUARD,
            "refuse the change if specs, nodes or configs have changed since this revision",
        )]
    }
}

/// `version`, for changes that are based on one object.
#[derive(Debug)]
pub(super) struct IfVersion;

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
