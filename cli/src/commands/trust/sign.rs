//! `swarm trust sign`: appends a signature to programs. It needs no node, and does not run them.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use swarm_signature::program::{Statement, TRAILER_MAX, Trailer, Version};

use super::upgrades::read_key;
use crate::commands::text_file;
use crate::commands::upgrade::binary::Binary;
use crate::exit::Failure;
use crate::hosting::signer;
use crate::hosting::upgrade::{Parts, keys};
use crate::output::{line, warning};

/// Sign swarm programs, for nodes that have a key for upgrades
///
/// The signature becomes part of each file, and replaces an earlier one.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm trust sign swarm-0.12.0-x86_64 swarm-0.12.0-arm64 --release 0.12.0 --key release.key")]
pub(crate) struct Sign {
    /// Files of the program, one for each architecture
    #[arg(value_name = "BINARY", required = true)]
    binaries: Vec<PathBuf>,
    /// Version of the programs
    #[arg(long, value_name = "VERSION", value_parser = version)]
    release: String,
    /// Sign with this private key (ECDSA P-256 in PEM)
    #[arg(long, value_name = "FILE", required_unless_present = "signer")]
    key: Option<PathBuf>,
    /// Sign with a shell command that reads the payload and prints the signature or cosign's bundle
    #[arg(long, value_name = "COMMAND", conflicts_with = "key")]
    signer: Option<String>,
    /// Let the programs replace this later version
    #[arg(long, value_name = "VERSION", value_parser = version)]
    downgrade_from: Vec<String>,
    /// Replace the signing key by this public key on each node that installs the programs
    #[arg(long, value_name = "FILE")]
    next_key: Option<PathBuf>,
}

fn version(text: &str) -> Result<String, &'static str> {
    text.parse::<Version>().map(|_| text.to_owned())
}

impl Sign {
    pub(super) fn run(self) -> Result<(), Failure> {
        let parts = self.binaries.iter().map(|it| Parts::read(it));
        let parts = parts.collect::<Result<Vec<_>, _>>()?;
        // A pattern of the shell may also match files that are not programs.
        Binary::read_all(&self.binaries)?;
        let statement = Statement {
            version: self.release,
            digests: parts.iter().map(|it| it.digest.clone()).collect(),
            downgrade_from: self.downgrade_from,
            next_key: self.next_key.as_deref().map(read_key).transpose()?,
        };
        if let Some(text) = keys::ignored_by(&statement.version) {
            warning(&text);
        }
        let payload = statement.payload();
        let signature = match &self.key {
            Some(file) => signer::with_key(&text_file::read(file)?, &payload)
                .map_err(|why| format!("{}: {why}", text_file::name(file))),
            None => signer::with_command(&self.signer.unwrap_or_default(), &payload),
        };
        let signature = signature.map_err(Failure::usage)?;
        let trailer = Trailer { payload: payload.into_bytes(), signature }.to_string();
        if trailer.len() > TRAILER_MAX {
            return Err(Failure::usage("the signature is too long: name fewer versions"));
        }
        for (path, parts) in self.binaries.iter().zip(parts) {
            let name = path.display();
            append(path, parts.size, &trailer)
                .map_err(|error| Failure::failed(format!("cannot write {name}: {error}")))?;
            line(&format!("Signed {name} as version {}.", statement.version))?;
        }
        Ok(())
    }
}

/// Replaces the file, because a program that runs cannot be written to.
fn append(path: &Path, size: u64, trailer: &str) -> io::Result<()> {
    let path = path.canonicalize()?;
    let program = File::open(&path)?;
    let mut signed = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    signed.as_file().set_permissions(program.metadata()?.permissions())?;
    io::copy(&mut program.take(size), signed.as_file_mut())?;
    signed.write_all(trailer.as_bytes())?;
    signed.as_file().sync_all()?;
    signed.persist(&path)?;
    Ok(())
}
