//! Containers from an image that only one node has.

use std::fs;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, PASSWORD, Registry, Swarm, busybox, wait_until};

use crate::reboots::booted;
use crate::support::{LONG, SOON, fails};

#[test(needs(CONTAINERS))]
async fn an_image_that_was_loaded_on_one_node_runs_on_all() -> Result<()> {
    let cluster = Cluster::start(3, 0).await?;
    let dirs: Vec<_> = cluster.nodes().iter().map(|node| node.dir.clone()).collect();
    let run = async |node: usize, words: &[&str]| Swarm::at(&dirs[node], words).run().await;
    for (name, script) in [("one", "echo $(cat /version); exec sleep 86400"), ("two", "exit 3")] {
        let files = busybox(cluster.scratch(), name, script)?;
        let files = files.to_string_lossy();
        run(0, &["image", "import", &files, &format!("app:{name}")]).await?.ok()?;
    }
    let archive = cluster.scratch().join("app.tar");
    let archive = archive.to_string_lossy();
    run(0, &["image", "save", "-o", &archive, "app:one", "app:two"]).await?.ok()?;
    run(0, &["image", "rm", "app:one", "app:two"]).await?.ok()?;
    ensure!(run(0, &["image", "ls", "-q"]).await?.ok()?.is_empty(), "images are left");
    let loaded = run(0, &["image", "load", "-i", &archive]).await?.ok()?;
    assert_eq!(loaded, "Loaded image: app:one\nLoaded image: app:two\n");

    let create = ["service", "create", "--name", "web", "--replicas", "3", "app:one", "/bin/app"];
    run(1, &create).await?.ok()?;
    for slot in ["web.1", "web.2", "web.3"] {
        assert_eq!(run(0, &["exec", slot, "cat", "/version"]).await?.ok()?, "one");
    }
    let logs = wait_until("each task has logged a line", SOON, async || {
        let logs = run(2, &["service", "logs", "--raw", "web"]).await.ok()?.ok().ok()?;
        (logs.lines().count() >= 3).then_some(logs)
    })
    .await?;
    assert_eq!(logs, "one\none\none\n");
    let id = run(0, &["image", "ls", "-q", "app:one"]).await?.ok()?;
    for node in 1..3 {
        let there = run(node, &["image", "ls", "-q"]).await?.ok()?;
        ensure!(there.contains(&id), "{there:?} on node {node}, not {id}");
    }
    fails(&run(0, &["image", "rm", "app:one"]).await?, 4, "is in use")?;

    // No registry listens at this address, so the pull fails at first. Once node 0 has an image of that name, the
    // pull copies the image from node 0.
    let name = "127.0.0.1:1/app:two";
    fails(&run(1, &["image", "pull", name]).await?, 5, "cannot be reached")?;
    run(0, &["image", "tag", "app:two", name]).await?.ok()?;
    run(1, &["image", "pull", name]).await?.ok()?;
    ensure!(
        run(1, &["image", "ls"]).await?.ok()?.contains("127.0.0.1:1/app"),
        "the pulled image is not listed under its name"
    );

    let update = run(1, &["service", "update", "--image", "app:two", "web"]).await?;
    fails(&update, 1, "rolled back")?;
    for slot in ["web.1", "web.2", "web.3"] {
        assert_eq!(run(0, &["exec", slot, "cat", "/version"]).await?.ok()?, "one");
    }

    // `prune` keeps `app:old` because an older version of the service `idle` refers to that image, even though no
    // task has used it.
    for name in ["old", "unused"] {
        let files = busybox(cluster.scratch(), name, "")?;
        run(0, &["image", "import", &files.to_string_lossy(), &format!("app:{name}")])
            .await?
            .ok()?;
    }
    let idle = ["service", "create", "-d", "--name", "idle", "--replicas", "0", "app:old", "app"];
    run(0, &idle).await?.ok()?;
    for image in ["app:one", "app:two"] {
        run(0, &["service", "update", "-d", "--image", image, "idle"]).await?.ok()?;
    }
    run(0, &["image", "prune", "--all"]).await?.ok()?;
    let left = run(0, &["image", "ls", "--format", "{{.Repository}}:{{.Tag}}"]).await?.ok()?;
    ensure!(left.contains("app:old") && !left.contains("app:unused"), "images after prune: {left}");

    let files = busybox(cluster.scratch(), "other", "")?;
    run(1, &["image", "import", &files.to_string_lossy(), "app:old"]).await?.ok()?;
    let said = run(1, &["service", "update", "-d", "--image", "app:old", "idle"]).await?;
    ensure!(said.stderr.contains("different images were loaded as app:old"), "{}", said.stderr);
    Ok(())
}

