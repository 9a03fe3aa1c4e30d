//! Runs of jobs: how they are shown, started and stopped.

use serde_json::{Value, json};
use swarm_model::id::TaskId;
use swarm_model::slot::Slot;
use swarm_model::task_state::ObservedState;

use crate::Fixture;
use crate::fake::node_id;
use crate::services::spec;

fn job(completions: u32) -> Value {
    spec("batch", json!({"ReplicatedJob": {"TotalCompletions": completions}}))
}

#[tokio::test]
async fn the_runs_of_a_job_show_their_progress() {
    let it = Fixture::new(1);
    let created = it.client.post("/v1/services/create", &job(2)).await;
    assert_eq!(created.status, 201, "{created:?}");
    it.backend.start_task(1, "batch", Slot::Job { run: 1, index: 1 }, node_id(1));
    it.backend.start_task(2, "batch", Slot::Job { run: 1, index: 2 }, node_id(1));
    it.backend.report(TaskId::from_raw(1 << 64), ObservedState::Complete);
    let service = it.client.get("/v1/services/batch").await.body;
    let run = &service["RunStatus"];
    assert_eq!(run["Began"], created.body["Revision"]);
    let figures = ["Succeeded", "Completions", "Running", "Failures"].map(|key| &run[key]);
    assert_eq!(figures, [1, 2, 1, 0], "{run}");
    assert_eq!(service["ServiceStatus"]["CompletedTasks"], 1);
    let task = it.client.get("/v1/tasks/batch.run1.2").await;
    assert_eq!((task.status, &task.body["Name"]), (200, &json!("batch.run1.2")));
    let status = it.client.get("/v1/status").await.body;
    assert_eq!(status["ServicesShort"], json!([]), "an active job has no missing tasks");
    it.backend.report(TaskId::from_raw(2 << 64), ObservedState::Complete);
    let runs = it.client.get("/v1/services/batch/runs").await;
    assert_eq!(runs.column("/State"), ["complete"]);
    let filtered = async |state: &str| {
        let filters = format!("%7B%22state%22:[%22{state}%22]%7D");
        it.client.get(&format!("/v1/services/batch/runs?filters={filters}")).await
    };
    assert_eq!(filtered("complete").await.column("/Number"), ["1"]);
    assert_eq!(filtered("failed").await.body, json!([]));
    assert!(filtered("done").await.message().contains("active, complete, failed"));
}

#[tokio::test]
async fn a_waiting_run_names_the_run_before_it() {
    let it = Fixture::new(1);
    it.client.post("/v1/services/create", &job(2)).await;
    it.backend.start_task(1, "batch", Slot::Job { run: 1, index: 1 }, node_id(1));
    it.backend.start_task(2, "batch", Slot::Job { run: 1, index: 2 }, node_id(1));
    it.client.post("/v1/services/batch/stop-run", &Value::Null).await;
    it.client.post("/v1/services/batch/run", &Value::Null).await;
    let runs = it.client.get("/v1/services/batch/runs").await;
    let reasons = runs.column("/Reason");
    assert!(reasons[0].starts_with("waits for the end of batch.run1.1 on "), "{reasons:?}");
    assert!(reasons[0].ends_with(" and 1 more, from earlier runs"), "{reasons:?}");
    assert_eq!((runs.column("/Running"), reasons[1].as_str()), (vec!["0".into(), "2".into()], ""));
    it.backend.report(TaskId::from_raw(1 << 64), ObservedState::Shutdown);
    it.backend.report(TaskId::from_raw(2 << 64), ObservedState::Shutdown);
    let service = it.client.get("/v1/services/batch").await.body;
    assert_eq!(service["RunStatus"]["Reason"], "");
}

#[tokio::test]
async fn tasks_are_found_if_their_service_has_the_same_name_as_a_run() {
    let it = Fixture::new(1);
    it.client
        .post("/v1/services/create", &spec("web.run3", json!({"Replicated": {"Replicas": 1}})))
        .await;
    it.backend.start_task(1, "web.run3", Slot::Replica(1), node_id(1));
    let found = async || it.client.get("/v1/tasks/web.run3.1").await;
    assert_eq!(found().await.body["Name"], "web.run3.1");
    it.client.post("/v1/services/create", &spec("web", json!({"GlobalJob": {}}))).await;
    assert_eq!(found().await.body["Name"], "web.run3.1", "the job `web` must not hide the task");
}

