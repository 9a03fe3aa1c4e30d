//! Tokens, greetings and the rules of admission.

use std::fmt::Debug;
use std::net::IpAddr;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_link::admission::{Admission, RATE, RATE_PER_ADDRESS, RATE_UNPROVEN, Verdict};
use swarm_link::greeting::{Greeting, Notice, Reply};
use swarm_link::{
    ClusterKey, JoinRequest, SiteToken, decode, encode, lineage, redial_pause, verify,
};
use swarm_model::id::NodeId;
use swarm_model::name::Name;
use swarm_model::public_key::PublicKey;

const TOKEN: &str = include_str!("token-1.txt");
const JOIN: &str = include_str!("join-1.hex");

fn key(seed: u8) -> ClusterKey {
    ClusterKey::from_seed([seed; 32])
}

fn name() -> Name {
    "b7".parse().expect("valid")
}

/// The golden bytes are read, also with a later version byte and appended fields.
fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(message: &T, golden: &[u8]) {
    assert_eq!(encode(message), golden);
    assert_eq!(decode::<T>(golden).ok().as_ref(), Some(message));
    assert_eq!(decode::<T>(&[&[9], &golden[1..], b"more"].concat()).ok().as_ref(), Some(message));
    assert!(decode::<T>(&golden[..golden.len() - 1]).is_err());
}

#[test]
fn the_first_greeting_stays_readable() {
    check(
        &Greeting::Link {
            name: name(),
            hostname: "till".into(),
            version: "0.9.0".into(),
            wants_key: true,
        },
        b"\x01\x01\x02b7\x04till\x050.9.0\x01",
    );
    check(&Notice::Admitted { addresses: vec!["h:1".into()] }, b"\x01\x00\x01\x03h:1");
    check(&Notice::Waiting("x".into()), b"\x01\x01\x01x");
    check(&Notice::Refused("x".into()), b"\x01\x02\x01x");
    check(&Notice::Unavailable("x".into()), b"\x01\x03\x01x");
    check(&Greeting::Lineage, b"\x01\x02");
    check(&Notice::Probe, b"\x01\x04");
    check(&Notice::Rekey, b"\x01\x05");
    check(&Reply::Leading, b"\x01\x00");
    let rekeyed = Reply::Rekeyed { key: PublicKey::from_bytes([2; 32]), secret: [3; 32] };
    check(&rekeyed, &[&[1, 1][..], &[2; 32], &[3; 32]].concat());
}

/// Decodes each prefix of the message, and the message with each value in each byte.
fn mutate<T: Serialize + DeserializeOwned + PartialEq + Debug>(message: &T) {
    let bytes = encode(message);
    assert_eq!(decode::<T>(&bytes).ok().as_ref(), Some(message));
    for at in 0..bytes.len() {
        assert!(decode::<T>(&bytes[..at]).is_err(), "{at}");
        for value in 0..=u8::MAX {
            let mut altered = bytes.clone();
            altered[at] = value;
            if let Ok(read) = decode::<T>(&altered) {
                assert_eq!(decode::<T>(&encode(&read)).ok(), Some(read), "{at} {value}");
            }
        }
    }
}

#[test]
fn altered_messages_about_unlocking_cause_no_panic() {
    let node = NodeId::from_raw(u128::MAX / 3);
    mutate(&Greeting::Unlock { name: name(), node });
    mutate(&Greeting::Unlockable { name: name() });
    mutate(&Notice::Half([7; 32]));
    mutate(&vec![node, node]);
}

#[test]
fn the_first_token_and_request_stay_valid() {
    let token = SiteToken::new(&key(1), 7, vec!["hub.example:3377".into()]);
    let join = encode(&Greeting::Join(token.request(&name(), &key(2))));
    let hex: String = join.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!((token.to_string().as_str(), hex.as_str()), (TOKEN.trim(), JOIN.trim()));
    assert_eq!(TOKEN.parse::<SiteToken>().unwrap().addresses, token.addresses);
}

#[test]
fn a_damaged_token_is_refused() {
    for at in 0..TOKEN.trim().len() {
        let other = if &TOKEN[at..=at] == "A" { "B" } else { "A" };
        assert!(TOKEN[..at].parse::<SiteToken>().is_err());
        assert!([&TOKEN[..at], other, &TOKEN[at + 1..]].concat().parse::<SiteToken>().is_err());
    }
    assert!("SWMTKN-1-a-b".parse::<SiteToken>().unwrap_err().contains("for nodes"));
}

#[test]
fn only_its_hub_opens_an_unaltered_request() {
    let request = SiteToken::new(&key(1), 7, Vec::new()).request(&name(), &key(2));
    assert_eq!(request.open(&key(1)).unwrap().expose(), key(2).secret().expose());
    assert!(request.open(&key(3)).is_none());
    let bytes = encode(&request);
    assert!(!bytes.windows(32).any(|it| it == key(2).secret().expose()));
    for at in 0..bytes.len() {
        let mut altered = bytes.clone();
        altered[at] ^= 1;
        assert!(
            decode::<JoinRequest>(&altered).ok().and_then(|it| it.open(&key(1))).is_none(),
            "{at}"
        );
    }
}

#[test]
fn a_signature_has_one_purpose() {
    let signature = key(1).sign("index", b"data");
    assert!(verify(&key(1).public(), "index", b"data", &signature));
    assert!(!verify(&key(1).public(), "receipt", b"data", &signature));
    assert!(!verify(&key(2).public(), "index", b"data", &signature));
}

#[test]
fn a_flood_of_handshakes_leaves_room_for_other_sites() {
    let mut admission = Admission::default();
    let mut flood = |second, proven, address: fn(u16) -> IpAddr| -> u32 {
        (0..1000)
            .map(|it| u32::from(admission.judge(second, address(it), proven) == Verdict::Accept))
            .sum()
    };
    let many = |it| [0x2001, 0xdb8, 1, it, 0, 0, 0, 1].into();
    assert_eq!(flood(1, false, many), RATE_UNPROVEN);
    assert_eq!(flood(1, true, |_| [192, 0, 2, 1].into()), RATE_PER_ADDRESS);
    assert_eq!(flood(1, true, many), RATE - RATE_UNPROVEN - RATE_PER_ADDRESS);
    assert_eq!(flood(2, true, |it| [0x2001, 0xdb8, 0, 0, 0, 0, 0, it].into()), RATE_PER_ADDRESS);
}

#[test]
fn redials_are_spread_and_at_most_five_minutes_apart() {
    let pauses = || (0..1000).map(|_| redial_pause(Duration::from_secs(30 * 86400)).as_secs());
    assert!((150..180).contains(&pauses().min().unwrap()));
    assert!((270..=300).contains(&pauses().max().unwrap()));
    assert!(redial_pause(Duration::ZERO) <= Duration::from_secs(1));
}

#[test]
fn a_replaced_key_cannot_win_a_site_back() {
    let [old, new, stolen] = [1, 2, 3].map(|it| key(it).public());
    let history = lineage::extend(&[], &key(1), new).unwrap();
    assert_eq!((lineage::follow(&history, old), lineage::origin(&history, new)), (new, old));
    let forged = lineage::extend(&history, &key(1), stolen).unwrap();
    assert_eq!(lineage::follow(&forged, new), new);
    assert_eq!(lineage::origin(&history, stolen), stolen);
}
