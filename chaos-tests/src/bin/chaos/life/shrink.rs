//! Looks for a shorter plan on a simpler site that fails in the same way.

use super::plan::Plan;

/// Calls `fails` at most `tries` times. Removes ever smaller runs of steps, and then single properties.
pub(super) async fn shrink(
    mut plan: Plan,
    mut tries: usize,
    mut fails: impl AsyncFnMut(&Plan) -> bool,
) -> Plan {
    let mut attempt = async |plan: &mut Plan, smaller: Plan| {
        if tries > 0 && smaller != *plan && smaller.check().is_ok() {
            tries -= 1;
            if fails(&smaller).await {
                *plan = smaller;
                return true;
            }
        }
        false
    };

    let mut width = plan.steps.len().div_ceil(2);
    while width > 0 {
        let mut at = 0;
        while at < plan.steps.len() {
            let mut smaller = plan.clone();
            smaller.steps.drain(at..plan.steps.len().min(at + width));
            if !attempt(&mut plan, smaller).await {
                at += width;
            }
        }
        width /= 2;
    }

    for property in plan.site.clone() {
        let mut smaller = plan.clone();
        smaller.site.remove(&property);
        smaller.complete();
        attempt(&mut plan, smaller).await;
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_causes_remain_and_the_tries_are_limited() {
        let plan: Plan =
            "witness,tenant,failover/backup,move,prune,check,cut-link,heal".parse().unwrap();
        let fails = async |plan: &Plan| {
            ["failover", "move", "cut-link"].iter().all(|it| plan.to_string().contains(it))
        };
        assert_eq!(
            shrink(plan.clone(), 50, fails).await,
            "failover/move,cut-link".parse().unwrap()
        );
        assert_eq!(shrink(plan.clone(), 2, fails).await, plan);
    }
}