#[tokio::test]
async fn runs_are_started_and_stopped_or_refused_with_the_reason() {
    let it = Fixture::new(1);
    it.client.post("/v1/services/create", &job(2)).await;
    let start = || it.client.post("/v1/services/batch/run", &Value::Null);
    let refused = start().await;
    assert_eq!((refused.status, refused.code()), (409, "conflict"));
    assert!(refused.message().contains("run 1 of batch is still active"), "{refused:?}");
    let stop = async |query: &str| {
        let target = format!("/v1/services/batch/stop-run{query}");
        it.client.post(&target, &Value::Null).await
    };
    let wrong = stop("?run=last").await;
    assert!(wrong.message().ends_with("is not the number of a run"), "{wrong:?}");
    assert_eq!(stop("?run=1").await.status, 200);
    let none = stop("").await;
    assert_eq!((none.status, none.code()), (404, "not_found"));
    assert_eq!(start().await.status, 200);
    let runs = it.client.get("/v1/services/batch/runs").await;
    assert_eq!(runs.column("/State"), ["active", "stopped"]);
    it.client.post("/v1/services/create", &spec("web", json!({"Global": {}}))).await;
    let no_job = it.client.get("/v1/services/web/runs").await;
    assert_eq!((no_job.status, no_job.code()), (409, "conflict"));
    assert!(no_job.message().contains("is not a job"), "{no_job:?}");
}

#[tokio::test]
async fn fields_that_do_not_fit_a_job_are_refused_by_name() {
    let it = Fixture::new(1);
    let refusals = [
        ("Job", json!({"Replicated": {"Replicas": 1}}), "Job", json!({"KeepRuns": 3})),
        ("UpdateConfig", json!({"GlobalJob": {}}), "UpdateConfig", json!({"Parallelism": 2})),
        ("Job.KeepRuns", json!({"GlobalJob": {}}), "Job", json!({"KeepRuns": 0})),
        ("Job.DeadlineMs", json!({"GlobalJob": {}}), "Job", json!({"DeadlineMs": 0})),
    ];
    for (field, mode, key, value) in refusals {
        let mut spec = spec("batch", mode);
        spec[key] = value;
        let refused = it.client.post("/v1/services/create", &spec).await;
        assert_eq!((refused.status, refused.code()), (400, "invalid"), "{field}");
        assert!(refused.message().contains(&format!("{field}: ")), "{refused:?}");
    }
    let none = it.client.post("/v1/services/create", &job(0)).await;
    assert!(
        none.message().contains("TotalCompletions: must be from 1 to 100000, not 0"),
        "{none:?}"
    );
}

#[tokio::test]
async fn a_schedule_shows_its_next_time_and_an_invalid_one_is_refused() {
    let it = Fixture::new(1);
    let nightly = |cron: &str, zone: &str| {
        let mut spec = job(1);
        spec["Schedule"] = json!({"Cron": cron, "TimeZone": zone});
        spec
    };
    for (cron, zone, said) in [
        ("0 0 31 2 *", "UTC", "Schedule.Cron: \"0 0 31 2 *\" is never due"),
        ("0 3 * *", "UTC", "it has 4 fields instead of five"),
        ("@daily", "Europe/Berln", "no time zone \"Europe/Berln\"; similar names: Europe/Berlin"),
    ] {
        let refused = it.client.post("/v1/services/create", &nightly(cron, zone)).await;
        assert_eq!((refused.status, refused.code()), (400, "invalid"), "{cron} {zone}");
        assert!(refused.message().contains(said), "{refused:?}");
    }
    let created = it.client.post("/v1/services/create", &nightly("30 2 * * *", "UTC")).await;
    assert_eq!(created.status, 201, "{created:?}");
    let service = it.client.get("/v1/services/batch").await.body;
    let next = service["NextRunAt"].as_str().unwrap();
    assert!(next.ends_with("T02:30:00.000Z"), "{next}");
    assert_eq!(service["RunStatus"], Value::Null);
    let schedule = &service["Spec"]["Schedule"];
    assert_eq!((&schedule["Overlap"], &schedule["CatchUp"]), (&json!("skip"), &json!("last")));
    let started = it.client.post("/v1/services/batch/run", &Value::Null).await;
    assert_eq!(started.status, 200, "a scheduled job can be run at once: {started:?}");
    let mut web = spec("web", json!({"Global": {}}));
    web["Schedule"] = json!({"Cron": "@daily"});
    let refused = it.client.post("/v1/services/create", &web).await;
    assert!(refused.message().contains("Schedule: only jobs have a schedule"), "{refused:?}");
}
