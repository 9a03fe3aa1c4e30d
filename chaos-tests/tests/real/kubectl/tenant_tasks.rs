//! What a node does for the tasks of a tenant: user ids, limits, bind mounts, storage and the choice of nodes.

use anyhow::Result;
use swarm_model::tenant::Tenant;

use super::node::{Node, with_node};

const CREATE: &str = "service create --monitor 0s --stop-grace-period 0s";

const POD: &str = "
apiVersion: v1
kind: Pod
metadata: {name: own}
spec:
  hostUsers: false
  volumes: [{name: shared, emptyDir: {}}]
  initContainers:
  - name: first
    image: app:1
    command: [sh, -c, 'cat /proc/self/uid_map >/shared/map']
    volumeMounts: [{name: shared, mountPath: /shared}]
  containers:
  - {name: main, image: 'app:1', command: [/bin/app], volumeMounts: [{name: shared, mountPath: /shared}]}
  - {name: side, image: 'app:2', command: [sleep, '999']}
";

/// Creates a tenant with the image `app:1`, which has the users `web` and `toor`, and a file in `/data`.
fn tenant(node: &Node, name: &str, options: &str) -> Result<()> {
    node.run("mkdir -p app/etc app/data; echo seed >app/data/seed; chown 33:33 app/data/seed")?;
    node.write(
        "app/etc/passwd",
        "root:x:0:0::/:/bin/sh\nweb:x:33:33::/:/bin/sh\ntoor:x:0:0::/:/bin/sh\n",
    )?;
    node.run(&format!("tar -C app -cf app.tar .; swarm namespace create {name} {options}"))?;
    node.run(&format!("swarm -n {name} image import app.tar app:1")).map(drop)
}

/// The command line that runs a script in a service of `shop`.
fn inside(service: &str, script: &str) -> String {
    format!("swarm -n shop exec {service} sh -ec '{script}'")
}

/// Creates a service in `shop`, and waits until the list of its tasks matches `pattern`.
fn ends_up(node: &Node, name: &str, words: &str, pattern: &str) -> Result<()> {
    node.run(&format!("swarm -n shop {CREATE} --detach --name {name} {words}"))?;
    node.soon_says(&format!("swarm -n shop service ps --no-trunc {name}"), pattern)
}

fn ids(tenant: u32) -> String {
    format!(" 0 +{} +65536", Tenant(tenant).first_id())
}

#[test(needs(SITE, KUBECTL))]
fn pod_without_host_users_has_one_user_namespace_for_all_containers() -> Result<()> {
    with_node(|node| {
        node.apply(POD, "created")?;
        node.wait_for("Ready", "pod/own")?;
        node.says("kubectl exec own -c main -- cat /shared/map", &ids(0))?;
        let link = |name| {
            node.run(&format!("kubectl exec own -c {name} -- busybox readlink /proc/self/ns/user"))
        };
        assert_eq!(link("main")?, link("side")?);
        assert_ne!(link("main")?, node.run("readlink /proc/self/ns/user")?);
        Ok(())
    })
}

