//! Changes of accounts, credentials, roles and grants. The leader has checked the caller's rights; this module
//! only keeps the table consistent.

use std::sync::Arc;

use swarm_model::access::{Access, AccessEdit, Credential, Grant, Grantee};
use swarm_model::event::{Action, Subject};
use swarm_model::outcome::{Outcome, Rejection};

use super::{Change, DONE};

/// Maximum number of credentials of one account.
const CREDENTIALS_MAX: usize = 256;

impl Change<'_> {
    pub(super) fn edit_access(&mut self, edit: &AccessEdit) -> Outcome {
        let what = check(&self.view.access, edit).map_err(|reason| Rejection::Access { reason })?;
        Arc::make_mut(&mut self.view.access).apply(edit);
        let cluster = self.view.cluster.as_ref().map(|it| it.id.to_string()).unwrap_or_default();
        self.emit(Subject::Cluster, Action::Update, &cluster, &[("access", what)]);
        DONE
    }
}

/// Describes `edit` for its event, or says why it does not fit `access`.
fn check(access: &Access, edit: &AccessEdit) -> Result<String, String> {
    let gone = |what: &str| format!("the {what} no longer exists");
    let account = |id| access.accounts().get(id).map(|it| &it.name).ok_or_else(|| gone("account"));
    let credential = |id| access.credentials().get(id).ok_or_else(|| gone("credential"));
    let grant = |it: &Grant| {
        let place = it.namespace.as_ref().map(|it| format!(" in {it}")).unwrap_or_default();
        format!("grant of {} to {}{place}", it.role.name, access.subject(it.to.clone()))
    };
    Ok(match edit {
        AccessEdit::AddAccount(new) => {
            if access.account_named(&new.name).is_some() || account(&new.id).is_ok() {
                return Err(format!("{} already exists", new.name));
            }
            format!("create {}", new.name)
        }
        AccessEdit::RemoveAccount(id) => format!("remove {}", account(id)?),
        AccessEdit::AddCredential(Credential { id, account: holder, digest, parent, .. }) => {
            let name = account(holder)?;
            parent.as_ref().map(credential).transpose()?;
            if access.credential_with(digest).is_some() || credential(id).is_ok() {
                return Err("this token or key is already registered".to_owned());
            }
            if access.credentials_of(*holder).count() >= CREDENTIALS_MAX {
                return Err(format!("{name} has {CREDENTIALS_MAX} credentials: remove some first"));
            }
            format!("create credential {id} of {name}")
        }
        AccessEdit::RemoveCredential(id) => {
            format!("remove credential {id} of {}", account(&credential(id)?.account)?)
        }
        AccessEdit::KeepHome(id, home) => format!("keep {} in {home}", account(id)?),
        AccessEdit::PutRole(role, _) => format!("store role {}", role.name),
        AccessEdit::RemoveRole(role) => format!("remove role {}", role.name),
        AccessEdit::AddGrant(new) => {
            if let Grantee::Account(id) = &new.to {
                account(id)?;
            }
            let is_same = |it: &Grant| *it == Grant { id: it.id, ..new.clone() };
            if access.grants().contains_key(&new.id)
                || access.grants_of(new.to.clone()).any(is_same)
            {
                return Err(format!("the {} already exists", grant(new)));
            }
            format!("create {}", grant(new))
        }
        AccessEdit::RemoveGrant(id) => {
            format!("remove {}", grant(access.grants().get(id).ok_or_else(|| gone("grant"))?))
        }
    })
}
