//! The outline of a stored plan: its steps without anything that may hold a secret.

use prost::Message as _;
use switchyard_proto::v1;

use super::stored;
use crate::store::EncodedPlan;

/// Returns the first steps that fit into `room` bytes, and the number of the others; `None` if the
/// plan is damaged.
pub(in crate::engine) fn of(
    plan: &EncodedPlan,
    mut room: usize,
) -> Option<(Vec<v1::PlanStep>, u32)> {
    let (_, _, encoded) = stored::read(&plan.head, &plan.steps).ok()?;

    let mut steps = Vec::new();
    for bytes in &encoded {
        let step = v1::PlanStep::decode(&bytes[..]).ok()?.without_content();
        // The tag and the length of a step take at most this much.
        let Some(left) = room.checked_sub(step.encoded_len() + 8) else { break };
        room = left;
        steps.push(step);
    }

    let left_out = (encoded.len() - steps.len()) as u32;
    Some((steps, left_out))
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::plan_step::Route;

    use super::*;

    #[test]
    fn outline_has_no_secret_and_counts_the_steps_that_do_not_fit() {
        let adapter = v1::AdapterRoute { declaration: "canary".into(), ..Default::default() };
        let step = v1::PlanStep {
            id: "web".into(),
            route: Some(Route::Adapter(adapter)),
            chart: Some(v1::Chart {
                url: "https://me:canary@charts.example/web.tgz?key=canary".into(),
                values: "canary".into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let steps = stored::EncodedSteps { steps: vec![step.encode_to_vec().into(); 10] };
        let plan = EncodedPlan { head: Default::default(), steps: steps.encode_to_vec().into() };

        let (steps, left_out) = of(&plan, 200).unwrap();

        assert_eq!((steps.len(), left_out), (3, 7));
        let outline = String::from_utf8_lossy(&steps[0].encode_to_vec()).into_owned();
        assert!(outline.contains("charts.example") && !outline.contains("canary"), "{outline}");
    }
}
