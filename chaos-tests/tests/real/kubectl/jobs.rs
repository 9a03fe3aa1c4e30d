//! Jobs and CronJobs: suspension, manual runs, and the Jobs that show the runs of a CronJob.

use anyhow::{Result, ensure};

use super::manifests::{IDLE, JOB_TEMPLATE, object, pod_spec};
use super::node::{Node, with_node};
use super::shell::matches;

fn report(fields: &str) -> String {
    let spec = format!("spec: {{{fields}, jobTemplate: {{spec: {{{JOB_TEMPLATE}}}}}}}");
    object("batch/v1", "CronJob", "report", &spec)
}

#[test(needs(SITE, KUBECTL))]
fn jobs_run_once_and_only_when_they_are_due() -> Result<()> {
    with_node(|node| {
        a_changed_config_map_leaves_a_running_job_alone(node)?;
        let spec = format!("spec: {{suspend: true, {JOB_TEMPLATE}}}");
        node.apply(&object("batch/v1", "Job", "later", &spec), "created")?;
        // The leader has time to start the suspended Job during this check.
        a_suspended_cron_job_runs_on_request(node)?;
        node.says("kubectl get jobs", "^later +Suspended +0/1")?;
        let patch = r#"{"spec": {"selector": {"matchLabels": {"a": "b"}}}}"#;
        let change = format!("kubectl patch job later -p '{patch}'");
        node.refuses(&change, "spec.selector: field is immutable")?;
        node.patch("job later", r#"{"spec": {"suspend": false}}"#)?;
        node.wait_for("complete", "job/later")?;
        node.delete("job --all")
    })
}

fn a_changed_config_map_leaves_a_running_job_alone(node: &Node) -> Result<()> {
    node.says("kubectl create configmap level --from-literal A=1", "created")?;
    node.says("kubectl create secret generic token --from-literal B=1", "created")?;
    let sources = "envFrom: [{configMapRef: {name: level}}, {secretRef: {name: token}}]";
    let pod = pod_spec(&format!("{IDLE}, {sources}"), "restartPolicy: Never");
    let job = object("batch/v1", "Job", "long", &format!("spec: {{template: {{{pod}}}}}"));
    node.apply(&job, "created")?;
    node.shows("pods", "^long-[a-z0-9]+ 1/1 Running")?;
    let old = node.field("pods", "/items/*/metadata/name")?;
    node.patch("configmap level", r#"{"data": {"A": "2"}}"#)?;
    node.keeps_showing("pods", &format!("^{old} 1/1 Running"))?;
    node.says("kubectl get jobs", "^long +Running +0/1 +[0-9]+s +[0-9]+s")?;
    let said = node.run("kubectl delete secret token")?;
    ensure!(!said.contains("not removed"), "deleting a Secret gives a warning: {said}");
    node.delete("job/long configmap/level")
}

fn a_suspended_cron_job_runs_on_request(node: &Node) -> Result<()> {
    node.apply(&report("schedule: '* * * * *', suspend: true"), "created")?;
    node.says("kubectl get cronjobs", "^report .* <none> +True +0 +<none> ")?;
    node.soon_says("swarm service inspect report", r#""NextRunAt": null"#)?;
    node.says("kubectl create job manual --from cronjob/report", "^job.batch/manual created$")?;
    node.wait_for("complete", "job/manual")?;
    node.says("kubectl describe job manual", "Controlled By: +CronJob/report")?;
    node.says("kubectl logs job/manual", "^done$")?;
    node.says("kubectl delete pods -l job-name=manual --dry-run=server", "server dry run")?;
    node.delete("pods --field-selector status.phase=Succeeded")?;
    node.keeps("pods?labelSelector=job-name=manual", "/items", "[]")?;
    node.shows("jobs", "^manual Complete 1/1")?;
    node.patch("cronjob report", r#"{"spec": {"suspend": false}}"#)?;
    node.soon_says("swarm service inspect report", r#""NextRunAt": ""#)?;
    node.delete("cronjob report")?;
    node.has("jobs?fieldSelector=metadata.name=manual", "/items", "[]")
}

#[test(needs(SITE, KUBECTL))]
fn the_runs_of_a_cron_job_are_shown_as_jobs() -> Result<()> {
    with_node(|node| {
        node.apply(&report("schedule: '0 0 29 2 *'"), "created")?;
        node.run("swarm service run report; swarm service run report")?;
        node.wait_for("complete", "job/report-1 job/report-2")?;
        node.shows("jobs", "^report-2 Complete 1/1")?;
        node.says("kubectl logs job/report-1", "^done$")?;
        node.says("kubectl describe job report-1", "Controlled By: +CronJob/report")?;
        let owner = "/items/*/metadata/ownerReferences/0";
        let pods = "pods?labelSelector=job-name=report-2";
        node.has(pods, &format!("{owner}/kind {owner}/name"), "Job report-2")?;
        matches(&node.field("cronjobs/report", "/status/lastSuccessfulTime")?, "^20")?;

        node.says("kubectl describe cronjob report", "Created job report-2")?;
        node.says("kubectl events --for job/report-1", "Completed +Job/report-1")?;
        node.delete("job report-2")?;
        node.has("pods", "/items/*/metadata/labels/job-name", "report-1")?;
        node.delete("cronjob --all")?;
        node.soon_says("kubectl get cronjobs,jobs,pods", "No resources found")
    })
}
