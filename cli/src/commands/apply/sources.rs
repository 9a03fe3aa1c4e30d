//! The files of `swarm apply`: either one file in the native format, or any number of Kubernetes manifests.

use std::path::PathBuf;

use clap::Args;
use swarm_kube::{Object, is_manifest};
use swarm_native::types::{ApplyRequest, ManifestFile, ManifestRequest};

use crate::commands::text_file;
use crate::exit::Failure;
use crate::manifest::{self, kube};

// Where the objects come from.
#[derive(Debug, Args)]
pub(super) struct Sources {
    /// The file; - is stdin
    #[arg(required_unless_present = "filenames")]
    file: Option<PathBuf>,
    /// A file or directory with Kubernetes manifests; may be repeated
    #[arg(short, long = "filename", value_name = "PATH")]
    filenames: Vec<PathBuf>,
    /// Also read subdirectories
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Namespace for objects that have none [default: that of your credential]
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
}

/// The content of the files.
#[derive(Debug)]
pub(super) enum Content {
    Native(Box<ApplyRequest>),
    Kubernetes(Vec<Object>, ManifestRequest),
}

impl Sources {
    /// Reads the files.
    ///
    /// # Errors
    /// When a file cannot be read or parsed; the message of a parse error names the line.
    pub(super) fn read(&self) -> Result<Content, Failure> {
        let mut texts = Vec::new();
        for path in self.filenames.iter().chain(&self.file) {
            for file in kube::files(path, self.recursive)? {
                let text = text_file::read(&file)?;
                texts.push((file, text));
            }
        }
        match &texts[..] {
            [(path, text)] if !is_manifest(text) => {
                Ok(Content::Native(Box::new(manifest::of_text(path, text)?)))
            }
            _ => {
                let objects = kube::objects(&texts, self.namespace.as_deref())?;
                let files = texts
                    .into_iter()
                    .map(|(path, text)| ManifestFile { name: text_file::name(&path), text });
                let request = ManifestRequest {
                    files: files.collect(),
                    namespace: self.namespace.clone(),
                    delete: false,
                };
                Ok(Content::Kubernetes(objects, request))
            }
        }
    }
}
