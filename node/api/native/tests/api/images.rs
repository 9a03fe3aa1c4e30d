//! Tests the routes for images. Images are transferred as archives, which are larger than the bodies of all other
//! requests.

use http::Method;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::json;
use swarm_distribution::NodeImages;

use crate::Fixture;
use crate::client::{Reply, collect};

/// A node with an image store.
fn fixture() -> Fixture {
    let it = Fixture::new(1);
    let images = NodeImages::open(it.socket.parent().unwrap()).unwrap();
    it.backend.images.set(images).unwrap();
    it
}

/// An archive with one file of 5 MiB.
fn files() -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    let content = vec![7; 5 << 20];
    let mut header = tar::Header::new_ustar();
    header.set_size(content.len() as u64);
    header.set_mode(0o644);
    archive.append_data(&mut header, "seven", content.as_slice()).unwrap();
    archive.into_inner().unwrap()
}

async fn bytes(answer: http::Response<Incoming>) -> Vec<u8> {
    assert_eq!(answer.status(), 200);
    assert_eq!(answer.headers()["content-type"], "application/x-tar");
    answer.into_body().collect().await.unwrap().to_bytes().to_vec()
}

impl Fixture {
    async fn upload(&self, target: &str, archive: Vec<u8>) -> Reply {
        collect(self.client.transfer(Method::POST, target, archive).await).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_is_imported_tagged_saved_removed_and_loaded() {
    let it = fixture();
    let made = it.upload("/v1/images/import?name=app:1", files()).await;
    assert_eq!((made.status, &made.body["Name"]), (200, &json!("app:1")), "{made:?}");
    let id = made.body["ID"].as_str().unwrap().to_owned();

    let tag = json!({"Source": id[..20], "Name": "host:5000/team/app:2"});
    assert_eq!(it.client.post("/v1/images/tag", &tag).await.status, 200);
    let listed = it.client.get("/v1/images").await;
    assert_eq!(listed.column("/ID"), [id.as_str()]);
    assert_eq!(listed.column("/RepoTags"), [r#"["app:1","host:5000/team/app:2"]"#]);
    let one = it.client.get("/v1/images/inspect?name=host:5000/team/app:2").await;
    assert_eq!((one.status, &one.body["ID"]), (200, &json!(id)), "{one:?}");
    let resolved = it.client.post("/v1/images/resolve", &json!({"Name": "app:1"})).await;
    assert_eq!((resolved.status, &resolved.body["ID"]), (200, &json!(id)), "{resolved:?}");

    let target = "/v1/images/save?name=app:1&name=host:5000%2Fteam%2Fapp:2";
    let archive = bytes(it.client.transfer(Method::GET, target, Vec::new()).await).await;
    let gone = it.client.delete(&format!("/v1/images?name={id}")).await;
    assert_eq!(gone.body["Deleted"], json!([id]), "{gone:?}");
    assert_eq!(gone.body["Untagged"], json!(["app:1", "host:5000/team/app:2"]));
    let absent = it.client.get("/v1/images/inspect?name=app:1").await;
    assert_eq!((absent.status, absent.code()), (404, "not_found"));

    let loaded = it.upload("/v1/images/load", archive).await;
    assert_eq!(loaded.column("/Name"), ["app:1", "host:5000/team/app:2"]);
    assert_eq!(loaded.column("/ID"), [id.as_str(), id.as_str()]);
    let pruned = it.client.post("/v1/images/prune?all=true", &json!({})).await;
    assert_eq!(pruned.body["Deleted"], json!([id]), "{pruned:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_requests_for_images_have_a_reason() {
    let it = fixture();
    // The node refuses this archive before it has read the whole body. The answer must still arrive.
    let nonsense = it.upload("/v1/images/load", vec![1; 20 << 20]).await;
    assert_eq!((nonsense.status, nonsense.code()), (400, "invalid"), "{nonsense:?}");
    let files = it.upload("/v1/images/load", files()).await;
    assert!(files.message().contains("import"), "{files:?}");
    for target in ["/v1/images/inspect?name=a", "/v1/images/save?name=a"] {
        let unknown = it.client.get(target).await;
        assert_eq!((unknown.status, unknown.code()), (404, "not_found"), "{unknown:?}");
    }
    let unnamed = it.upload("/v1/images/import", Vec::new()).await;
    assert!(unnamed.message().contains("parameter `name`"), "{unnamed:?}");
    let wrong = it.client.post("/v1/images/pull", &json!({"Name": "Nginx"})).await;
    assert!(wrong.message().contains("lower case"), "{wrong:?}");
    // To name a registry that does not exist, bind a free port and release it again.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let name = format!("{}/app", listener.local_addr().unwrap());
    drop(listener);
    let last = it.client.post("/v1/images/pull", &json!({"Name": name})).await;
    assert_eq!((last.status, last.code()), (200, "unavailable"), "{last:?}");
    let silent = it.client.post("/v1/images/resolve", &json!({"Name": name})).await;
    assert_eq!((silent.status, silent.code()), (503, "unavailable"), "{silent:?}");
    let nowhere = Fixture::new(1).client.get("/v1/images").await;
    assert_eq!((nowhere.status, nowhere.code()), (503, "unavailable"), "{nowhere:?}");
}
