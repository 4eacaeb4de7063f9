//! Size limits for the parts of a plan, and the memory that they take from the budget.
//!
//! Texts that results repeat (ids, names) have limits of their own: a name of a megabyte on which a
//! hundred thousand steps depend would be repeated a hundred thousand times.

use prost::Message;
use serde::de::IgnoredAny;
use switchyard_proto::{
    MAX_STEPS,
    v1::{self, execute_request::Part},
};

use super::{Error, invalid};
use crate::plan::{ClusterIx, Step, Work};

/// Maximum number of clusters.
const MAX_CLUSTERS: usize = 10_000;
/// Longest id of a step and name of a cluster, in bytes: as long as the longest name in Kubernetes.
const MAX_NAME: usize = 253;
/// Longest text that describes a component, a design or a chart, in bytes.
const MAX_TEXT: usize = 1024;
/// Longest token for an observed state, in bytes.
const MAX_OBSERVED: usize = 128;
/// Longest URL of a chart, in bytes.
const MAX_URL: usize = 8 * 1024;
/// Maximum size of the access to a cluster, in bytes: that of a Secret, in which kubeconfigs are
/// stored.
const MAX_ACCESS: usize = 1024 * 1024;
/// Maximum number and bytes of accesses before the header, which selects the clusters.
const MAX_EARLY_ACCESS: usize = MAX_CLUSTERS;
const MAX_EARLY_ACCESS_BYTES: usize = 16 * 1024 * 1024;
/// Size from which a declaration is not parsed, in bytes. Adapters take no messages of this size,
/// so it is not sent.
const MAX_DECLARATION: usize = 4 * 1024 * 1024;

/// Memory that a run needs for a step besides its texts, for a unit, and for an edge, in bytes.
const OF_A_STEP: usize = size_of::<Step>() + 256;
const OF_A_UNIT: usize = 256;
const OF_AN_EDGE: usize = 16;

/// Returns the memory to reserve for a message when it is received, in bytes.
pub(super) fn held_for(part: &Part) -> usize {
    let beside = match part {
        Part::Step(step) => match &step.route {
            // The object that the declaration describes is kept as well.
            Some(v1::plan_step::Route::Adapter(route)) => OF_A_STEP + route.declaration.len(),
            Some(v1::plan_step::Route::Direct(_)) | None => OF_A_STEP,
        },
        // The decoded message.
        Part::Encoded(part) => OF_A_STEP + part.bytes.len(),
        Part::Header(_)
        | Part::Cluster(_)
        | Part::Cancel(_)
        | Part::Trailer(_)
        | Part::Approval(_)
        | Part::Start(_) => OF_A_STEP,
        Part::Expect(_) | Part::Stored(_) | Part::FollowUp(_) => OF_A_UNIT,
        // It is kept for the store too, and each value is masked in several spellings.
        Part::Source(source) => {
            OF_A_STEP + 4 * source.encoded_len() + source.secret_values.len() * OF_A_UNIT
        }
    };
    part.encoded_len() + beside
}

/// Returns the memory to reserve for a step's units and edges, in bytes. `before` yields the
/// clusters of each step that it runs after: if both steps have the same clusters, a unit waits for
/// the one on its own cluster, otherwise for all of them.
pub(super) fn held_for_order<'a>(
    work: &Work,
    depends_on: usize,
    before: impl Iterator<Item = &'a [ClusterIx]>,
) -> usize {
    let own = work.clusters();
    let awaited: usize = before.map(|earlier| if earlier == own { 1 } else { earlier.len() }).sum();
    own.len() * OF_A_UNIT + (depends_on + awaited * own.len()) * OF_AN_EDGE
}

pub(super) fn check_header(header: &v1::PlanHeader) -> Result<(), Error> {
    if header.step_count as usize > MAX_STEPS {
        return Err(Error::TooLarge(format!(
            "{} steps; the maximum is {MAX_STEPS}",
            header.step_count
        )));
    }
    if header.clusters.len() > MAX_CLUSTERS {
        return Err(Error::TooLarge(format!(
            "{} clusters; the maximum is {MAX_CLUSTERS}",
            header.clusters.len()
        )));
    }
    for name in &header.clusters {
        check(name, MAX_NAME, "header.clusters")?;
    }
    check_design(header.design.as_ref(), "header")?;
    if let Some(options) = &header.options {
        check(&options.default_namespace, MAX_NAME, "header.options.default_namespace")?;
    }
    check(&header.instance, 63, "header.instance")?;
    check(&header.plan_id, MAX_NAME, "header.plan_id")?;
    check(&header.traceparent, MAX_NAME, "header.traceparent")
}

/// `field` is the message that has the design.
pub(super) fn check_design(design: Option<&v1::DesignRef>, field: &str) -> Result<(), Error> {
    let Some(v1::DesignRef { id, name, version }) = design else { return Ok(()) };
    check(id, MAX_TEXT, &format!("{field}.design.id"))?;
    check(name, MAX_TEXT, &format!("{field}.design.name"))?;
    check(version, MAX_TEXT, &format!("{field}.design.version"))
}

