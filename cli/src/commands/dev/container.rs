//! A container for the example of `swarm dev`. The image consists of this program and its libraries, so no
//! registry is needed.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hyper::Response;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::json;
use swarm_model::service::ServiceSpec;
use swarm_native::json;
use swarm_native::types::ImageName;
use swarm_runtime::archive;
use tokio::net::TcpListener;
use tokio::time::sleep;

use crate::client::{Client, Source};
use crate::exit::Failure;
use crate::output::line;

/// Time between two greetings.
const PAUSE: Duration = Duration::from_secs(2);
/// Name of the image.
const IMAGE: &str = "swarm-hello:1";

/// The host of the example's route, which is the address of the first node.
pub(super) const HOST: &str = "127.0.0.1";

/// Answers each HTTP request with `page`.
async fn serve(page: &str) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 80)).await?;
    loop {
        let answer =
            service_fn(|_request| async { Ok::<_, Infallible>(Response::new(page.to_owned())) });
        let stream = TokioIo::new(listener.accept().await?.0);
        // A client that leaves early is no failure of the example.
        drop(Builder::new().keep_alive(false).serve_connection(stream, answer).await);
    }
}

/// Prints and serves greetings until `end` completes.
///
/// # Errors
/// When stdout is closed.
pub(super) async fn hello(end: impl Future<Output = ()>) -> Result<(), Failure> {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let page = format!("hello from a container on {name}, whose image is the program swarm\n");
    let said = async {
        loop {
            line(page.trim_end())?;
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        failed = said => failed,
        Err(error) = serve(&page) => Err(Failure::failed(format!("cannot serve HTTP: {error}"))),
        () = end => Ok(()),
    }
}

/// Whether the example includes this container. Containers need root.
pub(super) fn is_shown() -> bool {
    rustix::process::geteuid().is_root()
}

/// Imports the image into the cluster and returns a service that runs it. `scratch` is for temporary files.
///
/// # Errors
/// When the image cannot be created.
pub(super) async fn service(client: &Client, scratch: &Path) -> Result<ServiceSpec, Failure> {
    let failed = |error: &dyn std::fmt::Display| {
        Failure::failed(format!("cannot make an image of this program: {error}"))
    };
    let archive = pack(scratch).map_err(|error| failed(&error))?;
    let source = Source::open(&archive).await?;
    let query = [("name", IMAGE)];
    let _made: ImageName = client.upload("/v1/images/import", &query, source, |_sent| ()).await?;
    fs::remove_file(&archive).ok();
    json::from_value(&json!({
        "Name": "hello-container",
        "Labels": { "example": "built-in" },
        "Routes": [{ "Host": HOST }],
        "Mode": { "Replicated": { "Replicas": 1 } },
        "TaskTemplate": { "StopGraceMs": 2000, "Runtime": { "Container": {
            "Image": IMAGE,
            "Init": true,
            "Program": { "Command": ["/swarm", "dev", "--hello"] }
        } } }
    }))
    .map_err(|error| failed(&error))
}

/// Packs this program as `/swarm`, and its shared libraries at their usual paths.
fn pack(scratch: &Path) -> io::Result<PathBuf> {
    let root = scratch.join("hello");
    let put = |from: &Path, to: &str| {
        let to = root.join(to.trim_start_matches('/'));
        fs::create_dir_all(to.parent().unwrap_or(&root))?;
        fs::copy(from, to).map(drop)
    };
    put(Path::new("/proc/self/exe"), "swarm")?;
    // The list of mappings is read as bytes, because it also has unrelated paths that may not be UTF-8.
    let maps = fs::read("/proc/self/maps")?;
    for library in libraries(&String::from_utf8_lossy(&maps)) {
        put(&library, &library.to_string_lossy())?;
        // The program refers to its dynamic loader by a fixed path. That path is usually a symbolic link, so it
        // differs from the path of the mapped file. The loader is therefore also stored in `/lib` and `/lib64`.
        if let Some(name) = library.file_name().and_then(|name| name.to_str())
            && name.starts_with("ld-")
        {
            put(&library, &format!("lib/{name}"))?;
            put(&library, &format!("lib64/{name}"))?;
        }
    }
    let archive = scratch.join("hello.tar");
    let packed = archive::pack(fs::File::open(&root)?, ".", fs::File::create(&archive)?);
    packed.map_err(io::Error::other)?;
    fs::remove_dir_all(&root)?;
    Ok(archive)
}

/// The shared libraries among the mapped files of a process, as listed in `/proc/PID/maps`.
fn libraries(maps: &str) -> BTreeSet<PathBuf> {
    let paths = maps.lines().filter_map(|line| line.split_once('/').map(|(_, path)| path));
    let is_library = |path: &&str| path.contains(".so") && !path.ends_with("(deleted)");
    paths.filter(is_library).map(|path| Path::new("/").join(path)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_mapped_files_are_not_taken_for_libraries() {
        let maps = "55d0-55d1 r--p 00000000 fe:00 1    /usr/bin/swarm\n\
            7f00-7f01 r-xp 00000000 fe:00 2    /usr/lib/x86_64-linux-gnu/libc.so.6\n\
            7f01-7f02 r--p 00000000 fe:00 2    /usr/lib/x86_64-linux-gnu/libc.so.6\n\
            7ffd-7ffe rw-p 00000000 00:00 0    [stack]\n";
        let found: Vec<_> = libraries(maps).into_iter().collect();
        assert_eq!(found, [PathBuf::from("/usr/lib/x86_64-linux-gnu/libc.so.6")]);
    }

    #[test]
    fn the_image_has_all_that_this_program_needs() {
        let scratch = tempfile::tempdir().expect("temp dir");
        let archive = pack(scratch.path()).expect("is packed");
        assert!(fs::metadata(archive).expect("is there").len() > 1 << 20);
        assert_eq!(
            fs::read_dir(scratch.path()).expect("is there").count(),
            1,
            "only the archive is left"
        );
    }
}
