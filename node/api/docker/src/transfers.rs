//! Pulls, pushes, loads, imports and saves images.
//!
//! A pull or a push uses the login that the client sends. If the client sends none, the cluster's logins are used.

use futures::{FutureExt as _, StreamExt as _};
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use swarm_images::Reference;
use swarm_native::Archive;
use swarm_native::types::{ImageLine, ImageName, ImageRequest};
use tokio::sync::watch;

use super::call::Call;
use super::error::Error;
use super::events::journal;
use super::images::{familiar, find, missing, tagged};
use super::lines::translated;
use super::logins;
use super::node::Node;
use super::reply::{self, Reply};

/// Pulls an image, or imports one from the body.
pub(crate) async fn create(call: &mut Call) -> Result<Reply, Error> {
    // The variant, such as `v8` in `linux/arm64/v8`, is not compared.
    let is_own = |platform: &str| {
        let own = ["linux", super::system::architecture()];
        platform.split('/').zip(own).all(|(asked, own)| asked == own)
    };
    if !call.query.text("platform").is_none_or(is_own) {
        return Err(Error::unsupported(
            "another platform",
            ": a node stores images for its own architecture",
        ));
    }
    match (call.query.text("fromImage"), call.query.text("fromSrc")) {
        (Some(name), _) => {
            transfer(&call.node, &call.headers, Transfer::Pull, tagged(call, name)).await
        }
        (None, Some("-")) => import(call).await,
        (None, _) => {
            Err(Error::unsupported("an import from a URL", ": download the archive first"))
        }
    }
}

/// Pushes an image. If the request has no tag, pushes all tags of the repository, one after another.
pub(crate) async fn push(call: &Call, name: &str) -> Result<Reply, Error> {
    let name = tagged(call, name);
    if !matches!(Reference::split(&name), (_, None, None)) {
        return push_one(call.node.clone(), call.headers.clone(), name).await;
    }
    let images = call.node.ask().images(None).await?;
    let mut known = Vec::new();
    for image in images {
        known.extend(image.repo_tags);
    }
    let mut names = names_in(&name, &known).into_iter();
    let Some(first) = names.next() else {
        return Err(Error::not_found(format!("No such image: {name}")));
    };
    // The first push starts before the response, so that a refusal gets its HTTP status.
    let first = push_one(call.node.clone(), call.headers.clone(), first).await?;
    let mut messages = first.into_body().into_data_stream().boxed();
    for name in names {
        let next = push_one(call.node.clone(), call.headers.clone(), name).boxed();
        let next =
            next.map(|pushed| pushed.unwrap_or_else(error_line).into_body().into_data_stream());
        messages = messages.chain(next.flatten_stream()).boxed();
    }
    Ok(reply::stream("application/json", messages))
}

/// The names in `known` that belong to the repository `wanted`, sorted and spelled like `wanted`.
fn names_in(wanted: &str, known: &[String]) -> Vec<String> {
    let Ok(repository) = wanted.parse::<Reference>() else { return Vec::new() };
    let spelled = |name: &String| {
        let name = name.parse::<Reference>().ok().filter(|it| it.shares_repository(&repository))?;
        Some(format!("{wanted}:{}", name.tag()?))
    };
    let mut names: Vec<String> = known.iter().filter_map(spelled).collect();
    names.sort();
    names
}

/// Reports an error as a message of a stream that has already begun.
fn error_line(Error { message, .. }: Error) -> Reply {
    let line = json!({ "errorDetail": { "message": message }, "error": message });
    reply::with_body(StatusCode::OK, "application/json", format!("{line}\r\n"))
}

async fn push_one(node: Node, headers: HeaderMap, name: String) -> Result<Reply, Error> {
    let manifest = find(&node, &name).await?.image.id;
    let size = node.ask().blob(&manifest).await.map_or(0, |(size, _content)| size);
    transfer(&node, &headers, Transfer::Push { size }, name).await
}

/// The direction of a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Transfer {
    Pull,
    /// `size` is the size of the image's manifest, in bytes.
    Push {
        size: u64,
    },
}