#[test(needs(CONTAINERS))]
async fn a_task_waits_for_the_only_holder_of_its_image() -> Result<()> {
    let (mut cluster, registry) = (Cluster::start(1, 1).await?, Registry::start()?);
    let dirs: Vec<_> = cluster.nodes().iter().map(|node| node.dir.clone()).collect();
    let run = async |node: usize, line: &str| {
        Swarm::at(&dirs[node], &Vec::from_iter(line.split(' '))).run().await
    };
    let shows = async |line: &str, words: &str| {
        wait_until(words, SOON, async || {
            let output = run(0, line).await.ok()?;
            (output.stdout + &output.stderr).contains(words).then_some(())
        })
        .await
    };
    let (name, files) =
        (format!("{}/own:1", registry.address()), busybox(cluster.scratch(), "app", "")?);
    let digest = run(1, &format!("image import {} {name}", files.display())).await?.ok()?;
    // A drained node makes no copy.
    run(0, "node update --availability drain self").await?.ok()?;
    let options = "-d --name web --constraint node.role==manager --restart-condition none";
    run(0, &format!("service create {options} {name}@{} sleep 86400", digest.trim()))
        .await?
        .ok()?;
    shows("doctor", "is in no registry, and only on").await?;

    cluster.node(1).stop().await?;
    run(0, "node update --availability active self").await?.ok()?;
    shows("service ps --no-trunc web", "which has it").await?;
    cluster.node(1).restart()?;
    cluster.converged(0, "web", SOON).await
}

#[test(needs(CONTAINERS))]
async fn all_nodes_use_the_mirrors_of_a_registry() -> Result<()> {
    let cluster = Cluster::start(1, 1).await?;
    let dirs: Vec<_> = cluster.nodes().iter().map(|node| node.dir.clone()).collect();
    let run = async |node: usize, line: &str| {
        Swarm::at(&dirs[node], &line.split(' ').collect::<Vec<_>>()).run().await
    };
    let mirror = Registry::start()?;
    let files = fs::read(busybox(cluster.scratch(), "one", "exec sleep 86400")?)?;
    // No registry listens at this address.
    let down = "127.0.0.1:1";
    let image = mirror.image(vec![files]).replace(&mirror.address().to_string(), down);
    fails(&run(1, &format!("image pull {image}")).await?, 5, "cannot be reached")?;
    fails(&run(0, &format!("registry mirror {down}")).await?, 3, "has no mirrors")?;
    run(0, &format!("registry mirror {down} http://{}", mirror.address())).await?.ok()?;
    let shown = run(0, &format!("registry mirror {down}")).await?.ok()?;
    assert_eq!(shown, format!("http://{}\n", mirror.address()));
    // The other node gets the change a moment later.
    let pull = format!("image pull {image}");
    wait_until("the mirror is used", SOON, async || run(1, &pull).await.ok()?.ok().ok()).await?;
    run(0, &format!("registry mirror --rm {down}")).await?.ok()?;
    fails(&run(0, &format!("registry mirror --rm {down}")).await?, 3, "has no mirrors")
}

#[test(needs(CONTAINERS))]
async fn a_worker_runs_a_private_image_and_starts_it_again_when_it_boots_alone() -> Result<()> {
    let mut cluster = Cluster::start(1, 1).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let run = async |line: &str, input: &str| {
        Swarm::at(&dir, &line.split(' ').collect::<Vec<_>>()).run_with(input.as_bytes()).await
    };
    let registry = Registry::start()?;
    let script = "cat /run/secrets/key >>/out/seen; exec sleep 86400";
    let files = fs::read(busybox(cluster.scratch(), "one", script)?)?;
    let image = registry.image(vec![files]).replace("/app@", "/private@");
    let login = format!("registry login -u me --password-stdin {}", registry.address());
    fails(&run(&login, "wrong").await?, 1, "does not accept the login")?;
    run(&login, PASSWORD).await?.ok()?;
    run("secret create key -", "key\n").await?.ok()?;
    let out = cluster.scratch().join("out");
    fs::create_dir(&out)?;
    let mount = format!("-v {}:/out", out.display());
    let place = "--constraint node.role==worker --secret key";
    run(&format!("service create --name web {place} {mount} {image}"), "").await?.ok()?;
    let starts = async |count: usize| {
        let seen = async || {
            let seen = fs::read_to_string(out.join("seen")).ok()?;
            (seen == "key\n".repeat(count)).then_some(())
        };
        wait_until(&format!("the container has started {count} times"), LONG, seen).await
    };
    starts(1).await?;

    // The site's power fails, and only the worker comes back.
    for number in 0..2 {
        cluster.node(number).lose_machine()?;
    }
    let id = cluster.scratch().join("boot_id");
    fs::write(&id, "5f2d4f2c-6f0e-4a63-9f0b-000000000004\n")?;
    cluster.node(1).wrap(booted(&id.display().to_string()));
    cluster.node(1).restart()?;
    starts(2).await
}