#[test(needs(SITE, KUBECTL))]
fn root_of_a_tenant_is_root_only_in_its_container() -> Result<()> {
    with_node(|node| {
        tenant(node, "shop", "--default-limit memory=64m,pids=77")?;
        node.run("echo word | swarm -n shop secret create key -")?;
        let map = "'cat /proc/self/uid_map'";
        node.run(&format!(
            "swarm -n shop {CREATE} --name web --tty -v data:/data --tmpfs /t --secret source=key,uid=33,mode=0400 \
             --health-cmd {map} --health-interval 1s app:1 busybox httpd -f -p 80 -h /data"
        ))?;
        let owners =
            "busybox stat -c %u:%g / /bin/app /etc/hosts /dev/shm /t /data/seed /run/secrets/key";
        for (script, pattern) in [
            ("cat /proc/1/uid_map", &*ids(1)),
            (&format!("echo $({owners})"), "^0:0 0:0 0:0 0:0 0:0 33:33 33:0$"),
            ("wget -qO- 127.0.0.1/seed >/dev/stdout", "seed"),
            ("busybox su web -c \"cat /run/secrets/key\"", "word"),
            (
                "echo new >>/version; busybox chown 7:8 /version; busybox cp -p /version /data; cat /version",
                "new",
            ),
            ("cat /sys/fs/cgroup/pids.max || cat /sys/fs/cgroup/pids/pids.max", "^77$"),
            (
                "cat /sys/fs/cgroup/memory.max || cat /sys/fs/cgroup/memory/memory.limit_in_bytes",
                "^67108864$",
            ),
            ("cat /proc/self/status", "CapEff:.00000000a00405fb"),
        ] {
            node.says(&inside("web", script), pattern)?;
        }
        node.says("stat -c %u:%g n0/volumes/*/data/version", "^7:8$")?;
        node.says(
            "swarm -n shop cp web.1:/version copy; swarm -n shop cp copy web.1:/t/; cat copy",
            "new",
        )?;
        node.refuses("swarm -n shop exec --user 65536 web hostname", "below 65536")?;

        node.run(&format!(
            "swarm {CREATE} --name web --network none -v data:/data app:1 sleep 999"
        ))?;
        node.says("swarm exec web cat /proc/self/uid_map", " 0 +0 +4294967295")?;
        node.refuses("swarm exec web cat /data/version", "No such file")?;
        node.run("swarm exec web busybox arping -D -c 1 -w 1 -I lo 127.0.0.1")?;
        node.refuses(
            &inside("web", "busybox arping -D -c 1 -w 1 -I lo 127.0.0.1"),
            "not permitted",
        )?;

        let gains = "--security-opt no-new-privileges=false app:1 sleep 999";
        ends_up(node, "cron", gains, "Running +Running")?;
        node.run(&inside("cron", "echo >/proc/1/fd/1; busybox chmod 4755 /version"))?;
        node.refuses(
            &inside("cron", "busybox arping -D -c 1 -w 1 -I lo 127.0.0.1"),
            "not permitted",
        )?;

        let tasks = node.run("swarm -n shop service ps -q web")?;
        node.run("swarm namespace update shop --default-limit pids=88")?;
        node.stop()?;
        node.restart()?;
        node.soon_says(&inside("web", "cat /t/copy /proc/self/uid_map"), &ids(1))?;
        assert_eq!(node.run("swarm -n shop service ps -q web")?, tasks);

        node.run("head -c 400000 /dev/zero | swarm -n shop config create big -")?;
        let many = "$(seq -f --config=source=big,target=/%g 50) app:1 sleep 999";
        ends_up(node, "many", many, "configs and secrets have 20000000 bytes")?;
        older_service_restarts_under_a_stricter_level(node)?;
        restricted_tenant_has_no_root(node)
    })
}

fn older_service_restarts_under_a_stricter_level(node: &Node) -> Result<()> {
    let script = "until busybox rm /end; do sleep 0.2; done";
    node.run(&format!(
        "swarm -n old {CREATE} --name probe -v /proc:/host:ro app:1 sh -c '{script}'"
    ))?;
    node.run("swarm namespace update old --level restricted")?;
    node.run("swarm -n old exec probe busybox touch /first /end || true")?;
    node.soon_says("swarm -n old service ps probe", "Complete")?;
    node.soon_says("swarm -n old exec probe sh -c 'test ! -e /first && busybox id -u'", "^0$")
}

