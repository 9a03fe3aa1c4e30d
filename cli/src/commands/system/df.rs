//! `swarm system df`: shows what takes the space in this node's data directory.

use clap::Args;
use serde::Serialize;
use swarm_model::ordering::OrderBy as _;
use swarm_model::units::Bytes;
use swarm_native::types::{DiskGroup, DiskItem, DiskUsage, DiskUse};

use crate::client::Client;
use crate::exit::Failure;
use crate::output::format::Format;
use crate::output::line;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

/// Show the disk space of images, containers, volumes, logs, the build cache and the cluster's state
///
/// The sizes are those of this node. Reclaimable space can be freed without stopping anything. In JSON and
/// templates, sizes are in bytes.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm system df\n  \
    swarm system df -v --format '{{.Type}} {{.Name}} {{.Size}}'")]
pub(crate) struct Df {
    /// List each image, container, volume and log, the largest first
    #[arg(short, long)]
    verbose: bool,
    /// table, json (one line each) or a template like '{{.Type}} {{.Size}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

const GROUPS: [Column; 5] = [
    ("Type", "TYPE", Cut::No),
    ("TotalCount", "TOTAL", Cut::No),
    ("Active", "ACTIVE", Cut::No),
    ("Size", "SIZE", Cut::No),
    ("Reclaimable", "RECLAIMABLE", Cut::No),
];

const ITEMS: [Column; 5] = [
    ("Type", "TYPE", Cut::No),
    ("Name", "NAME", Cut::No),
    ("Active", "IN USE", Cut::No),
    ("Size", "SIZE", Cut::No),
    ("SharedSize", "SHARED", Cut::No),
];

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct GroupRow {
    #[serde(rename = "Type")]
    kind: DiskUse,
    total_count: usize,
    active: usize,
    size: u64,
    reclaimable: u64,
}

impl Row for GroupRow {
    fn cell(&self, field: &str) -> Option<String> {
        match field {
            "Size" => Some(Bytes(self.size).to_string()),
            "Reclaimable" => Some(Bytes(self.reclaimable).to_string()),
            _ => None,
        }
    }
}

#[derive(Debug, Serialize)]
struct ItemRow<'a> {
    #[serde(rename = "Type")]
    kind: DiskUse,
    #[serde(flatten)]
    item: &'a DiskItem,
}

impl Row for ItemRow<'_> {
    fn cell(&self, field: &str) -> Option<String> {
        match field {
            "Active" => Some(if self.item.active { "yes" } else { "no" }.to_owned()),
            "Size" => Some(Bytes(self.item.size).to_string()),
            "SharedSize" if self.item.shared_size == 0 => Some(String::new()),
            "SharedSize" => Some(Bytes(self.item.shared_size).to_string()),
            _ => None,
        }
    }
}

impl Df {
    /// Prints the sizes.
    ///
    /// # Errors
    /// When the node does not answer, or the template is invalid.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let usage: DiskUsage = client.get("/v1/system/df", &[]).await?;
        let options = ShowOptions { format: self.format, no_trunc: true, ..ShowOptions::default() };
        if self.verbose {
            let mut rows: Vec<_> = usage.groups.iter().flat_map(item_rows).collect();
            rows.order_by_key(|row| std::cmp::Reverse(row.item.size));
            list::show(&rows, &ITEMS, &options)?;
        } else {
            let rows: Vec<_> = usage.groups.iter().map(group_row).collect();
            list::show(&rows, &GROUPS, &options)?;
        }
        if !options.is_for_people() {
            return Ok(());
        }
        let taken = Bytes(usage.groups.iter().map(|group| group.size).sum());
        let (free, capacity) = (Bytes(usage.free), Bytes(usage.capacity));
        let DiskUsage { data_dir, inodes, free_inodes, .. } = &usage;
        let mut text =
            format!("\n{data_dir} takes {taken}; its disk has {free} of {capacity} free");
        if *inodes > 0 {
            text += &format!(", and {free_inodes} of {inodes} inodes");
        }
        line(&text)
    }
}

fn group_row(group: &DiskGroup) -> GroupRow {
    GroupRow {
        kind: group.kind,
        total_count: group.items.len(),
        active: group.items.iter().filter(|item| item.active).count(),
        size: group.size,
        reclaimable: group.reclaimable,
    }
}

fn item_rows(group: &DiskGroup) -> impl Iterator<Item = ItemRow<'_>> {
    group.items.iter().map(|item| ItemRow { kind: group.kind, item })
}
