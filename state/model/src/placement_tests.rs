//! Parsing of constraints and preferences, and the nodes that meet them.

use super::*;
use crate::fuzz::sample;

#[test]
fn constraints_are_parsed_and_printed_the_same() {
    for text in [
        "node.id==abc",
        "node.labels.zone!=a",
        "engine.labels.gpu==yes",
        "node.ip==127.0.0.1",
        "node.labels.zone in a,b",
        "node.labels.cores>4",
        "node.labels.cores<=4.5",
        "node.labels.a>b==c",
    ] {
        assert_eq!(text.parse::<Constraint>().map(|c| c.to_string()), Ok(text.to_owned()));
    }
    assert_eq!(
        "node.role == manager".parse::<Constraint>().map(|c| c.to_string()),
        Ok("node.role==manager".into())
    );
}

#[test]
fn bad_constraints_say_why() {
    let error = |text: &str| text.parse::<Constraint>().expect_err(text);
    assert!(matches!(error("node.id=abc"), ParsePlacementError::NoOperator(_)));
    assert!(matches!(error("color==red"), ParsePlacementError::UnknownAttribute(_)));
    assert!(matches!(error("node.labels.==a"), ParsePlacementError::UnknownAttribute(_)));
    assert!(matches!(error("node.id=="), ParsePlacementError::NoValue(_)));
    assert!(matches!(error("node.labels.zone in (,)"), ParsePlacementError::NoValue(_)));
    assert!(matches!(error("node.labels.cores>many"), ParsePlacementError::NotANumber(_)));
    assert!(matches!(error("node.labels.cores>"), ParsePlacementError::NotANumber(_)));
}

/// A worker at 10.1.2.3 in zone A with 8 cores, whose engine labels say that it has a GPU.
fn node() -> Node {
    let labels = [("zone", "A"), ("cores", "8")];
    let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let description = crate::node::NodeDescription {
        hostname: "alpha".to_owned(),
        os: "linux".to_owned(),
        arch: "x86_64".to_owned(),
        labels: [("gpu".to_owned(), "yes".to_owned())].into(),
        ..Default::default()
    };
    let mut node = sample::node(crate::id::NodeId::from_raw(1), crate::node::Role::Worker);
    (node.spec.labels, node.description) = (labels.into(), description);
    node.status.addr = "10.1.2.3:2377".to_owned();
    node
}

#[test]
fn a_constraint_compares_words_lists_numbers_and_networks() {
    let check = |text: &str, expect: bool| {
        let constraint: Constraint = text.parse().expect(text);
        assert_eq!(constraint.allows(&node()), expect, "{text}");
    };
    check("node.labels.zone==a", true);
    check("node.labels.zone!=a", false);
    check("node.labels.none!=a", true);
    check("node.labels.zone in (b, a)", true);
    check("node.labels.zone in b,c", false);
    check("node.labels.none in a", false);
    check("node.labels.cores > 7.5", true);
    check("node.labels.cores>8", false);
    check("node.labels.cores>=8", true);
    check("node.labels.cores < 8", false);
    check("node.labels.cores<=8", true);
    check("node.labels.zone>1", false);
    check("node.labels.none>1", false);
    check("node.ip==10.0.0.0/8", true);
    check("node.ip!=10.0.0.0/8", false);
    check("node.ip in 192.168.0.0/16,10.1.2.0/24", true);
    check("node.ip==10.1.2.4/32", false);
    check("node.ip==0.0.0.0/0", true);
    check("node.ip==10.0.0.0/99", false);
}

#[test]
fn ipv6_address_matches_in_any_notation() {
    let mut node = node();
    node.status.addr = "[fd00::1]:2377".to_owned();
    assert_eq!(NodeAttribute::Ip.of(&node).as_deref(), Some("fd00::1"));
    for (text, expect) in [
        ("node.ip==fd00::1", true),
        ("node.ip==FD00:0::1", true),
        ("node.ip==[fd00::1]", true),
        ("node.ip in 10.0.0.1,fd00::1", true),
        ("node.ip==fd00::/16", true),
        ("node.ip!=fd00::1", false),
        ("node.ip==fd00::2", false),
    ] {
        assert_eq!(text.parse::<Constraint>().expect(text).allows(&node), expect, "{text}");
    }
}

