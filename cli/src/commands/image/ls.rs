//! `swarm image ls`: lists images.

use clap::Args;
use serde::Serialize;
use swarm_model::ordering::OrderBy as _;
use swarm_model::units::{Bytes, Timestamp};
use swarm_native::types::ImageEntry;

use crate::client::Client;
use crate::clock::ago;
use crate::commands::list_query;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions, filters_json};

/// Shown for an image without a name or tag.
const NONE: &str = "<none>";

/// List the images of this node
///
/// Filters: reference (a pattern like `app:*`), dangling (true: without a name), id.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm image ls\n  \
    swarm image ls --filter 'reference=app:*' --format '{{.Repository}}:{{.Tag}} {{.Size}}'")]
pub(crate) struct Ls {
    /// Show only images with this name
    #[arg(value_name = "REPOSITORY[:TAG]")]
    name: Option<String>,
    /// Show the digests
    #[arg(long)]
    digests: bool,
    /// Has no effect, since there are no intermediate images; accepted for Docker scripts
    #[arg(short, long, hide = true)]
    all: bool,
    #[command(flatten)]
    show: ShowOptions,
}

const COLUMNS: [Column; 6] = [
    ("Repository", "REPOSITORY", Cut::No),
    ("Tag", "TAG", Cut::No),
    ("Digest", "DIGEST", Cut::No),
    ("ID", "IMAGE ID", Cut::Id),
    ("CreatedSince", "CREATED", Cut::No),
    ("Size", "SIZE", Cut::No),
];

/// The columns of the table.
fn columns(digests: bool) -> Vec<Column> {
    COLUMNS.into_iter().filter(|(field, ..)| digests || *field != "Digest").collect()
}

/// One name of an image.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ImageRow {
    repository: String,
    tag: String,
    #[serde(rename = "ID")]
    id: String,
    digest: String,
    created_at: Option<Timestamp>,
    created_since: String,
    size: u64,
    platforms: Vec<String>,
}

impl Row for ImageRow {
    const IS_FILTERED: bool = true;

    fn cell(&self, field: &str) -> Option<String> {
        match field {
            "ID" => Some(self.id.trim_start_matches("sha256:").to_owned()),
            "Size" => Some(Bytes(self.size).to_string()),
            _ => None,
        }
    }
}

/// Repository and tag of a name.
fn parts(name: &str) -> (&str, Option<&str>) {
    let name = name.split('@').next().unwrap_or(name);
    match name.rsplit_once(':') {
        // A colon before the last slash belongs to the port of the registry.
        Some((repository, tag)) if !tag.contains('/') => (repository, Some(tag)),
        _ => (name, None),
    }
}

/// A row for each name. An image without a name shows the repository that it was pulled from.
fn rows(image: ImageEntry) -> Vec<ImageRow> {
    let row = |repository: &str, tag: &str| ImageRow {
        repository: repository.to_owned(),
        tag: tag.to_owned(),
        id: image.id.clone(),
        digest: image.id.clone(),
        created_at: image.created_at,
        created_since: image.created_at.map_or_else(|| "N/A".to_owned(), ago),
        size: image.size,
        platforms: image.platforms.clone(),
    };
    if image.repo_tags.is_empty() {
        let source = image.repo_digests.first().map_or(NONE, |name| parts(name).0);
        return vec![row(source, NONE)];
    }
    let tags = image.repo_tags.iter().map(|name| parts(name));
    tags.map(|(repository, tag)| row(repository, tag.unwrap_or(NONE))).collect()
}

impl Ls {
    /// Lists the images by name.
    ///
    /// # Errors
    /// When no node answers or a filter is unknown.
    pub(super) async fn run(mut self, client: &Client) -> Result<(), Failure> {
        self.show.filters.extend(self.name.map(|name| ("reference".to_owned(), name)));
        let filters = filters_json(&self.show.filters);
        let query = list_query(filters.as_deref(), false);
        let images: Vec<ImageEntry> = client.get("/v1/images", &query).await?;
        let mut rows: Vec<_> = images.into_iter().flat_map(rows).collect();
        rows.order_by(|a, b| (&a.repository, &a.tag, &a.id).cmp(&(&b.repository, &b.tag, &b.id)));
        list::show(&rows, &columns(self.digests), &self.show)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(tags: &[&str], source: Option<&str>) -> ImageEntry {
        ImageEntry {
            id: format!("sha256:{}", "0123456789abcdef".repeat(4)),
            repo_tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            repo_digests: source.into_iter().map(str::to_owned).collect(),
            platforms: vec!["linux/amd64".to_owned()],
            created_at: None,
            size: 3 << 20,
        }
    }

    fn shown(image: ImageEntry, options: &ShowOptions) -> String {
        list::render(&rows(image), &columns(false), options).expect("every field is there")
    }

    #[test]
    fn each_name_has_a_row_with_dockers_columns() {
        let table = shown(image(&["host:5000/app:2", "app:1"], None), &ShowOptions::default());
        let lines: Vec<Vec<_>> =
            table.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(lines[0], ["REPOSITORY", "TAG", "IMAGE", "ID", "CREATED", "SIZE"]);
        assert_eq!(lines[1], ["host:5000/app", "2", "0123456789ab", "N/A", "3MiB"]);
        assert_eq!(lines[2][..2], ["app", "1"]);
    }

    #[test]
    fn an_image_without_a_name_shows_where_it_came_from() {
        let format = "{{.Repository}} {{.Tag}}".parse().expect("is valid");
        let options = ShowOptions { format: Some(format), ..ShowOptions::default() };
        assert_eq!(shown(image(&[], None), &options), "<none> <none>");
        let source = "host:5000/app:2@sha256:00";
        assert_eq!(shown(image(&[], Some(source)), &options), "host:5000/app <none>");
    }
}
