//! The resource use of any node: both ends of [`Method::Metrics`].

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_gate::remote::metrics::{
    Answer, Curve, POINTS_MAX, Question, Sample, Subjects, unix_seconds,
};
use swarm_metrics::{Exposition, History, Key, Window, codec};
use swarm_model::id::{NodeId, ServiceId};
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_runtime::Detail;

use super::meter::Meter;
use super::{counters, own_series};
use crate::metrics::part::Metrics;

const DEADLINE: Duration = Duration::from_secs(3);

/// Asks `node`, which may be this node. An error says why the node did not answer.
pub(crate) async fn ask(
    metrics: &Arc<Metrics>,
    node: NodeId,
    question: Question,
) -> Result<Answer, String> {
    if node == metrics.id {
        return answer(metrics.clone(), question).await;
    }
    let call =
        metrics.transport.call(node, Method::Metrics, codec::encode(&question).into(), DEADLINE);
    let bytes = call.await.map_err(|error| crate::remote::reason(error).to_string())?;
    codec::decode(&bytes).unwrap_or_else(|| Err("its answer is unreadable".to_owned()))
}

/// Answers another node.
pub(crate) async fn serve(metrics: Arc<Metrics>, body: Bytes) -> Result<Bytes, Refusal> {
    let malformed = || Refusal::new(RefusalCode::Malformed, "the question is unreadable");
    let question = codec::decode(&body).ok_or_else(malformed)?;
    Ok(codec::encode(&answer(metrics, question).await).into())
}

async fn answer(metrics: Arc<Metrics>, question: Question) -> Result<Answer, String> {
    match question {
        Question::Scrape { tasks, with_node, with_machine } => {
            let tasks = counters::read(&metrics, tasks, Detail::Full).await;
            let own = if with_node {
                own_series::read(Arc::clone(&metrics), with_machine).await
            } else {
                Exposition::default()
            };
            Ok(Answer::Scrape(own, tasks))
        }
        Question::Sample => Ok(Answer::Sample(sample(&metrics).await)),
        Question::History { subjects, window, now } => {
            let window =
                window.shifted(i64::from(unix_seconds(metrics.clock.now())) - i64::from(now));
            let work = metrics.work;
            work.run(move || curves(&metrics.sampler.history(), subjects, window))
                .await
                .map(Answer::History)
        }
    }
}

/// The newest sample, and the tasks that have started since.
async fn sample(metrics: &Metrics) -> Sample {
    let (mut sample, mut new) =
        (metrics.sampler.newest.borrow().clone(), counters::subjects(metrics));
    new.retain(|it| !sample.tasks.contains_key(it));
    sample.tasks.extend(counters::measure(metrics, &mut Meter::default(), new).await);
    sample
}

fn curves(history: &History, subjects: Subjects, window: Window) -> Result<Vec<Curve>, String> {
    let slots = |service: ServiceId| Key::Slot(service, 0)..=Key::Slot(service, u32::MAX);
    let (groups, is_summed) = match subjects {
        Subjects::Node => (vec![Key::Machine..=Key::Network], false),
        Subjects::Services(all) => (all.into_iter().map(slots).collect(), true),
        Subjects::Slots(all) => (all.into_iter().map(slots).collect(), false),
    };
    let mut found = Vec::new();
    for group in groups {
        let sums =
            if is_summed { vec![group] } else { history.keys(group).map(|it| it..=it).collect() };
        for keys in sums {
            let key = *keys.start();
            found.extend(history.sum(keys, window).map(|points| (key, points)));
            if found.len().saturating_mul(window.points()) > POINTS_MAX {
                return Err("it has too many points: ask for fewer points or services".to_owned());
            }
        }
    }
    Ok(found)
}
