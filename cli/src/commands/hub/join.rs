//! `swarm hub join`: makes this cluster a site.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use swarm_federation::link::membership::{HubJoined, Joining};
use swarm_model::access::hub::HubRights;
use swarm_model::name::Name;

use crate::commands::shared::text_file;
use crate::exit::Failure;
use crate::global::Global;
use crate::output;

/// Longer than the node's own attempts.
const PATIENCE: Duration = Duration::from_secs(90);

/// Make this cluster a site of a hub; the site dials out, and needs no open port
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm hub join TOKEN --name berlin-7 --rights tenants")]
pub(crate) struct Join {
    /// The output of `swarm site token` on the hub. With -, the token is read from stdin
    token: String,
    /// The site's name on the hub: lower-case letters, digits and -
    #[arg(long)]
    name: Name,
    /// What the hub may do here: everything, anything within the namespaces that it creates, or only read
    #[arg(long, value_name = "admin|tenants|view")]
    rights: HubRights,
    /// Accept only releases that are signed for this public key
    #[arg(long, value_name = "FILE")]
    require_key: Option<PathBuf>,
    /// Dial this address before those that the hub announces; may be repeated
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',')]
    address: Vec<String>,
    /// Do not dial: write the request into this directory, for `swarm bundle receipts` on the hub
    #[arg(long, value_name = "DIR", conflicts_with = "address")]
    bundle: Option<PathBuf>,
}

impl Join {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        if let Some(absent) = self.bundle.as_ref().filter(|it| !it.is_dir()) {
            return Err(Failure::usage(format!("{} is not a directory", absent.display())));
        }
        let joining = Joining {
            token: if self.token == "-" { text_file::read("-".as_ref())? } else { self.token },
            name: self.name,
            rights: self.rights,
            require_key: self.require_key.as_deref().map(text_file::read).transpose()?,
            addresses: self.address,
            by_files: self.bundle.is_some(),
        };
        let client = global.client()?.everywhere();
        let joined: HubJoined = client.post_within("/v1/hub/join", &[], &joining, PATIENCE).await?;
        if let (Some(folder), Some(request)) = (self.bundle, joined.request) {
            let shown = folder.display();
            save(&folder, &joining.name, request.as_slice()).map_err(|error| {
                Failure::failed(format!(
                    "cannot write the request into {shown}: {error}; run the command again"
                ))
            })?;
            // The receipt tells the hub the site's architectures.
            let written = crate::commands::bundle::write_receipt(&client, &folder).await;
            written
                .unwrap_or_else(|it| output::warning(&format!("the receipt is not written: {it}")));
            output::note(&format!(
                "before the token expires, run `swarm bundle receipts {shown}` on the hub"
            ));
        }
        joined.warnings.iter().for_each(|it| output::warning(it));
        joined.waiting.inspect(|it| output::note(it));
        output::line(joining.name.as_str())
    }
}

fn save(bundle: &Path, site: &Name, request: &[u8]) -> io::Result<()> {
    let folder = bundle.join("swarm-receipts");
    fs::create_dir_all(&folder)?;
    let path = folder.join(format!("{site}.join"));
    // A link on the stick must not lead the write elsewhere.
    fs::remove_file(&path).ok();
    let mut file = File::create_new(path)?;
    file.write_all(request)?;
    file.sync_all()?;
    File::open(folder)?.sync_all()
}
