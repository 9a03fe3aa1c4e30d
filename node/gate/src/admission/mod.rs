//! Judges a change of namespaces that have settings: applies it to a copy of the state, and checks the resulting
//! objects against policy and quota. That covers updates, rollbacks and translations alike. Pure.

mod quota;
mod standalone;
mod violations;

use swarm_model::command::{Command, Op};
use swarm_model::edit::Edit;
use swarm_model::meta::{Revision, Term};
use swarm_model::tenant::Admission;
use swarm_model::view::View;
use swarm_state::codec::{decode_command, encode_command};
use swarm_state::machine::{Machine, governed};

use crate::backend::ProposeError;
pub(crate) use violations::{check_users, frozen, of_guests, of_service, of_task};

/// Whether `op` has to be judged.
pub fn is_needed(view: &View, op: &Op) -> bool {
    matches!(op, Op::EditAll { edits } if edits.iter().any(|it| matches!(it, Edit::Namespace(_))))
        || !governed(view, op).is_empty()
}

/// The admission of `command` on the whole state `before`.
///
/// # Errors
/// The state machine's rejection, or [`ProposeError::Forbidden`] with all offending fields or amounts.
pub fn admit(before: &View, command: &Command, is_admin: bool) -> Result<Admission, ProposeError> {
    // Replicas apply the decoded command, in which released labels have become fields.
    let command = encode_command(command).and_then(|it| decode_command(&it));
    let command = command.map_err(|error| ProposeError::Forbidden { reason: error.to_string() })?;
    let mut machine = Machine::trial(before.clone());
    machine.apply(Revision(before.revision.0 + 1), Term::default(), &command).0?;
    let (after, forbidden) = (machine.view(), |reason| ProposeError::Forbidden { reason });
    let touched = violations::Touched::between(before, after, &command.op);
    touched.check(is_admin).map_err(forbidden)?;
    let mut charges = Vec::new();
    for namespace in &governed(before, &command.op) | &governed(after, &command.op) {
        charges.extend(quota::charge(before, after, &namespace).map_err(forbidden)?);
    }
    Ok(Admission::Granted {
        charges,
        services: touched
            .services
            .iter()
            .filter_map(|id| Some((*id, before.services.get(id)?.meta.version)))
            .collect(),
        objects: touched
            .objects
            .iter()
            .filter_map(|id| Some((*id, before.objects.get(id)?.meta.version)))
            .collect(),
    })
}
