//! The options of a rollout, and the way of a release to the hub. `fleet deploy` and `site upgrade` share them.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use swarm_fleet::render::Content;
use swarm_fleet::{FleetSpec, Selector, Wave, Window};
use swarm_manifest::duration;
use swarm_model::name::Name;
use swarm_model::units::millis;
use swarm_native::types::{DraftRequest, FleetChange, FleetDraft, FleetRequest};

use super::wait::Wait;
use crate::args::Global;
use crate::client::Client;
use crate::commands::shared::fleet_files::Signing;
use crate::exit::Failure;
use crate::output;

/// The hub may have to ask several registries.
const PATIENCE: Duration = Duration::from_secs(300);

#[derive(Debug, Args)]
pub(crate) struct Rollout {
    /// The sites, such as kind==store,region!=de, name==berlin-7 or all
    #[arg(long, value_name = "SELECTOR")]
    pub(super) sites: Option<Selector>,
    /// Numbers of sites, percentages or selectors, such as ring==canary,10%,100% [default: 100%]
    #[arg(long, value_name = "WAVES", value_delimiter = ',')]
    waves: Vec<Wave>,
    /// How long the release must stay healthy on a site [default: 0s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    soak: Option<Duration>,
    /// How long the release may take to become healthy before a site restores the previous one [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    health_timeout: Option<Duration>,
    /// When sites may start, in their own time zone, such as 02:00-05:00 [default: always]
    #[arg(long, value_name = "FROM-TO", value_parser = window)]
    window: Option<WindowOrAlways>,
    /// Ignore the fleet's window and soak this time; implies --force
    #[arg(long)]
    now: bool,
    /// A note for `swarm fleet history`, such as a commit
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// Make a release even if nothing has changed, so that failed sites try again
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    pub(super) signing: Signing,
    #[command(flatten)]
    pub(super) wait: Wait,
}

type WindowOrAlways = Option<Window>;

fn window(text: &str) -> Result<WindowOrAlways, swarm_fleet::Error> {
    (text != "always").then(|| text.parse()).transpose()
}

impl Rollout {
    /// A request without content. `spec` has the values of the options that are not given.
    pub(super) fn request(&self, mut spec: FleetSpec) -> FleetRequest {
        spec.sites = self.sites.clone().unwrap_or(spec.sites);
        if !self.waves.is_empty() {
            spec.waves.clone_from(&self.waves);
        }
        spec.rules.soak_ms = self.soak.map_or(spec.rules.soak_ms, millis);
        spec.rules.timeout_ms = self.health_timeout.map_or(spec.rules.timeout_ms, millis);
        spec.rules.window = self.window.unwrap_or(spec.rules.window);
        let note = self.note.clone().unwrap_or_default();
        FleetRequest {
            spec,
            note,
            force: self.force || self.now,
            now: self.now,
            ..FleetRequest::default()
        }
    }

    /// Rolls out `content`, by default to all sites, and waits.
    pub(crate) async fn release(
        &self,
        global: &Global,
        name: &Name,
        content: Content,
    ) -> Result<(), Failure> {
        let (client, request) = (global.client()?, self.request(FleetSpec::default()));
        let release = Box::pin(submit(&client, name, request, content, &self.signing)).await?;
        self.wait.run(&client, name, release, false).await
    }
}

pub(super) async fn draft(
    client: &Client,
    name: &Name,
    sites: Option<Selector>,
    images: BTreeSet<String>,
) -> Result<FleetDraft, Failure> {
    let path = format!("/v1/fleets/{name}/draft");
    client.post_within(&path, &[], &DraftRequest { sites, images }, PATIENCE).await
}

/// Like [`draft`], but the hub cannot choose the namespace of the signature.
pub(super) async fn draft_to_sign(
    client: &Client,
    name: &Name,
    images: BTreeSet<String>,
) -> Result<FleetDraft, Failure> {
    let draft = draft(client, name, None, images).await?;
    let FleetDraft { namespace, release, .. } = &draft;
    if !client.is_within(namespace) {
        return Err(Failure::usage(format!(
            "the hub names the namespace {namespace}: to sign for it, add -n {namespace}"
        )));
    }
    if u32::try_from(*release).is_err() {
        return Err(Failure::failed(format!("the hub names the implausible release {release}")));
    }
    output::note(&format!("signing release {release} of {namespace}/{name}"));
    Ok(draft)
}

pub(super) async fn send(
    client: &Client,
    name: &Name,
    request: &FleetRequest,
    is_dry: bool,
) -> Result<FleetChange, Failure> {
    let query = is_dry.then_some(("dry-run", "true"));
    client.post_within(&format!("/v1/fleets/{name}"), query.as_slice(), request, PATIENCE).await
}

/// Signs and stores a release, prints the result, and returns the release's number.
pub(super) async fn submit(
    client: &Client,
    name: &Name,
    mut request: FleetRequest,
    mut content: Content,
    signing: &Signing,
) -> Result<u64, Failure> {
    request.content = content.encode().into();
    if signing.is_given() {
        let unpinned = content.images.iter().filter(|it| it.1.is_empty()).map(|it| it.0.clone());
        let FleetDraft { namespace, release, images, warnings, .. } =
            draft_to_sign(client, name, unpinned.collect()).await?;
        warnings.iter().for_each(|it| output::warning(it));
        for (image, pinned) in content.images.iter_mut().filter(|it| it.1.is_empty()) {
            // The hub chooses the digest of a tag, but cannot replace a digest that the files name.
            let keeps = |it: &&String| image.find('@').is_none_or(|at| it.ends_with(&image[at..]));
            pinned.clone_from(images.get(image).filter(keeps).unwrap_or(image));
            output::note(&format!("signing the image {pinned}"));
        }
        signing.sign(&mut content, namespace.as_str(), name.as_str(), release)?;
        request.content = content.encode().into();
        if request.confirm.is_some() {
            let emptied = send(client, name, &request, true).await?.emptied;
            // A hub must not obtain more signatures than the user has confirmed.
            for site in emptied.iter().filter(|_| request.confirm == Some(emptied.len())) {
                output::note(&format!("signing the removal from {site}"));
                let signature = signing.removal(
                    namespace.as_str(),
                    name.as_str(),
                    release.saturating_sub(1),
                    Some(site.as_str()),
                )?;
                request.removals.extend(signature.map(|it| (site.to_string(), it)));
            }
        }
    }
    report(name, &send(client, name, &request, false).await?)
}

pub(super) fn report(name: &Name, change: &FleetChange) -> Result<u64, Failure> {
    change.warnings.iter().for_each(|it| output::warning(it));
    let same = if change.changed { "" } else { ", unchanged" };
    output::line(&format!("fleet {name}: release {}{same}", change.release))?;
    Ok(change.release)
}
