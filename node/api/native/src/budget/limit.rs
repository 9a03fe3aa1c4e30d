//! How many values one request may have.

use swarm_access::Action;
use swarm_access::resources::CREATE;
use swarm_gate::Pass;
use swarm_manifest::weight::Weight;
use swarm_model::resource::ResourceKey;

use crate::errors::ApiError;

/// The limits of a [`Weight`], in MiB.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limit {
    structure: usize,
    /// Aliases make the text larger than its body.
    text: usize,
}

impl Limit {
    /// The limit of most callers. A patch of such an object holds ten copies of its values.
    pub(super) const LEAST: Self = Self { structure: 8, text: 8 };
    /// The limit of a caller who may create CustomResourceDefinitions, which are the largest real objects.
    const TRUSTED: Self = Self { structure: 128, text: 96 };

    pub(crate) fn of(pass: &Pass) -> Self {
        let define = Action::on_key(CREATE, &ResourceKey::new("CustomResourceDefinition", "", ""));
        if pass.party().is_none() || pass.rights().allows(&define) {
            Self::TRUSTED
        } else {
            Self::LEAST
        }
    }

    pub(crate) fn check(self, weight: Weight) -> Result<(), ApiError> {
        let (Weight { values, maps, text }, most) = (weight, self.structure);
        let why = if weight.structure() > most << 20 {
            format!(
                "{values} values, {maps} of them maps, take more memory than the limit of {most} MiB"
            )
        } else if text > self.text << 20 {
            format!("the text, with any aliases, is over the limit of {} MiB", self.text)
        } else {
            return Ok(());
        };
        Err(ApiError::too_large(why))
    }
}
