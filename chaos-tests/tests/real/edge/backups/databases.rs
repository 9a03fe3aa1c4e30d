//! PostgreSQL and SQLite under load. `SWARM_SNAPSHOTS` is the number of copies that are restored and checked.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Disk};
use swarm_testing::needs::EDGE_TOOLS;

use super::rig::{Rig, restic};

/// Both scripts move amounts between rows, so that the sums agree only in a consistent copy. `count` prints the
/// number of transactions. `check` does that for a restored copy, unless it is inconsistent.
const POSTGRES: &str = r#"
export PGDATA=/data/pg PGHOST=/dev/shm PGUSER=app PGDATABASE=postgres
count() { psql -Atc 'select count(*) from pgbench_history'; }
serve() {
  initdb -U app -k --no-sync --wal-segsize=1 --no-locale -c listen_addresses= -c unix_socket_directories=/dev/shm \
    -c shared_buffers=1MB -c max_wal_size=4MB -c min_wal_size=2MB
  pg_ctl -w start
  pgbench -i -q
  exec pgbench -n -c 4 -R 300 -T 86400
}
check() {
  rm $PGDATA/postmaster.pid
  pg_ctl -w -o -F start >&2
  pg_amcheck --install-missing --heapallindexed --schema public >&2
  test "$(psql -Atc 'select count(*) from (select sum(abalance) from pgbench_accounts union
    select sum(tbalance) from pgbench_tellers union select sum(bbalance) from pgbench_branches union
    select sum(delta) from pgbench_history) sums')" = 1
  count
  pg_ctl -m immediate stop >&2
}"#;

const SQLITE: &str = r#"
export SQLITE_TMPDIR=/dev/shm
sql() { sqlite3 -bail -cmd '.timeout 60000' "$@"; }
count() { test -e /data/ready; sql /data/wal.db 'select count(*) from log'; }
serve() {
  for mode in delete wal; do
    sql /data/$mode.db "pragma journal_mode=$mode; create table a(id integer primary key, n, pad);
      create index by_n on a(n); insert into a select value, 0, randomblob(500) from generate_series(0, 9999);
      create table log(n)"
    while echo "begin; update a set n = n + 1, pad = randomblob(500) where id % 500 = $((RANDOM % 500));
      insert into log values(20); commit;"; do :; done | sql -mmap 99999999 /data/$mode.db &
  done
  : >/data/ready
  wait
}
check() {
  for mode in delete wal; do
    test "$(sql /data/$mode.db 'pragma integrity_check')" = ok
    test "$(sql /data/$mode.db 'select total(n) = (select total(n) from log) from a')" = 1
  done
  count
}"#;

async fn check(script: &str, copies: usize, disk: fn(&Path) -> Result<Option<Disk>>) -> Result<()> {
    let tools = EDGE_TOOLS.path();
    let rig = Rig::on(Cluster::start_on(1, 0, &[], disk).await?).await?;
    let copies: usize = std::env::var("SWARM_SNAPSHOTS").map_or(Ok(copies), |it| it.parse())?;
    let tools = tools.display().to_string();
    fs::write(rig.path("script"), format!("set -e; PATH={tools}/bin:/bin:/usr/bin\n{script}\n$1"))?;
    let mounts = [&tools, "/usr", "/lib", "/lib64", "/etc/passwd"]
        .into_iter()
        .filter(|it| Path::new(it).exists());
    let mounts = Vec::from_iter(mounts.map(|it| format!("-v {it}:{it}:ro"))).join(" ");
    rig.serve(&format!("{mounts} -v $S/script:/script:ro")).await?;
    rig.ok("exec db busybox chown 65534 /data").await?;
    let options = "--name load --monitor 0s --stop-signal KILL --user 65534 -v data:/data -v $S/script:/script:ro";
    rig.ok(&format!("service create {options} {mounts} app:1 sh /script serve")).await?;
    rig.protect("data", "--backup-to $S/target").await?;
    let (count, mut made, mut done) = ("exec load sh /script count", Vec::new(), 0_u64);
    for number in 0..copies {
        rig.until(count, |it| it.parse().is_ok_and(|it: u64| it > done + 20)).await?;
        done = rig.ok(count).await?.parse()?;
        made.push((
            rig.ok(if number % 2 == 0 { "volume backup data" } else { "volume snapshot data" })
                .await?,
            done,
        ));
    }
    rig.ok("service rm load").await?;
    let check = async |name: &str, least: u64| {
        let found: u64 = rig
            .ok("exec --user 65534 db sh /script check")
            .await
            .context(name.to_owned())?
            .parse()?;
        ensure!(found >= least, "{name} has {found} of {least} committed transactions");
        Ok(found)
    };
    let mut last = 0;
    for (name, least) in &made {
        rig.ok(&format!("volume restore data --from {name}")).await?;
        rig.has("db", "first").await?;
        last = check(name, last.max(*least)).await?;
    }
    let repository = rig.path("target").join(rig.repository("data").await?);
    restic(&repository, "check --read-data").await?;
    let (name, least) = &made[0];
    restic(
        &repository,
        &format!(
            "restore {name}:/data --delete --target {}",
            rig.files("data", 0).await?.display()
        ),
    )
    .await?;
    ensure!(check("restic's restore", *least).await? < last || copies == 1);
    Ok(())
}

#[test(needs(CONTAINERS, EDGE_TOOLS, RESTIC))]
async fn each_copy_of_postgres_under_load_is_consistent() -> Result<()> {
    check(POSTGRES, 50, |_| Ok(None)).await
}

#[test(needs(CONTAINERS, EDGE_TOOLS, RESTIC))]
async fn each_copy_of_sqlite_under_load_is_consistent() -> Result<()> {
    check(SQLITE, 50, |_| Ok(None)).await
}

#[test(needs(CONTAINERS, EDGE_TOOLS, Program("mkfs.btrfs"), RESTIC, File("/dev/loop-control")))]
async fn copies_that_share_blocks_on_btrfs_are_consistent() -> Result<()> {
    for script in [POSTGRES, SQLITE] {
        check(script, 4, |at| Disk::btrfs(at, 2048).map(Some)).await?;
    }
    Ok(())
}
