//! A stand-in for Docker Hub: Docker's registry under the Hub's name, with images that contain only busybox.

use std::fs;
use std::path::Path;

use crate::command::{Background, Result, run};
use crate::lan::GATEWAY;
use crate::wait;

/// The host from which images without a registry's name are pulled.
pub(crate) const HUB: &str = "registry-1.docker.io";

/// The links lead to the programs of a guest if its `/usr` is mounted.
const ROOT: &str = "
rm -rf root; mkdir -p root/bin root/etc root/www; mkdir -m 1777 root/tmp
cp /bin/busybox root/bin/
echo nobody:x:65534:65534::/:/bin/false >root/etc/passwd
for name in $(/bin/busybox --list); do [ $name = busybox ] || ln -s busybox root/bin/$name; done
for name in lib lib32 lib64; do ln -s usr/$name root/$name; done
";
const SERVER: &str = "trap exit TERM; echo serving $(cat /www/index.html); httpd -f -h /www & wait";
const CAPABLE: &str = "setcap cap_net_bind_service=+ep /bin/busybox";

/// Starts the registry in the empty directory `dir`, with these images:
/// - `nginx:1.27`, `nginx:1.28` and `busybox:latest` serve their own name on port 80.
/// - `capable:latest` also has a file capability for ports below 1024.
pub(crate) fn start(dir: &Path, image: &Path) -> Result<Background> {
    let image = image.display();
    let configuration = format!(
        "version: 0.1\nstorage: {{filesystem: {{rootdirectory: store}}}}\n\
         http: {{addr: '{GATEWAY}:443', tls: {{certificate: '{image}/hub.crt', key: '{image}/hub.key'}}}}\n"
    );
    fs::write(dir.join("registry.yaml"), configuration)?;
    let registry = Background::start(dir, "docker-registry serve registry.yaml", &dir.join("log"))?;
    wait::until(|| run(dir, &format!("curl -fsSk --noproxy '*' https://{GATEWAY}/v2/")))?;
    for name in ["nginx:1.27", "nginx:1.28", "busybox:latest"] {
        push(dir, name, "true")?;
    }
    push(dir, "capable:latest", CAPABLE)?;
    Ok(registry)
}

/// Pushes an image whose history names the build step `step`.
fn push(dir: &Path, name: &str, step: &str) -> Result {
    run(dir, &format!("{ROOT}echo {name} >root/www/index.html; {}", step.replace(" /", " root/")))?;
    let layer = "tar --xattrs --xattrs-include=security.capability -cf layer.tar -C root .";
    let digest = run(dir, &format!("{layer}; sha256sum layer.tar | cut -c -64"))?.text;
    let configuration = format!(
        r#"{{"architecture": "amd64", "os": "linux",
        "config": {{"Env": ["PATH=/bin"], "Cmd": ["sh", "-c", "{SERVER}"]}},
        "rootfs": {{"type": "layers", "diff_ids": ["sha256:{digest}"]}},
        "history": [{{"created_by": "RUN {step}"}}]}}"#
    );
    fs::write(dir.join("config.json"), configuration)?;
    fs::write(
        dir.join("manifest.json"),
        r#"[{"Config": "config.json", "Layers": ["layer.tar"]}]"#,
    )?;
    run(dir, "tar -cf image.tar manifest.json config.json layer.tar")?;
    let copy = "NO_PROXY='*' skopeo --insecure-policy copy -q --dest-tls-verify=false";
    run(dir, &format!("{copy} docker-archive:image.tar docker://{GATEWAY}/library/{name}"))?;
    Ok(())
}