pub(super) fn check_step(step: &v1::PlanStep, field: &str) -> Result<(), Error> {
    let inside = |name: &str| format!("{field}.{name}");
    check(&step.id, MAX_NAME, &inside("id"))?;
    if let Some(v1::Component {
        name,
        kind,
        api_version,
        model,
        model_version,
        registrant,
        registrant_kind,
    }) = &step.component
    {
        for text in [name, kind, api_version, model, model_version, registrant, registrant_kind] {
            check(text, MAX_TEXT, &inside("component"))?;
        }
    }
    if let Some(v1::ObjectIdentity { api_version, kind, namespace, name }) = &step.object {
        for text in [api_version, kind, namespace, name] {
            check(text, MAX_TEXT, &inside("object"))?;
        }
    }
    match &step.route {
        Some(v1::plan_step::Route::Adapter(route)) => {
            check(&route.host, MAX_NAME, &inside("adapter.host"))?
        }
        Some(v1::plan_step::Route::Direct(_)) | None => {}
    }
    match &step.chart {
        Some(v1::Chart { url, version, namespace, values }) => {
            check(values, switchyard_proto::MAX_CHART_VALUES, &inside("chart.values"))?;
            check(url, MAX_URL, &inside("chart.url"))?;
            check(version, MAX_TEXT, &inside("chart.version"))?;
            check(namespace, MAX_NAME, &inside("chart.namespace"))
        }
        None => Ok(()),
    }
}

/// Checks the access to a cluster and returns its encoded size in bytes.
pub(super) fn check_access(access: &v1::ClusterAccess) -> Result<usize, Error> {
    check(&access.name, MAX_NAME, "cluster.name")?;
    let bytes = access.encoded_len();
    if bytes > MAX_ACCESS {
        let what =
            format!("access to `{}` has {bytes} bytes; the maximum is {MAX_ACCESS}", access.name);
        return Err(Error::TooLarge(what));
    }
    Ok(bytes)
}

pub(super) fn check_expectation(
    v1::Expectation { step_id, cluster, observed }: &v1::Expectation,
) -> Result<(), Error> {
    check(step_id, MAX_NAME, "expect.step_id")?;
    check(cluster, MAX_NAME, "expect.cluster")?;
    check(observed, MAX_OBSERVED, "expect.observed")
}

pub(super) fn check_early_access(number: usize, bytes: usize) -> Result<(), Error> {
    if number > MAX_EARLY_ACCESS || bytes > MAX_EARLY_ACCESS_BYTES {
        return Err(Error::TooLarge(format!(
            "access to {number} clusters ({bytes} bytes) before the header; the maximum is \
             {MAX_EARLY_ACCESS} clusters and {MAX_EARLY_ACCESS_BYTES} bytes, so send the header \
             first"
        )));
    }
    Ok(())
}

/// Parses a declaration. One that is too large for any adapter is only checked to be JSON.
pub(super) fn declaration(text: &str) -> serde_json::Result<serde_json::Value> {
    if text.len() < MAX_DECLARATION {
        serde_json::from_str(text)
    } else {
        serde_json::from_str::<IgnoredAny>(text).map(|_| serde_json::Value::Null)
    }
}

fn check(text: &str, most: usize, field: &str) -> Result<(), Error> {
    if text.len() <= most {
        return Ok(());
    }
    invalid(field, format!("the text has {} bytes; the maximum is {most}", text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each limit is the largest value that is accepted.
    #[test]
    fn limits_are_exact() {
        let header = |steps: usize, clusters: usize| {
            let clusters = vec!["east".into(); clusters];
            check_header(&v1::PlanHeader {
                step_count: steps as u32,
                clusters,
                ..Default::default()
            })
        };
        assert!(header(MAX_STEPS, MAX_CLUSTERS).is_ok());
        assert!(header(MAX_STEPS + 1, 1).is_err() && header(1, MAX_CLUSTERS + 1).is_err());

        let expect = |length: usize| {
            let observed = "x".repeat(length);
            check_expectation(&v1::Expectation { observed, ..Default::default() })
        };
        assert!(expect(MAX_OBSERVED).is_ok() && expect(MAX_OBSERVED + 1).is_err());

        assert!(check_early_access(MAX_EARLY_ACCESS, MAX_EARLY_ACCESS_BYTES).is_ok());
        assert!(check_early_access(MAX_EARLY_ACCESS + 1, 1).is_err());
        assert!(check_early_access(1, MAX_EARLY_ACCESS_BYTES + 1).is_err());

        let access = |length: usize| {
            let source = Some(v1::cluster_access::Source::Kubeconfig("x".repeat(length)));
            v1::ClusterAccess { name: "east".into(), source }
        };
        let beside = access(MAX_ACCESS).encoded_len() - MAX_ACCESS;
        assert_eq!(check_access(&access(MAX_ACCESS - beside)).ok(), Some(MAX_ACCESS));
        assert!(check_access(&access(MAX_ACCESS - beside + 1)).is_err());
    }

    #[test]
    fn declaration_that_is_too_large_for_an_adapter_is_not_kept() {
        let read = |length: usize| declaration(&format!("\"{}\"", "x".repeat(length - 2))).unwrap();
        assert!(read(MAX_DECLARATION - 1).is_string() && read(MAX_DECLARATION).is_null());
        assert!(declaration(&"x".repeat(MAX_DECLARATION)).is_err());
    }
}
