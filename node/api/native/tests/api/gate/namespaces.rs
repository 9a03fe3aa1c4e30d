//! Native objects in namespaces.

use serde_json::{Value, json};

use super::world::{User, service};

const CREATE: &str = "POST /v1/services/create";

async fn editors() -> [User; 3] {
    let root = User::root();
    [root.user("a", &["editor shop"]).await, root.user("b", &["editor blog"]).await, root]
}

#[tokio::test(start_paused = true)]
async fn the_same_stack_runs_in_three_namespaces() {
    let users = editors().await;
    let mut web = service("web", &json!({"Networks": [{"Name": "net"}]}));
    web["TaskTemplate"]["Ports"] =
        json!([{"PublishedPort": 0, "TargetPort": 80, "PublishMode": "ingress"}]);
    let data = json!([{"Name": "data", "Data": "eA=="}]);
    let stack =
        json!({"Services": [web], "Networks": [{"Name": "net"}], "Secrets": data, "Configs": data});
    let deploy = "POST /v1/apply?stack=app&prune=true";
    for user in &users {
        user.ok(&format!("{deploy}&dry-run=true"), &stack).await;
        let first = user.with("idempotency-key", &"1".repeat(25)).ok(deploy, &stack).await;
        assert_eq!(user.ok(deploy, &stack).await["Revision"], first["Revision"]);
    }
    for user in &users {
        let (native, docker) = (user.get("/v1/services").await, user.get("/services").await);
        assert_eq!(
            (&native[0]["ID"], &native[1], &docker[1]),
            (&docker[0]["ID"], &Value::Null, &Value::Null)
        );
    }
    let [shop, blog, root] = users;
    assert_eq!(root.within("*").get("/v1/services").await.as_array().unwrap().len(), 3);
    let id = shop.get("/v1/secrets/data").await["ID"].as_str().unwrap().to_owned();
    shop.ok(deploy, &json!({})).await;
    assert_eq!(root.within("*").get("/v1/services").await.as_array().unwrap().len(), 2);
    for (user, count) in [(shop, 2), (blog, 0)] {
        assert_eq!(user.get("/v1/events?since=0").await.to_string().matches(&id).count(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn a_spec_cannot_leave_its_namespace() {
    let [shop, blog, root] = editors().await;
    let id = blog.ok("POST /v1/networks/create", &json!({"Name": "net"})).await["ID"].clone();
    for user in [&shop, &root] {
        let program = json!({"Networks": [{"Name": "net", "NetworkID": id}]});
        user.refused(CREATE, &service("web", &program), "not available").await;
    }
    let config = |key: &str, value| json!({"Name": "c", "Data": "eA==", key: value});
    let line = "POST /v1/configs/create";
    shop.refused(line, &config("Namespace", json!("blog")), "the request is for shop").await;
    for (key, value) in
        [("swarm.registry", "example.com"), ("kubernetes.io/object", "ConfigMap/shop/c")]
    {
        shop.refused(line, &config("Labels", json!({key: value})), "role admin").await;
    }
    shop.within("blog")
        .refused("POST /v1/apply", &json!({"Networks": [{"Name": "n"}]}), "403")
        .await;
    shop.within("Bad!").refused("GET /v1/services", &Value::Null, "not a valid namespace").await;
    let mut web = service("web", &json!({}));
    web["TaskTemplate"]["Ports"] =
        json!([{"PublishedPort": 80, "TargetPort": 80, "PublishMode": "ingress"}]);
    blog.ok(CREATE, &web).await;
    shop.refused(CREATE, &web, "in use in another namespace").await;
}

#[tokio::test(start_paused = true)]
async fn an_operator_scales_and_restarts_but_changes_no_program() {
    let [shop, _, root] = editors().await;
    let operator = root.user("o", &["operator"]).await.within("shop");
    let (mut web, update) = (service("web", &json!({})), "POST /v1/services/web/update");
    shop.ok(CREATE, &web).await;
    web["Mode"]["Replicated"]["Replicas"] = json!(3);
    operator.ok(update, &web).await;
    web["TaskTemplate"]["ForceUpdate"] = json!(1);
    operator.ok(update, &web).await;
    assert_eq!(root.fake.last_caller().unwrap().user.unwrap().name, "user:o");
    web["TaskTemplate"]["Runtime"]["Container"]["Privileged"] = json!(true);
    operator.refused(update, &web, "grant add editor").await;
    operator.refused("POST /v1/apply", &json!({"Services": [web]}), "grant add editor").await;
    operator.refused("POST /v1/nodes/self/update", &json!({"Role": "worker"}), "role admin").await;
}