fn restricted_tenant_has_no_root(node: &Node) -> Result<()> {
    tenant(node, "bank", "--level restricted")?;
    let create = format!("swarm -n bank {CREATE} --cap-drop ALL --init");
    node.run(&format!("{create} --name good --user web app:1 sleep 999"))?;
    node.says("swarm -n bank exec good cat /proc/1/uid_map", &ids(2))?;
    node.refuses("swarm -n bank exec --user 0 good hostname", "level restricted")?;
    node.refuses(&format!("{create} --name bad --user toor app:1 sleep 999"), "its user is root")
}

#[test(needs(SITE, KUBECTL))]
fn allowed_bind_leads_nowhere_else_and_gets_no_set_user_id_files() -> Result<()> {
    with_node(|node| {
        node.run("mkdir srv other; ln -s ../other srv/link")?;
        tenant(node, "shop", "--allow bind=$PWD")?;
        ends_up(node, "web", "-v $PWD/srv:/srv -v data:/data app:1 sleep 999", "Running +Running")?;
        node.run(&inside(
            "web",
            "echo >/srv/file; busybox chmod 755 /srv/file; busybox ln -s ../.. /data/up",
        ))?;
        for mode in ["4755", "2755"] {
            node.refuses(
                &inside("web", &format!("busybox chmod {mode} /srv/file")),
                "not permitted",
            )?;
        }
        node.says("stat -c %u:%a srv/file", "^0:755$")?;
        ends_up(node, "reader", "-v $PWD/srv:/srv:ro app:1 sleep 999", "Running +Running")?;
        node.refuses(&inside("reader", "busybox chmod 4755 /version"), "not permitted")?;
        for (name, mount, pattern) in [
            ("link", "-v $PWD/srv/link:/x", "symbolic link"),
            ("below", "-v $PWD/srv/link/new:/x", "symbolic link"),
            ("above", "-v $PWD:/x:ro", "files of the node itself"),
            ("within", "-v $PWD/n0/volumes:/x:ro", "files of the node itself"),
            ("subpath", "--mount source=data,target=/x,volume-subpath=up", "cross-device"),
        ] {
            ends_up(node, name, &format!("{mount} app:1 sleep 999"), pattern)?;
        }
        node.run(&format!(
            "test ! -e other/new; swarm {CREATE} --name link -v $PWD/srv/link:/x app:1 sleep 999"
        ))
        .map(drop)
    })
}

#[test(needs(SITE, KUBECTL))]
fn storage_quota_stops_the_writer_and_the_tenant_can_recover() -> Result<()> {
    with_node(|node| {
        tenant(node, "shop", "--quota storage=20m")?;
        ends_up(node, "quiet", "app:1 sleep 999", "Running +Running")?;
        ends_up(node, "web", "-v data:/data app:1 sleep 999", "Running +Running")?;
        node.run("head -c 30000000 /dev/zero | tr -c x x >big; tar czf big.tgz big")?;
        node.run("swarm volume create new; swarm volume import new - <big.tgz; swarm -n shop volume create new")?;
        node.refuses("swarm -n shop volume import new - <big.tgz", "quota")?;
        // A task counts as growing until it has been measured once.
        node.run(&inside("web", "sleep 3"))?;
        node.run(&inside(
            "web",
            "for at in 0 15000000; do busybox fallocate -o $at -l 15000000 /data/big; done",
        ))?;
        let tasks = "swarm -n shop service ps --no-trunc web";
        node.soon_says(tasks, "Failed.*storage quota is 20MiB")?;
        node.soon_says(tasks, "Preparing.*storage quota is 20MiB")?;
        let cleaner = "--restart-condition none -v data:/data app:1 busybox rm /data/big";
        ends_up(node, "cleaner", cleaner, "Complete")?;
        node.soon_says(tasks, "Running +Running")?;
        node.says("swarm -n shop service ps -q quiet | wc -l", "^1$")?;
        let script =
            "exec 3>/big; busybox rm /big; busybox head -c 30000000 /dev/zero >&3; sleep 999";
        ends_up(node, "hidden", &format!("app:1 sh -c '{script}'"), "Failed.*storage quota")
    })
}