async fn transfer(
    node: &Node,
    headers: &HeaderMap,
    transfer: Transfer,
    name: String,
) -> Result<Reply, Error> {
    let wanted = ImageRequest { name: name.clone(), login: logins::sent(headers, &name) };
    let old_id = match transfer {
        Transfer::Pull => find(node, &name).await.ok().map(|it| it.image.id),
        Transfer::Push { .. } => None,
    };
    let lines = match transfer {
        Transfer::Pull => node.ask().pull_image(true, wanted).await?,
        Transfer::Push { .. } => node.ask().push_image(wanted).await?,
    };
    let (done, is_done) = watch::channel(false);
    let messages = translated(lines, move |line, out| {
        if let Some(Ok(ImageLine::Done(_))) = line {
            done.send_replace(true);
        }
        let lines =
            line.map(|line| progress(line, transfer, old_id.as_deref())).unwrap_or_default();
        lines.iter().for_each(|line| out.extend_from_slice(format!("{line}\r\n").as_bytes()));
    });
    let (node, name) = (node.clone(), familiar(&name));
    let record = async move {
        if *is_done.borrow() {
            let action = if transfer == Transfer::Pull { "pull" } else { "push" };
            journal::image(&node, action, &name, Reference::split(&name).0).await;
        }
        futures::stream::empty()
    };
    Ok(reply::stream("application/json", messages.chain(record.flatten_stream())))
}

/// Translates a progress line into Docker's messages. `old_id` is the image that had the name before a pull.
fn progress(
    line: Result<ImageLine, String>,
    transfer: Transfer,
    old_id: Option<&str>,
) -> Vec<Value> {
    let is_pull = transfer == Transfer::Pull;
    match line {
        Ok(ImageLine::Progress(part)) => {
            let id: String = part.part.trim_start_matches("sha256:").chars().take(12).collect();
            vec![match (part.done < part.size, is_pull) {
                (true, _) => json!({
                    "status": if is_pull { "Downloading" } else { "Pushing" },
                    "id": id,
                    "progressDetail": { "current": part.done, "total": part.size },
                }),
                (false, true) => {
                    json!({ "status": "Pull complete", "id": id, "progressDetail": {} })
                }
                (false, false) => json!({ "status": "Pushed", "id": id, "progressDetail": {} }),
            }]
        }
        Ok(ImageLine::Done(ImageName { name, id, warning })) => {
            let name = name.unwrap_or_default();
            let Transfer::Push { size } = transfer else {
                let is_same = old_id == Some(id.as_str());
                let result = if is_same { "Image is up to date" } else { "Downloaded newer image" };
                return vec![
                    json!({ "status": format!("Digest: {id}") }),
                    json!({ "status": format!("Status: {result} for {name}") }),
                ];
            };
            let tag = Reference::split(&name).1.unwrap_or("latest");
            let warning = warning.map(|text| json!({ "status": format!("WARNING: {text}") }));
            let done = [
                json!({ "status": format!("{tag}: digest: {id} size: {size}") }),
                json!({ "progressDetail": {}, "aux": { "Tag": tag, "Digest": id, "Size": size } }),
            ];
            warning.into_iter().chain(done).collect()
        }
        Err(message) => {
            vec![json!({ "errorDetail": { "message": message }, "error": message })]
        }
    }
}

/// The settings of an imported image, from instructions like `CMD ["sh"]`.
fn import_config(changes: &[&str]) -> Result<Value, Error> {
    let mut config = json!({ "Env": [] });
    for change in
        changes.iter().flat_map(|text| text.lines()).filter(|line| !line.trim().is_empty())
    {
        let (word, rest) = change.trim().split_once(' ').unwrap_or((change, ""));
        let rest = rest.trim();
        let command = || {
            serde_json::from_str::<Vec<String>>(rest)
                .map_or_else(|_text| json!(["/bin/sh", "-c", rest]), |it| json!(it))
        };
        // Multiple values, quotes and variables would need the Dockerfile parser.
        let is_plain = !rest.is_empty() && !rest.contains([' ', '"', '\'', '\\', '$']);
        match (word.to_ascii_uppercase().as_str(), rest.split_once('=')) {
            ("CMD", _) => config["Cmd"] = command(),
            ("ENTRYPOINT", _) => config["Entrypoint"] = command(),
            ("USER", _) if is_plain => config["User"] = json!(rest),
            ("WORKDIR", _) if is_plain => config["WorkingDir"] = json!(rest),
            ("VOLUME", _) if is_plain => config["Volumes"][rest] = json!({}),
            ("EXPOSE", _) if is_plain => config["ExposedPorts"][rest] = json!({}),
            ("LABEL", Some((key, value))) if is_plain => config["Labels"][key] = json!(value),
            ("ENV", Some(_)) if is_plain => {
                config["Env"].as_array_mut().into_iter().for_each(|all| all.push(json!(rest)))
            }
            _ => {
                return Err(Error::unsupported(
                    &format!("the change \"{change}\""),
                    ": use a Dockerfile",
                ));
            }
        }
    }
    Ok(config)
}

