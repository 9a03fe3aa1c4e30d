//! Limits and confinement of containers on a kernel with only cgroup v2 and with AppArmor.

use crate::command::{Result, ensure};
use crate::guest::Guest;
use crate::trial::Trial;
use crate::wait;

/// Docker's client with the node as its engine.
const DOCKER: &str = "docker -H unix:///var/lib/swarm/docker.sock";
/// A profile that forbids a file to `/bin/busybox`, like the profiles that the packages of servers install.
const HOST_PROFILE: &str = "profile busybox /{,usr/}bin/busybox flags=(attach_disconnected) \
                            { file, capability, network, signal, deny /www/** r, }";

pub(super) fn run(trial: &Trial<'_>) -> Result {
    let mut guest = Guest::new(trial, 1)?;
    guest.boot("cgroup_disable=memory")?;
    guest.install()?;
    let init = guest.run("swarm init")?;
    trial.check("init warns without the memory controller", init.has("cgroup_enable=memory"));
    trial.check("a task with a memory limit names the remedy", memory_is_missing(&guest));
    trial.check("a user without sudo is told to use it", sudo_is_advised(&guest));
    guest.reboot()?;
    guest.run("stat -f -c %T /sys/fs/cgroup")?.is("cgroup2fs")?;
    trial.check("the task runs once the controller exists", memory_is_back(&guest));
    trial.check("a memory limit enables all controllers", controllers_are_visible(&guest));
    trial.check("Java sizes its heap from the limit", java_sees_the_limit(&guest));
    trial.check("a process over the limit dies alone", only_the_culprit_dies(&guest));
    trial.check("CPU and process limits take effect", other_limits_work(&guest));
    trial.check("each container of a pod has its limits", pods_are_limited(&guest));
    trial.check("limits outlast a reload of systemd", systemd_leaves_limits_alone(&guest));
    trial.check("nested cgroups are removed", nested_cgroups_are_removed(&guest));
    trial.check("a 32-bit program runs", old_programs_run(&guest));
    trial.check("the filter forces no mitigation", speculation_is_allowed(&guest));
    trial.check("containers have their own AppArmor profile", profile_is_entered(&guest));
    trial.check("file capabilities cause a warning", capabilities_are_explained(&guest));
    Ok(())
}

fn memory_is_missing(guest: &Guest<'_>) -> Result {
    guest.run("swarm service create -d --name limited --limit-memory 32m busybox")?;
    let tasks = guest.await_output("swarm service ps --no-trunc limited", "cannot limit memory")?;
    tasks.has("cgroup_enable=memory")?.has("cmdline.txt")?.lacks("as root")?;
    guest.attempt("swarm doctor")?.has("cgroup_enable=memory").map(drop)
}

fn sudo_is_advised(guest: &Guest<'_>) -> Result {
    guest.attempt_as_user("swarm node ls")?.failed()?.has("sudo")?.lacks("swarm init")?;
    let doctor = guest.attempt_as_user("swarm doctor")?;
    doctor.has("sudo swarm doctor")?.lacks("stop that program").map(drop)
}

fn memory_is_back(guest: &Guest<'_>) -> Result {
    guest.await_output("swarm exec limited cat /sys/fs/cgroup/memory.max", "33554432")?;
    guest.attempt("swarm doctor")?.has("cgroup v2, limits CPU, memory, pids")?;
    guest.run(&format!("{DOCKER} info --format '{{{{.MemoryLimit}}}}'"))?.is("true").map(drop)
}

/// Has to run before any container has a CPU limit, which would enable that controller for all.
fn controllers_are_visible(guest: &Guest<'_>) -> Result {
    let controllers = guest.run("swarm exec limited cat /sys/fs/cgroup/cgroup.controllers")?;
    controllers.has("cpuset cpu io memory")?.has("pids").map(drop)
}

fn java_sees_the_limit(guest: &Guest<'_>) -> Result {
    let java = "-v /usr:/usr:ro -v /etc/java-17-openjdk:/etc/java-17-openjdk:ro busybox \
                /usr/lib/jvm/default-java/bin/java -XX:+PrintFlagsFinal -version";
    let heap = "awk '$2 == \"MaxHeapSize\" { print $4 / 1048576 }'";
    // The default is a quarter of the memory.
    let run = format!("{DOCKER} run --rm --network none -m 512m {java} 2>&1 | {heap}");
    guest.run(&run)?.is("128").map(drop)
}

fn only_the_culprit_dies(guest: &Guest<'_>) -> Result {
    let program = "sh -c 'tail /dev/zero; echo child ended $?'";
    let run = format!("{DOCKER} run --rm --network none -m 16m busybox {program}");
    guest.run(&run)?.has("child ended 137")?;
    guest.run("swarm exec limited touch /tmp/same-container")?;
    let culprit = guest.attempt("swarm exec limited tail /dev/zero")?;
    ensure!(culprit.status == Some(137), "expected SIGKILL for {culprit}");
    guest.run("swarm exec limited ls /tmp/same-container").map(drop)
}

fn other_limits_work(guest: &Guest<'_>) -> Result {
    let run = format!("{DOCKER} run --rm --network none");
    let spin = "until grep \"nr_throttled [1-9]\" /sys/fs/cgroup/cpu.stat; do :; done";
    guest.run(&format!("{run} --cpus 0.2 busybox sh -c '{spin}'"))?;
    let fork = "for i in $(seq 40); do sleep 600 & done";
    let forked = guest.attempt(&format!("{run} --pids-limit 20 busybox sh -c '{fork}'"))?;
    forked.failed()?.has("can't fork").map(drop)
}

