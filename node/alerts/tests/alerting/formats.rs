//! Hostile text stays text in each format.

use serde_json::Value;
use swarm_alerts::{Addresses, Letter, post};
use swarm_model::alert::{AlertMessage, ChannelKind};
use swarm_model::id::ClusterId;
use swarm_model::node::Reachability;

use crate::site::{NODE, Site};

const HOSTILE: &str = "x\r\nBcc: a@b.example\r\n.\r\n```<!channel> @everyone [a](b) =?utf-8?q?=0A?= \x1b[2J\"\\\u{202e}";

#[test]
fn hostile_text_stays_text() {
    let mut site = Site::new(1);
    site.set(NODE, Reachability::Down);
    site.run(200);
    let mut message = AlertMessage::clone(&site.messages()[0]);
    let text = HOSTILE.to_owned() + &"ä.".repeat(350_000);
    let problem = &mut message.alerts[0].problem;
    (problem.summary, problem.last_line) = (text.clone(), Some(HOSTILE.into()));
    let letter = Letter {
        message: &message,
        cluster: ClusterId::from_raw(1),
        channel: "c",
        name: "site7",
        dashboard: "https://site.example",
    };
    let json = |kind| serde_json::from_str::<Value>(&post(kind, &letter).unwrap().body).unwrap();

    assert!(json(ChannelKind::Webhook)["alerts"][0]["annotations"]["summary"] == text);

    let slack = json(ChannelKind::Slack)["text"].as_str().unwrap().to_owned();
    assert!(slack.contains("&lt;!channel&gt;") && slack.len() < 2000, "{slack}");
    assert!(
        !slack.contains(['<', '\x1b', '\r', '\u{202e}']) && !slack.contains("@everyone"),
        "{slack}"
    );
    let parts: Vec<_> = slack.split("```").map(|it| it.contains("[a](b)")).collect();
    assert_eq!(parts, [false, true, false]);

    let ntfy = post(ChannelKind::Ntfy, &letter).unwrap();
    assert!(ntfy.body.contains("<!channel>") && ntfy.body.len() < 4096);
    for (_, value) in &ntfy.headers {
        assert!(value.len() < 200 && !value.contains("=?"), "{value}");
        assert!(value.bytes().all(|it| (32..127).contains(&it)), "{value}");
    }

    let to = |text: &str| Addresses::parse("site@example.org", &[text.into()]);
    let mail = to("ops@example.org").unwrap().data(&letter).unwrap();
    assert!(
        mail.is_ascii() && mail.contains("Subject: [FIRING] site7: x") && !mail.contains("\nBcc"),
        "{mail}"
    );
    assert_eq!(mail.lines().filter(|it| *it == "." || it.len() > 998).count(), 1);
    for bad in ["", "ops", "a@b.example\r\nRCPT TO:<c@d.example>", "\"a>\"@b.example", &text] {
        assert!(to(bad).is_err());
    }
}
