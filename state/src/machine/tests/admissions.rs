//! Verdicts of the leader that other commands overtake.

use swarm_model::edit::Edit;
use swarm_model::epoch::{Epoch, Recovery};
use swarm_model::namespace::Namespace;
use swarm_model::tenant::{Admission, Amounts, Charge, NamespaceEdit, NamespaceSpec, Tenant};

use super::*;

fn shop() -> Namespace {
    "shop".parse().unwrap()
}

fn tasks(tasks: u64) -> Amounts {
    Amounts { tasks, ..Amounts::default() }
}

impl Log {
    fn edit_shop(&mut self, edit: impl FnOnce(NamespaceSpec) -> NamespaceEdit) {
        let edit = edit(NamespaceSpec { name: shop(), ..NamespaceSpec::default() });
        self.apply(Op::EditAll { edits: vec![Edit::Namespace(Box::new(edit))] }).unwrap();
    }

    /// Admits one task now, with room for `slack` others.
    fn verdict(&self, slack: u64) -> Admission {
        let all = &self.machine.view().namespaces;
        let (version, seen) = (
            all.get(&shop()).unwrap().version,
            all.charged.get(&shop()).copied().unwrap_or_default(),
        );
        let charge =
            Charge { namespace: shop(), version, growth: tasks(1), seen, slack: tasks(slack) };
        Admission::Granted { charges: vec![charge], services: Vec::new(), objects: Vec::new() }
    }

    fn create_in_shop(&mut self, id: u128, admission: Option<&Admission>) -> Outcome {
        let spec = Box::new(ServiceSpec { namespace: shop(), ..*spec(&format!("s{id}"), 1) });
        let command = Command {
            request: Some(RequestId::from_raw(id)),
            at: Timestamp::default(),
            actor: Actor { uid: Some(0), ..Actor::default() },
            op: Op::CreateService { id: ServiceId::from_raw(id), spec },
            if_revision: None,
            admission: admission.cloned().map(Box::new),
        };
        self.next += 1;
        self.machine.apply(Revision(self.next), TERM, &command).0
    }
}

#[test]
fn verdicts_on_one_view_share_its_room_also_across_a_snapshot() {
    let mut log = Log::with_cluster();
    log.edit_shop(NamespaceEdit::Create);
    let verdict = log.verdict(1);
    let first = log.create_in_shop(1, Some(&verdict)).unwrap();
    log.create_in_shop(2, Some(&verdict)).unwrap();
    let restored = Machine::restore(&log.machine.snapshot().unwrap()).unwrap();
    assert_eq!(restored.view(), log.machine.view());
    log.machine = restored;
    assert_eq!(log.create_in_shop(3, Some(&verdict)), Err(Rejection::NotAdmitted));
    assert_eq!(
        log.create_in_shop(1, Some(&Admission::Refused)),
        Ok(first),
        "a retry gets its first answer"
    );
    assert_eq!(log.machine.view().quota_used(&shop()).tasks, 2);
    log.create_in_shop(3, Some(&log.verdict(0))).expect("the refusal is not remembered");
}

#[test]
fn a_verdict_ends_with_the_settings_on_which_it_rests() {
    let mut log = Log::with_cluster();
    log.edit_shop(NamespaceEdit::Create);
    assert_eq!(log.create_in_shop(1, None), Err(Rejection::NotAdmitted));
    let verdict = log.verdict(9);
    log.edit_shop(|it| NamespaceEdit::Remove(it.name));
    assert_eq!(log.create_in_shop(1, Some(&verdict)), Err(Rejection::NotAdmitted));
    log.edit_shop(NamespaceEdit::Create);
    assert_eq!(log.create_in_shop(1, Some(&verdict)), Err(Rejection::NotAdmitted));
    assert_eq!(log.machine.view().namespaces.tenant(&shop()), Some(Tenant(2)));
}

#[test]
fn a_recovery_skips_the_numbers_of_forgotten_tenants() {
    let (mut log, mut epoch) = (Log::with_cluster(), Epoch::FIRST);
    for expected in [101, 202] {
        (log.next, epoch) = (log.next + 1, epoch.next(1));
        let founder = *log.machine.view().nodes.keys().next().unwrap();
        let recovery = Recovery { epoch, founder, joins: None, lost: [].into() };
        log.machine.recover(Revision(log.next), Timestamp::default(), &recovery).unwrap();
        log.edit_shop(NamespaceEdit::Create);
        assert_eq!(log.machine.view().namespaces.tenant(&shop()), Some(Tenant(expected)));
        log.edit_shop(|it| NamespaceEdit::Remove(it.name));
    }
}