fn pods_are_limited(guest: &Guest<'_>) -> Result {
    let container = |name: &str, limits: &str| {
        format!(
            "{{name: {name}, image: busybox, command: [sleep, 1d], resources: {{limits: {{{limits}}}}}}}"
        )
    };
    let both =
        [container("a", "memory: 64Mi, cpu: 400m"), container("b", "memory: 16Mi, cpu: 500m")]
            .join(", ");
    let pod = format!(
        "{{apiVersion: v1, kind: Pod, metadata: {{name: pair}}, spec: {{containers: [{both}]}}}}"
    );
    guest.run(&format!("echo '{pod}' >pair.yaml; swarm apply -f pair.yaml"))?;
    let limits = "pair cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/cpu.max";
    guest.run(&format!("swarm exec -c a {limits}"))?.is("67108864\n40000 100000")?;
    guest.run("swarm exec -c a pair touch /first; swarm exec -c b pair touch /first")?;
    guest.attempt("swarm exec -c b pair tail /dev/zero")?.failed()?;
    wait::until(|| guest.run("swarm exec -c b pair test ! -e /first"))?;
    guest.run(&format!("swarm exec -c b {limits}"))?.is("16777216\n50000 100000")?;
    guest.run("swarm exec -c a pair test -e /first").map(drop)
}

/// systemd rewrites `cgroup.subtree_control` of the groups that it manages.
fn systemd_leaves_limits_alone(guest: &Guest<'_>) -> Result {
    guest.run("swarm exec limited touch /tmp/before-reload")?;
    guest
        .run("systemctl daemon-reexec; systemd-run --wait -p CPUQuota=50% -p AllowedCPUs=0 true")?;
    guest.run("systemctl daemon-reload; systemctl restart swarm")?;
    guest.await_output("swarm exec limited ls /tmp", "before-reload")?;
    guest.run("swarm exec limited cat /sys/fs/cgroup/memory.max")?.is("33554432")?;
    controllers_are_visible(guest)
}

fn nested_cgroups_are_removed(guest: &Guest<'_>) -> Result {
    let nest = "sh -c 'cd /sys/fs/cgroup; mkdir -p outer/inner; echo $$ >outer/inner/cgroup.procs; sleep 9999'";
    guest
        .run(&format!("{DOCKER} run -d --name nest --network none --privileged busybox {nest}"))?;
    let inner = guest.await_output("find /sys/fs/cgroup -name inner", "/outer/inner")?.text;
    guest.run(&format!("{DOCKER} rm -f nest"))?;
    let group = inner.trim_end_matches("/outer/inner");
    wait::until(|| guest.run(&format!("test ! -e {group}"))).map(drop)
}

fn old_programs_run(guest: &Guest<'_>) -> Result {
    let run = format!("{DOCKER} run --rm --network none -v /usr:/usr:ro busybox");
    let program = "sh -c 'grep Seccomp: /proc/self/status; /usr/lib32/libc.so.6'";
    guest.run(&format!("{run} {program}"))?.has("Seccomp:\t2")?.has("GNU C Library").map(drop)
}

/// The emulated processor has no such mitigation, so the kernel's trace has to show the flag.
fn speculation_is_allowed(guest: &Guest<'_>) -> Result {
    let event = "/sys/kernel/tracing/events/syscalls/sys_enter_seccomp";
    // The numbers are SECCOMP_SET_MODE_FILTER and SECCOMP_FILTER_FLAG_SPEC_ALLOW.
    guest.run(&format!("echo 'op == 1 && flags & 4' >{event}/filter; echo 1 >{event}/enable"))?;
    guest.run(&format!("{DOCKER} run --rm --network none busybox true; echo 0 >{event}/enable"))?;
    guest.run("cat /sys/kernel/tracing/trace")?.has("sys_seccomp(op: 1").map(drop)
}

fn profile_is_entered(guest: &Guest<'_>) -> Result {
    guest.run("swarm exec limited cat /proc/1/attr/current")?.is("swarm-default (enforce)")?;
    guest.run("swarm exec limited cat /proc/self/attr/current")?.is("swarm-default (enforce)")?;
    guest.run(&format!("echo '{HOST_PROFILE}' >profile; apparmor_parser --add profile"))?;
    let read = |option: &str| {
        guest.attempt(&format!(
            "{DOCKER} run --rm --network none {option} busybox cat /www/index.html"
        ))
    };
    let (confined, unconfined) = (read(""), read("--security-opt apparmor=unconfined"));
    guest.run("apparmor_parser --remove profile")?;
    unconfined?.has("Permission denied")?;
    confined?.is("busybox:latest").map(drop)
}

fn capabilities_are_explained(guest: &Guest<'_>) -> Result {
    const REMEDY: &str = "--security-opt no-new-privileges=false";
    let create = "swarm service create -d --name capable --user 1000";
    let program = "capable httpd -f -p 81 -h /www";
    guest.run(&format!("{create} {program}"))?.has(REMEDY)?;
    guest.await_output("swarm service logs capable", "Permission denied")?;
    guest.run(&format!("swarm service rm capable; {create} {REMEDY} {program}"))?.lacks(REMEDY)?;
    guest.await_output("curl -fsS localhost:81", "capable:latest").map(drop)
}