async fn import(call: &mut Call) -> Result<Reply, Error> {
    let name = call.query.text("repo").map(|repository| tagged(call, repository));
    let name = name
        .ok_or_else(|| Error::unsupported("an import without a name", ": add REPOSITORY[:TAG]"))?;
    let config = serde_json::from_value(import_config(&call.query.texts("changes"))?);
    let config = config.map_err(|error| Error::invalid(format!("parameter changes: {error}")))?;
    let image =
        call.node.ask().import_image(&name, config, true, Archive::new(call.take_body())).await?;
    Ok(reply::with_body(
        StatusCode::OK,
        "application/json",
        format!("{}\r\n", json!({ "status": image.id })),
    ))
}

/// Loads the images of an archive.
pub(crate) async fn load(call: &mut Call) -> Result<Reply, Error> {
    let archive = call.take_body();
    let images = match call.node.ask().load_images(Archive::new(archive)).await {
        Ok(images) => images,
        // Clients expect an invalid archive to be reported in the stream of messages, not by the HTTP status.
        Err(Error { status: StatusCode::BAD_REQUEST, message, .. }) => {
            let line = json!({ "errorDetail": { "message": message }, "error": message });
            return Ok(reply::with_body(StatusCode::OK, "application/json", format!("{line}\r\n")));
        }
        Err(error) => return Err(error),
    };
    let line = |image: ImageName| {
        let text = image.name.map_or_else(
            || format!("Loaded image ID: {}\n", image.id),
            |name| format!("Loaded image: {name}\n"),
        );
        format!("{}\r\n", json!({ "stream": text }))
    };
    Ok(reply::with_body(
        StatusCode::OK,
        "application/json",
        images.into_iter().map(line).collect::<String>(),
    ))
}

/// Sends images as an archive.
pub(crate) async fn save(call: &Call, names: &[&str]) -> Result<Reply, Error> {
    let archive = call.node.ask().save_images(names.to_vec()).await;
    archive.map(reply::tar).map_err(missing(&names.join(" or ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(line: &[u8], transfer: Transfer, old_id: Option<&str>) -> Vec<Value> {
        super::progress(Ok(serde_json::from_slice(line).expect("is a line")), transfer, old_id)
    }

    #[test]
    fn transfers_are_told_in_dockers_lines() {
        let part = br#"{"Part":"sha256:0123456789abcdef","Done":1,"Size":2}"#;
        let expected = json!({
            "status": "Downloading",
            "id": "0123456789ab",
            "progressDetail": { "current": 1, "total": 2 },
        });
        assert_eq!(progress(part, Transfer::Pull, None), [expected]);
        let failed = &super::progress(Err("no such image".into()), Transfer::Pull, None)[0];
        assert_eq!([&failed["errorDetail"]["message"], &failed["error"]], ["no such image"; 2]);
        assert_eq!(
            progress(br#"{"Name":"app:1","ID":"sha256:1"}"#, Transfer::Pull, None)[0]["status"],
            "Digest: sha256:1"
        );
    }

    #[test]
    fn a_pull_says_whether_the_image_has_changed() {
        let done = br#"{"Name":"app:1","ID":"sha256:1"}"#;
        for (old_id, status) in [
            (None, "Status: Downloaded newer image for app:1"),
            (Some("sha256:0"), "Status: Downloaded newer image for app:1"),
            (Some("sha256:1"), "Status: Image is up to date for app:1"),
        ] {
            assert_eq!(progress(done, Transfer::Pull, old_id)[1]["status"], status);
        }
    }

    #[test]
    fn a_push_ends_with_the_tag_and_the_digest() {
        let done = br#"{"Name":"node:5000/app:1","ID":"sha256:1"}"#;
        let lines = progress(done, Transfer::Push { size: 7 }, None);
        assert_eq!(lines[0]["status"], "1: digest: sha256:1 size: 7");
        assert_eq!(lines[1]["aux"], json!({ "Tag": "1", "Digest": "sha256:1", "Size": 7 }));
    }

    #[test]
    fn a_push_without_a_tag_covers_all_tags_of_the_repository() {
        let known = ["node:5000/web:2", "node:5000/web:1", "node:5000/web2:1", "web:latest"]
            .map(String::from);
        assert_eq!(names_in("node:5000/web", &known), ["node:5000/web:1", "node:5000/web:2"]);
        assert_eq!(names_in("docker.io/library/web", &known), ["docker.io/library/web:latest"]);
        assert!(names_in("node:5000/db", &known).is_empty());
    }

    #[test]
    fn an_import_takes_simple_instructions() {
        let config =
            import_config(&["CMD [\"sh\"]", "entrypoint run it\nENV A=1"]).expect("is valid");
        assert_eq!(
            config,
            json!({ "Cmd": ["sh"], "Entrypoint": ["/bin/sh", "-c", "run it"], "Env": ["A=1"] })
        );
        assert!(
            import_config(&["ENV A=\"1 2\""]).is_err() && import_config(&["RUN true"]).is_err()
        );
    }
}
