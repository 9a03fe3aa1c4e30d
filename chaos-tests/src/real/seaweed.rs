//! SeaweedFS as a server of S3, on a machine of a [`Site`].

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;

use super::site::Site;
use super::wait_until;

const PATIENCE: Duration = Duration::from_secs(90);
/// The only bucket.
pub const BUCKET: &str = "bucket";
/// The id of the key, and the key.
pub const KEY: (&str, &str) = ("tester", "s3/secret+key");

/// The server ends with this value.
#[derive(Debug)]
pub struct Seaweed {
    /// The URL.
    pub endpoint: String,
    /// The file for `--s3-credentials-file`.
    pub credentials: PathBuf,
    /// The process.
    pub server: tokio::process::Child,
    _dir: tempfile::TempDir,
}

impl Seaweed {
    /// Starts the server of the kit `tools`, and creates the bucket.
    ///
    /// # Errors
    /// When the server does not answer in time.
    pub async fn start(tools: &Path, site: &Site, machine: usize) -> Result<Self> {
        let (dir, ip, (id, key)) = (tempfile::tempdir()?, format!("10.66.0.{}", machine + 1), KEY);
        let (credentials, endpoint) = (dir.path().join("credentials"), format!("http://{ip}:8333"));
        fs::write(&credentials, format!("AWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY={key}\n"))?;
        let user = json!({"name": id, "credentials": [{"accessKey": id, "secretKey": key}], "actions": ["Admin"]});
        fs::write(dir.path().join("s3.json"), json!({"identities": [user]}).to_string())?;
        let enter = format!("--net=/run/netns/{}", site.network(&machine.to_string()));
        let options = "-s3 -s3.config=s3.json -master.volumeSizeLimitMB=64 -volume.max=100 -master.raftHashicorp";
        // The server's Unix sockets have fixed names in /tmp.
        let script = format!(
            "exec 3<$0; mount -t tmpfs tmp /tmp; cp s3.json /tmp; cd /tmp; \
             exec /proc/self/fd/3 server -dir=/tmp -ip={ip} {options}"
        );
        let (mut weed, log) =
            (tokio::process::Command::new("nsenter"), File::create(dir.path().join("log"))?);
        weed.args([&enter, "unshare", "--mount", "sh", "-ec", &script])
            .arg(tools.canonicalize()?.join("bin/weed"));
        weed.env_clear().env("PATH", std::env::var("PATH")?).current_dir(&dir).kill_on_drop(true);
        let server = weed.stdout(log.try_clone()?).stderr(log).spawn()?;
        let curl = format!(
            "{enter} curl -sf -m 20 --noproxy * -X PUT --aws-sigv4 aws:amz:us-east-1:s3 -u {id}:{key}"
        );
        wait_until("SeaweedFS has made the bucket", PATIENCE, async || {
            let done = Command::new("nsenter")
                .args(curl.split(' '))
                .arg(format!("{endpoint}/{BUCKET}"))
                .output();
            done.ok()?.status.success().then_some(())
        })
        .await?;
        Ok(Self { endpoint, credentials, server, _dir: dir })
    }
}
