//! A node with a key runs no program that the key has not signed. `federation/transfers.rs` covers sites and bundles.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use swarm_testing::needs::COSIGN;

use crate::pages::{self, commands, page};
use crate::upgrades::Machine;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Notes the path by which it is run, and cannot be a daemon.
const WITNESS: &str =
    "#!/bin/sh\necho $0 >>$(dirname $0)/ran\n[ $1 = --version ] && echo swarm 0.0.1\n";

async fn run(machine: &Machine, line: &str) -> Result<String> {
    let line =
        format!("cd $SWARM_DATA_DIR/..; PATH=$PWD:$PATH; {}", line.replace("0.13.0", VERSION));
    pages::run(&machine.data_dir, &line).await
}

async fn fails(machine: &Machine, line: &str, reason: &str) -> Result<()> {
    let said = run(machine, &format!("! {line}")).await?;
    ensure!(said.contains(reason), "{line}: {said}");
    Ok(())
}

/// Prepares the file `next`, which must be refused on both paths without being run.
async fn refuses(machine: &Machine, prepare: &str, reason: &str) -> Result<()> {
    run(machine, &format!("rm -f ran; install witness next; {prepare}")).await?;
    fails(machine, "swarm upgrade next", reason).await?;
    fails(machine, "swarm upgrade --all next", reason).await?;
    run(machine, "test ! -e ran; test ! -e swarm.staged; test ! -e swarm.received").await.map(drop)
}

#[test(needs(OPENSSL))]
async fn only_signed_programs_run_and_only_the_key_or_root_changes_the_rules() -> Result<()> {
    let (it, page) = (&Machine::start().await?, page("docs/secure/signed-upgrades.md")?);
    fs::write(it.program.with_file_name("witness"), WITNESS)?;
    let (make, require) =
        (commands(&page, "Sign a release")?, commands(&page, "Require signatures")?);
    run(it, &make[..2].join("\n").replace("release.", "new.")).await?;
    run(it, &format!("cp swarm swarm-new; {}; {}", make.join("\n"), require[0])).await?;
    let keys = run(it, "swarm trust ls").await?;

    let sign = |rest: &str| format!("swarm trust sign next --key release.key --release {rest}");
    refuses(it, "", "is not signed").await?;
    fails(it, "swarm upgrade --allow-downgrade - <next", "is not signed").await?;
    refuses(it, &sign("9.0.0").replace("release.key", "new.key"), "another key").await?;
    refuses(it, &sign("9.0.0; sed -i s/echo.swarm/echo/ next"), "altered after").await?;
    refuses(it, &sign("0.0.1 --downgrade-from 0.0.2"), "is older than").await?;
    fails(it, "swarm upgrade --allow-downgrade next", "runs again").await?;
    let ran = run(it, "cat ran").await?;
    ensure!(ran.contains("/swarm.staged") && !ran.contains("/next"), "the source has run: {ran}");
    run(it, &sign("9.0.0")).await?;
    fails(it, "swarm upgrade next", "was signed as 9.0.0").await?;
    run(it, &sign("0.0.1 --downgrade-from 0.13.0 --next-key new.pub")).await?;
    fails(it, "swarm upgrade --all next", "runs again").await?;
    ensure!(run(it, "swarm trust ls").await? == keys, "a failed upgrade has replaced the key");

    run(it, &format!("{} --next-key new.pub; {}; cmp swarm swarm-new", make[2], require[1]))
        .await?;
    refuses(it, &sign("9.0.0"), "another key").await?;
    run(it, "cp node/upgrade-keys.json keys; : >node/upgrade-keys.json").await?;
    fails(it, "swarm upgrade next", "is damaged").await?;
    run(it, "cp keys node/upgrade-keys.json; swarm leave --force").await?;
    run(it, &format!("swarm init --listen-addr {0} --advertise-addr {0}", it.addr()?)).await?;
    ensure!(run(it, "swarm trust rm new.pub --upgrades").await?.contains("no key left"));
    Ok(())
}

mod trust {
    use super::*;

    #[test(needs(COSIGN))]
    async fn cosign_signs_a_program() -> Result<()> {
        let tools = COSIGN.path();
        let (it, tools) = (&Machine::start().await?, Path::new(&tools).canonicalize()?);
        let sign =
            commands(&page("docs/secure/signed-upgrades.md")?, "Sign with cosign")?.join("\n");
        let setup = format!("export COSIGN_PASSWORD=x PATH=$PATH:{}/bin", tools.display());
        run(it, &format!("{setup}; cp swarm swarm-new; {sign}")).await?;
        run(it, "swarm trust add cosign.pub --upgrades; swarm upgrade swarm-new").await?;
        fails(it, "swarm upgrade swarm.old", "is not signed").await
    }
}