#[test]
fn each_attribute_is_the_nodes_own() {
    for (attribute, value, other) in [
        ("node.id", "0000000000000000000000001", "0000000000000000000000002"),
        ("node.hostname", "alpha", "beta"),
        ("node.role", "worker", "manager"),
        ("node.ip", "10.1.2.3", "10.1.2.4"),
        ("node.platform.os", "linux", "x86_64"),
        ("node.platform.arch", "x86_64", "linux"),
        ("node.labels.zone", "A", "yes"),
        ("engine.labels.gpu", "yes", "no"),
    ] {
        let allows = |rule: String| rule.parse::<Constraint>().expect(&rule).allows(&node());
        assert!(allows(format!("{attribute}=={value}")), "{attribute}=={value}");
        assert!(!allows(format!("{attribute}!={value}")), "{attribute}!={value}");
        assert!(!allows(format!("{attribute}=={other}")), "{attribute}=={other}");
    }
    // Node labels and engine labels are separate.
    for rule in ["node.labels.gpu==yes", "engine.labels.zone==A"] {
        assert!(!rule.parse::<Constraint>().expect(rule).allows(&node()), "{rule}");
    }
}

#[test]
fn preferences_are_parsed_and_printed_the_same() {
    for text in [
        "spread=node.labels.zone",
        "binpack",
        "affinity=service:web:10",
        "anti-affinity=service:web:100",
        "affinity=node.labels.disk==ssd:7",
        "anti-affinity=node.labels.cores<4:1",
    ] {
        assert_eq!(text.parse::<Preference>().map(|p| p.to_string()), Ok(text.to_owned()));
    }
    let plain = "affinity=service:web".parse::<Preference>().map(|p| p.to_string());
    assert_eq!(plain, Ok("affinity=service:web:50".to_owned()));
}

#[test]
fn bad_preferences_say_why() {
    let error = |text: &str| text.parse::<Preference>().expect_err(text);
    assert!(matches!(error("random"), ParsePlacementError::UnknownStrategy(_)));
    assert!(matches!(error("binpack=yes"), ParsePlacementError::UnknownStrategy(_)));
    assert!(matches!(error("affinity=service:web:0"), ParsePlacementError::Weight(_)));
    assert!(matches!(error("affinity=service:web:101"), ParsePlacementError::Weight(_)));
    assert!(matches!(error("anti-affinity=service:web:-5"), ParsePlacementError::Weight(_)));
    assert!(matches!(error("affinity=service:-:5"), ParsePlacementError::NoService(_)));
    assert!(matches!(error("affinity=web"), ParsePlacementError::NoOperator(_)));
    assert!(matches!(error("spread=zone"), ParsePlacementError::UnknownAttribute(_)));
}

#[test]
fn ambiguous_addresses_and_invalid_weights_are_refused() {
    let read = |text: &str| text.parse::<Preference>().map(|p| p.to_string());
    let error = |text: &str| text.parse::<Preference>().expect_err(text);
    for text in ["affinity=node.ip==fe80::1", "anti-affinity=node.ip!=fe80::1:50"] {
        assert!(matches!(error(text), ParsePlacementError::Ambiguous(_)), "{text}");
    }
    assert!(matches!(error("affinity=node.labels.a==x:1.5"), ParsePlacementError::Weight(_)));
    assert!(matches!(error("affinity=node.labels.a==x: five"), ParsePlacementError::Weight(_)));
    assert!(matches!(error("affinity=service:web:+"), ParsePlacementError::Weight(_)));
    let network = read("affinity=node.ip==fe80::1/128");
    assert_eq!(network, Ok("affinity=node.ip==fe80::1/128:50".to_owned()));
    let network = read("affinity=node.ip==fe80::/10:7");
    assert_eq!(network, Ok("affinity=node.ip==fe80::/10:7".to_owned()));
    assert_eq!(read("affinity=node.ip==10.0.0.0/8:7"), Ok("affinity=node.ip==10.0.0.0/8:7".into()));
}

#[test]
fn list_with_several_pairs_of_parentheses_is_refused() {
    for list in ["((a))", "( (a,b) )", "(a),(b)", "a,(b", "(a", "b)"] {
        for text in [format!("node.id in {list}"), format!("node.labels.a in {list}")] {
            let error = text.parse::<Constraint>().expect_err(&text);
            assert!(matches!(error, ParsePlacementError::Parentheses(_)), "{text}");
        }
        assert!(format!("affinity=node.id in {list}:5").parse::<Preference>().is_err(), "{list}");
    }
}

