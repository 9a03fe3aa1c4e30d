//! A node on a kernel without nftables. A seccomp filter gives the daemon the error of such a kernel.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, wait_until};
use swarm_testing::Need;

use crate::networks::run;
use crate::support::{LONG, SOON};

/// A Perl program that runs a command in which netfilter sockets cannot be opened. Its arguments are the numbers
/// of the system calls `prctl` and `socket`, and then the command. strace cannot select calls by their arguments.
const FILTER: &str = r"
my ($prctl, $socket) = splice @ARGV, 0, 2;
my ($load, $equals, $return) = (0x20, 0x15, 0x06);
my $filter = pack '(SCCL)*',
    $load, 0, 0, 0,  $equals, 0, 5, $socket, # the system call is socket
    $load, 0, 0, 16, $equals, 0, 3, 16,      # its family is AF_NETLINK
    $load, 0, 0, 32, $equals, 0, 1, 12,      # its protocol is NETLINK_NETFILTER
    $return, 0, 0, 0x50000 + 93,             # fail with EPROTONOSUPPORT
    $return, 0, 0, 0x7fff0000;               # allow everything else
my $program = pack 'S x![P] P', 8, $filter;
syscall($prctl + 0, 22, 2, $program) == 0 or die qq(seccomp: $!); # PR_SET_SECCOMP, SECCOMP_MODE_FILTER
exec @ARGV or die qq(exec: $!);
";

/// The words that run a command under [`FILTER`]; `None` if that is impossible on this machine.
fn wrapper() -> Option<Vec<String>> {
    let (prctl, socket) = match std::env::consts::ARCH {
        "x86_64" => ("157", "41"),
        "aarch64" => ("167", "198"),
        _ => return None,
    };
    let arguments = ["-e", FILTER, prctl, socket];
    let tried = Command::new("perl").args(arguments).arg("true").status().ok()?;
    tried.success().then(|| ["perl"].into_iter().chain(arguments).map(str::to_owned).collect())
}

const SECCOMP: Need = Need::Probe("perl, and seccomp on x86-64 or ARM64", || wrapper().is_some());

#[test(needs(CONTAINERS, NETWORKS, SECCOMP))]
async fn a_node_without_nftables_names_the_feature_and_runs_tasks_without_a_network() -> Result<()>
{
    let wrapper = wrapper().context("no filter")?;
    let mut cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    restart(&mut cluster, wrapper).await?;
    run(&dir, "network create shop").await?;
    let wanted =
        "lacks nftables (CONFIG_NF_TABLES_IPV4), so this node only runs tasks without a network";
    wait_until("`swarm net status` names the feature", SOON, async || {
        let status = Swarm::at(&dir, &["net", "status"]).run().await.ok()?;
        status.stderr.contains(wanted).then_some(())
    })
    .await?;
    wait_until("the log names the feature", SOON, async || {
        let log = std::fs::read_to_string(cluster.nodes()[0].log_file()).ok()?;
        log.contains(wanted).then_some(())
    })
    .await?;
    // After a restart, new rules wait until a user has used their format.
    run(&dir, "alert rule set network-fault --for 1s").await?;
    run(&dir, "alert settings --group 1s").await?;
    wait_until("a problem names the feature", LONG, async || {
        run(&dir, "alert ls").await.ok()?.contains(wanted).then_some(())
    })
    .await?;
    run(&dir, "service create --name plain --runtime process -- /bin/sleep 86400").await?;
    let task = run(&dir, "service ps -q plain").await?;

    // The failed starts of the data plane have left nothing that hinders a start with nftables.
    restart(&mut cluster, Vec::new()).await?;
    wait_until("the data plane answers", SOON, async || run(&dir, "net status").await.ok()).await?;
    ensure!(run(&dir, "service ps -q plain").await? == task, "the task was replaced");
    run(&dir, "network rm shop").await.map(drop)
}

async fn restart(cluster: &mut Cluster, wrapper: Vec<String>) -> Result<()> {
    cluster.node(0).kill()?;
    cluster.node(0).wrap(wrapper);
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    cluster.settled().await
}
