//! Tests whether the kernel has the features that networks need.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;

use crate::kernel::{
    Chain, Expression, Field, Firewall, Hook, Links, Reply, Table, Tun, VethPair, in_new_namespace,
};

/// The name of the device and the table that are created for the trial.
const TRIAL: &str = "trial";

/// A feature that the kernel lacks, or that this process is not allowed to use.
#[derive(Debug)]
pub struct Missing {
    /// Its name in messages.
    pub feature: &'static str,
    /// The kernel's build option, without `CONFIG_`.
    pub option: &'static str,
    /// The error of the test.
    pub why: io::Error,
}

/// Tries all features that networks need, in a temporary network namespace.
///
/// # Errors
/// When this process cannot create a network namespace, for example without root.
pub fn missing() -> io::Result<Vec<Missing>> {
    in_new_namespace(|| {
        let mut tried = vec![
            ("TUN devices", "TUN", Tun::open(TRIAL).map(drop)),
            ("veth pairs", "VETH", pair()),
        ];
        let mut table = Table::here(TRIAL.to_owned());
        let mut attempt = |hook, rule: Vec<Expression>| {
            let chain = Chain { name: TRIAL.to_owned(), hook: Some(hook), rules: vec![rule] };
            let table = table.as_mut().map_err(|it| io::Error::new(it.kind(), it.to_string()))?;
            table.set(Firewall { chains: vec![chain], ..Firewall::default() })
        };
        let nftables = attempt(Hook::Forward, vec![Expression::Accept]);
        let has_nftables = nftables.is_ok();
        tried.push(("nftables", "NF_TABLES_IPV4", nftables));
        if has_nftables {
            let each = rules().into_iter();
            tried
                .extend(each.map(|(what, option, hook, rule)| (what, option, attempt(hook, rule))));
        }
        let missing = |(feature, option, tried): (_, _, io::Result<()>)| {
            tried.err().map(|why| Missing { feature, option, why })
        };
        Ok(tried.into_iter().filter_map(missing).collect())
    })
}

/// A message that names the features that the kernel lacks, and says what still works. `None` if no feature is
/// missing, or if this process cannot test the features.
pub fn missing_features() -> Option<String> {
    describe(&missing().ok()?)
}

fn describe(missing: &[Missing]) -> Option<String> {
    let name = |it: &Missing| format!("{} (CONFIG_{})", it.feature, it.option);
    let names = missing.iter().map(name).collect::<Vec<_>>().join(", ");
    (!missing.is_empty()).then(|| {
        format!("the kernel lacks {names}, so this node only runs tasks without a network")
    })
}

/// Adds the features that the kernel lacks to `error`, because the kernel's error codes do not name them.
pub(crate) fn with_missing_features(error: io::Error) -> io::Error {
    match missing_features() {
        Some(features) => io::Error::new(error.kind(), format!("{error}; {features}")),
        None => error,
    }
}

/// Creates a pair of interfaces in the namespace of the calling thread.
fn pair() -> io::Result<()> {
    let here = File::open("/proc/thread-self/ns/net")?;
    Links::here()?.add_pair(&VethPair {
        gso_max: None,
        name: "one",
        peer: "other",
        peer_in: here.as_fd(),
        mtu: 1500,
    })
}

/// A test rule for each nftables feature that is a separate kernel module.
fn rules() -> [(&'static str, &'static str, Hook, Vec<Expression>); 8] {
    let read = |what| Expression::Read { what, at: 0 };
    let redirect = Expression::Dnat { at: 0, has_port: false };
    let hash = Expression::Hash { from: 0, length: 4, below: 2, at: 0 };
    let random = Expression::Random { below: 2, at: 0 };
    let zone = Expression::Zone { at: 0 };
    let refuse = Expression::Reject(Reply::Prohibited);
    [
        (
            "destination NAT",
            "NFT_NAT",
            Hook::PreroutingNat,
            vec![read(Field::Destination), redirect],
        ),
        ("masquerading", "NFT_MASQ", Hook::PostroutingNat, vec![Expression::Masquerade]),
        ("random numbers", "NFT_NUMGEN", Hook::PreroutingNat, vec![random]),
        ("hashes", "NFT_HASH", Hook::PreroutingNat, vec![read(Field::Source), hash]),
        ("connection tracking", "NFT_CT", Hook::Forward, vec![read(Field::State)]),
        (
            "conntrack zones",
            "NF_CONNTRACK_ZONES",
            Hook::Raw,
            vec![read(Field::InputInterface), zone],
        ),
        ("FIB lookups", "NFT_FIB_IPV4", Hook::PreroutingFilter, vec![read(Field::AddressType)]),
        ("reject rules", "NFT_REJECT_IPV4", Hook::PreroutingFilter, vec![refuse]),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_names_the_feature_and_what_still_works() {
        assert_eq!(describe(&[]), None);
        let why = io::ErrorKind::NotFound.into();
        let message = describe(&[Missing { feature: "TUN devices", option: "TUN", why }]).unwrap();
        assert!(message.starts_with("the kernel lacks TUN devices (CONFIG_TUN)"), "{message}");
        assert!(message.ends_with("only runs tasks without a network"), "{message}");
    }

    #[test]
    fn the_kernel_that_runs_networks_lacks_nothing() {
        match missing() {
            Ok(missing) if std::path::Path::new("/dev/net/tun").exists() => {
                assert!(missing.is_empty(), "{missing:?}");
            }
            Ok(missing) => assert_eq!(missing[0].option, "TUN"),
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::PermissionDenied),
        }
    }
}