#[test]
fn networks_need_a_newer_format_and_match_addresses_only() {
    let constraint = |text: &str| text.parse::<Constraint>().expect(text);
    assert!(constraint("node.ip==10.0.0.0/8").is_new_word());
    assert!(constraint("node.ip!=fe80::/10").is_new_word());
    assert!(!constraint("node.ip==10.0.0.1").is_new_word());
    assert!(!constraint("node.ip==10.0.0.0/99").is_new_word());
    assert!(!constraint("node.labels.net==10.0.0.0/8").is_new_word());
    let mut node = node();
    node.spec.labels.insert("net".to_owned(), "10.1.2.3".to_owned());
    assert!(!constraint("node.labels.net==10.0.0.0/8").allows(&node));
    assert!(constraint("node.labels.net!=10.0.0.0/8").allows(&node));
}

#[test]
fn inf_and_nan_are_not_numbers() {
    let mut node = node();
    for word in ["inf", "nan", "-infinity"] {
        node.spec.labels.insert("cores".to_owned(), word.to_owned());
        for text in ["node.labels.cores>1", "node.labels.cores<1"] {
            let constraint: Constraint = text.parse().expect(text);
            assert!(!constraint.allows(&node), "{text} with cores={word}");
        }
    }
}

/// Generates texts from fragments of rules.
fn text() -> impl proptest::strategy::Strategy<Value = String> {
    use proptest::prelude::*;
    let pieces = [
        "node.id",
        "node.ip",
        "node.labels.a",
        "==",
        "!=",
        " in ",
        ">",
        "<=",
        "(",
        ")",
        ",",
        " ",
        "a",
        "7",
        "1.5",
        ":",
        ":5",
        "::1",
        "fe80::1",
        "/10",
        "10.0.0.0/8",
        "service:",
        "=",
        "-",
    ];
    let kind = prop::sample::select(vec!["", "affinity=", "anti-affinity=", "spread="]);
    let rule = prop::sample::select(vec!["", "node.ip==", "node.labels.a<"]);
    let rest = prop::collection::vec(prop::sample::select(pieces.to_vec()), 0..7);
    let list = prop::collection::vec(prop::sample::select(vec!["(", ")", "a", ","]), 0..7);
    prop_oneof![
        (kind, rule, rest).prop_map(|(kind, rule, rest)| format!("{kind}{rule}{}", rest.concat())),
        list.prop_map(|list| format!("node.id in {}", list.concat())),
    ]
}

proptest::proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig {
        cases: 20_000,
        failure_persistence: None,
        ..Default::default()
    })]

    /// The replicated state stores rules as text, so all replicas must accept the same texts and write them in the
    /// same way.
    #[test]
    fn printed_rules_are_parsed_and_printed_the_same(text in text()) {
        if let Ok(constraint) = text.parse::<Constraint>() {
            let written = constraint.to_string();
            let again = written.parse::<Constraint>().map(|it| it.to_string());
            proptest::prop_assert_eq!(again, Ok(written));
        }
        if let Ok(preference) = text.parse::<Preference>() {
            let written = preference.to_string();
            let again = written.parse::<Preference>().map(|it| it.to_string());
            proptest::prop_assert_eq!(again, Ok(written));
        }
    }
}

#[test]
fn rules_can_compare_with_an_empty_label() {
    let mut node = node();
    node.spec.labels.insert("ssd".to_owned(), String::new());
    for (text, expect) in [
        ("node.labels.ssd==''", true),
        ("node.labels.ssd==\"\"", true),
        ("node.labels.ssd!=''", false),
        ("node.labels.ssd in fast, ''", true),
        ("node.labels.ssd==x", false),
        ("node.labels.none==''", false),
        ("node.labels.none!=''", true),
        ("node.labels.zone==''", false),
    ] {
        let rule: Constraint = text.parse().expect(text);
        assert_eq!(rule.allows(&node), expect, "{text}");
        assert!(rule.asks_for_empty() == (text != "node.labels.ssd==x"), "{text}");
        let literally = rule.allows_literally(rule.attribute.of(&node).as_deref());
        assert_eq!(literally, text.contains("!="), "{text}");
    }
}

#[test]
fn a_rule_of_signs_and_blanks_reads_back_as_itself() {
    const PIECES: [&str; 9] = ["", "1", " ", "!", "=", "==", "<", " in ", ","];
    for number in 0..PIECES.len().pow(5) {
        let pieces = (0..5).map(|place| PIECES[number / PIECES.len().pow(place) % PIECES.len()]);
        let text = format!("node.labels.{}", String::from_iter(pieces));
        if let Ok(rule) = text.parse::<Constraint>() {
            assert_eq!(rule.to_string().parse(), Ok(rule), "{text}");
        }
        if let Ok(rule) = format!("affinity={text}").parse::<Preference>() {
            assert_eq!(rule.to_string().parse(), Ok(rule), "{text}");
        }
    }
}
