//! Credentials, invitations and grants: how rights are passed on, and how they end.

use std::time::Duration;

use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use swarm_access::Caller;
use swarm_gate::backend::Replica as _;
use swarm_gate::{Proof, digest};
use swarm_model::slot::Slot;
use swarm_state::machine::Machine;
use tokio::time::timeout;

use super::world::{User, service, token};
use crate::fake::node_id;

const GRANT: &str = "POST /v1/grants";
const REGISTER: &str = "POST /v1/credentials";
const SOCKET_GRANT: &str = "/v1/grants/0000000000000000000000000";

fn grant(subject: &str, role: &str, namespace: Option<&str>) -> Value {
    json!({"Subject": subject, "Role": role, "Namespace": namespace})
}

#[tokio::test(start_paused = true)]
async fn an_owner_passes_on_only_own_rights() {
    let root = User::root();
    let owner = root.user("o", &["owner shop"]).await;
    owner.ok(REGISTER, &token(Some("account:shop/ci"), "ci")).await;
    let done = owner.ok(GRANT, &grant("account:shop/ci", "editor", Some("shop"))).await;
    assert!(done["Warnings"].to_string().contains("can become root"));
    owner.refused(GRANT, &grant("user:o", "admin", Some("shop")), "cannot pass").await;
    owner
        .refused(GRANT, &grant("user:o", "viewer", Some("shop2")), "owner --to user:o -n shop2")
        .await;
    owner.refused(GRANT, &grant("user:o", "viewer", None), "403").await;
    let rule = json!({"Verbs": ["get"], "Groups": [""], "Resources": ["*"]});
    owner
        .refused(
            "POST /v1/roles",
            &json!({"Name": "r", "Namespace": "shop", "Rules": [rule]}),
            "cannot pass",
        )
        .await;
    owner.refused(REGISTER, &token(Some("user:other"), "x"), "403").await;
    root.ok(GRANT, &grant("account:shop/ci", "viewer", None)).await;
    owner.refused(REGISTER, &token(Some("account:shop/ci"), "x"), "cannot pass").await;
    owner.refused(&format!("DELETE {SOCKET_GRANT}"), &Value::Null, "404").await;
    let nobody = root.user("n", &[]).await;
    for (list, count) in [("accounts", 1), ("credentials", 1), ("grants", 0)] {
        assert_eq!(nobody.get(&format!("/v1/{list}")).await.as_array().unwrap().len(), count);
    }
    nobody.refused("POST /v1/accounts", &json!({"Subject": "user:o"}), "403").await;
    nobody.refused("DELETE /v1/accounts/user:o", &Value::Null, "403").await;
}

#[tokio::test(start_paused = true)]
async fn a_credential_for_oneself_ends_with_the_one_in_use() {
    let (root, mut request) = (User::root(), token(Some("user:a"), "first"));
    request["TtlMs"] = json!(1000);
    let first = root.ok(REGISTER, &request).await;
    let second = root.holding("first").ok(REGISTER, &token(None, "second")).await;
    assert_eq!(first["ExpiresAt"], second["ExpiresAt"]);
    let user = root.holding("second");
    user.ok(REGISTER, &json!({"Kind": "invitation", "Digest": digest(b"x")})).await;
    let redeem = json!({"Secret": "x", "Kind": "token", "Digest": digest(b"third")});
    assert_eq!(
        user.ok("POST /v1/invitations/redeem", &redeem).await["ExpiresAt"],
        first["ExpiresAt"]
    );
    user.refused(
        &format!("DELETE /v1/credentials/{}", first["ID"].as_str().unwrap()),
        &Value::Null,
        "403",
    )
    .await;
    root.fake.set_clock(2_000_000);
    user.refused("GET /v1/whoami", &Value::Null, "expired").await;
    root.delete(&format!("/v1/credentials/{}", first["ID"].as_str().unwrap())).await;
    user.refused("GET /v1/whoami", &Value::Null, "revoked").await;
}

#[tokio::test(start_paused = true)]
async fn an_invitation_is_no_login_and_works_once() {
    let root = User::root();
    let invitation = json!({"Subject": "user:a", "Kind": "invitation", "Digest": digest(b"code")});
    root.ok(REGISTER, &invitation).await;
    assert!(root.native.gate().identify(Proof::Token("code")).is_err());
    let (guest, line) = (root.being(Caller::Anonymous), "POST /v1/invitations/redeem");
    let redeem = |key: &[u8]| json!({"Secret": "code", "Kind": "key", "Digest": digest(key)});
    assert_eq!(guest.ok(line, &redeem(b"key")).await, guest.ok(line, &redeem(b"key")).await);
    guest.refused(line, &redeem(b"other"), "401").await;
    assert!(root.native.gate().identify(Proof::Key(b"key")).is_ok());
    assert!(root.native.gate().identify(Proof::Token("key")).is_err(), "a public key is no secret");
}

#[tokio::test(start_paused = true)]
async fn only_root_removes_the_last_administrator() {
    let root = User::root();
    let group = root.being(Caller::Group { uid: 1234 });
    group.refused(&format!("DELETE {SOCKET_GRANT}"), &Value::Null, "last administrator").await;
    let admin = group.user("a", &["admin"]).await;
    admin.delete(SOCKET_GRANT).await;
    group.refused("GET /v1/services", &Value::Null, "viewer --to group:socket").await;
    admin.refused("DELETE /v1/accounts/user:a", &Value::Null, "last administrator").await;
    let view = root.fake.view();
    let restored = Machine::restore(&Machine::trial((*view).clone()).snapshot().unwrap()).unwrap();
    assert_eq!(restored.view().access, view.access);
    root.delete("/v1/accounts/user:a").await;
    root.user("a", &[]).await.refused("GET /v1/services", &Value::Null, "403").await;
}

#[tokio::test(start_paused = true)]
async fn streams_end_with_their_account_credential_or_grant() {
    let root = User::root();
    root.ok("POST /v1/services/create", &service("web", &json!({}))).await;
    root.fake.start_task(1, "web", Slot::Replica(1), node_id(1));
    for path in
        ["/v1/events", "/v1/services/web/logs?follow=true", "/events", "/api/v1/pods?watch=true"]
    {
        for (kind, id) in [
            ("grants", "/Grants/0/ID"),
            ("credentials", "/Credential/ID"),
            ("accounts", "/Subject"),
        ] {
            let name = format!("{kind}{}", path.len());
            let user = root.user(&name, &["viewer"]).await;
            let identity = user.get("/v1/whoami").await;
            let mut body =
                user.open(&format!("GET {path}"), &Value::Null).await.into_body().collect();
            root.ok(GRANT, &grant(&format!("user:{name}"), "editor", Some("blog"))).await;
            assert!(
                timeout(Duration::from_secs(5), &mut body).await.is_err(),
                "{path} has ended early"
            );
            root.delete(&format!("/v1/{kind}/{}", identity.pointer(id).unwrap().as_str().unwrap()))
                .await;
            assert!(timeout(Duration::from_secs(1), body).await.is_ok(), "{path} outlives {kind}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_gives_an_account_reads_but_no_join_token() {
    let root = User::root();
    let admin = root.user("a", &["admin"]).await;
    root.fake.set_quorum(false);
    root.fake.set_silence(Duration::from_secs(60));
    admin.get("/v1/services").await;
    admin.refused("GET /v1/tokens/manager", &Value::Null, "confirm your rights").await;
    root.get("/v1/tokens/manager").await;
}
