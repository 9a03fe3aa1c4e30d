//! The table of roles and actions, and filtered views. The tests of the native API cover whole requests.

use std::sync::Arc;

use swarm_model::config::ConfigSpec;
use swarm_model::fnv;
use swarm_model::id::ObjectId;
use swarm_model::meta::Meta;
use swarm_model::object::Object;
use swarm_model::owner::Owner;
use swarm_model::resource::ResourceKey;
use swarm_model::view::View;

use swarm_access::resources::{ALL, CREATE, DELETE, GET, LIST, UPDATE};
use swarm_access::{Action, Caller, Filter, Lens, Rights, Selection, roles};

#[test]
fn built_in_roles_allow_what_the_table_says() {
    let verbs = [GET, LIST, CREATE, UPDATE, DELETE];
    let mut table =
        format!("| resource | group | {} |\n|{}\n", verbs.join(" | "), "---|".repeat(7));
    for resource in ALL {
        let weakest = verbs.map(|verb| {
            let action = Action::new(verb, *resource, None);
            let found =
                roles::all().iter().find(|(_, rules)| rules.iter().any(|it| action.matches(it)));
            found.expect("admin allows everything").0
        });
        table +=
            &format!("| `{}` | {} | {} |\n", resource.name, resource.group, weakest.join(" | "));
    }
    let page = std::fs::read_to_string("../../docs/design/access.md").expect("the page exists");
    assert!(page.contains(&table), "the table should be:\n{table}");
}

fn of_root(selection: Selection) -> Lens {
    let (view, node, now) = Default::default();
    let rights = Rights::of(&view, node, &Caller::Owner { uid: 0 }, now);
    Lens::readable(&rights.expect("root needs no credential"), selection)
}

fn config(number: u64, is_owned: bool) -> Object {
    let name = format!("c{number}").parse().expect("valid");
    let mut spec = ConfigSpec::new(name, Default::default(), vec![1].into());
    spec.namespace = match number % 3 {
        0 => "default",
        1 => "shop",
        _ => "shop2",
    }
    .parse()
    .expect("valid");
    if is_owned {
        spec.owner = Owner::of(&ResourceKey::new("ConfigMap", spec.namespace.as_str(), "c"));
    }
    Object { id: ObjectId::from_raw(number.into()), meta: Meta::default(), spec: spec.into() }
}

#[test]
fn a_filter_that_follows_changes_equals_a_new_one() {
    for selection in [Selection::Global, Selection::One("shop".parse().expect("valid"))] {
        let lens = of_root(selection);
        let (mut filter, mut view) = (Filter::new(lens.clone()), View::default());
        for step in 0..3000u32 {
            let drawn = fnv::hash64(step.to_le_bytes()) >> 8;
            match step % 4 {
                0 => drop(view.remove_object(ObjectId::from_raw((drawn % 900).into()))),
                _ => view.put_object(config(drawn % 900, step % 101 == 0)),
            }
            if step % 7 == 0 {
                let whole = Arc::new(view.clone());
                let (followed, new) =
                    (filter.advance(whole.clone()), Filter::new(lens.clone()).advance(whole));
                assert!(followed.objects.iter().eq(&new.objects), "step {step}");
                assert!(followed.object_names.iter().eq(&new.object_names), "step {step}");
            }
        }
    }
}

#[test]
fn an_administrator_needs_no_filter_until_an_object_is_confined() {
    let (lens, mut view) = (of_root(Selection::Global), View::default());
    view.put_object(config(0, false));
    view.put_object(config(1, true));
    assert!(lens.hides_nothing(&view));
    view.put_object(config(2, false));
    assert!(!lens.hides_nothing(&view));
    view.remove_object(ObjectId::from_raw(2));
    assert!(lens.hides_nothing(&view));
}
