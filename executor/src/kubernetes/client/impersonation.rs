//! Checks at the start that the executor may impersonate callers. Otherwise it would replace a
//! working executor, and then refuse every run.

use futures::{StreamExt as _, stream};
use k8s_openapi::api::authorization::v1::{SelfSubjectRulesReview, SubjectRulesReviewStatus};
use serde_json::json;
use tokio::time::{Duration, Instant, timeout_at};

use super::{
    Connection, RequestTarget,
    access::{Access, AccessSource},
};

/// A cluster that is down must not delay the start for long.
const TIMEOUT: Duration = Duration::from_secs(3);
const CLUSTERS_AT_ONCE: usize = 4;

/// Reports whether all the executor's clusters state that it may not impersonate anybody. A run on
/// a single cluster without that right fails with its own error.
pub(crate) async fn is_denied_everywhere(access: &Access) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    let clusters = access.clusters_to_list();

    let reviews: Vec<_> = clusters.iter().map(|name| own_rules(access, name, deadline)).collect();
    let all_deny = stream::iter(reviews)
        .buffer_unordered(CLUSTERS_AT_ONCE)
        .all(|rules| std::future::ready(rules.is_some_and(|rules| denies(&rules))));
    !clusters.is_empty() && timeout_at(deadline, all_deny).await.unwrap_or(false)
}

/// Returns the executor's rights on a cluster. An access review would miss a right that is limited
/// to some names.
async fn own_rules(
    access: &Access,
    name: &str,
    deadline: Instant,
) -> Option<SubjectRulesReviewStatus> {
    let mut config = access.cluster_config(name, &AccessSource::Name).await.ok()?;
    // In a run, the caller takes the place of the kubeconfig's own `as`.
    config.config.auth_info.impersonate = None;
    config.config.auth_info.impersonate_groups = None;
    let cluster = Connection::unproven(name, config, Default::default()).ok()?;

    let api_version = "authorization.k8s.io/v1";
    let kind = "SelfSubjectRulesReview";
    let resource = "selfsubjectrulesreviews";
    // Users and groups are cluster-scoped, so their rules are the same in every namespace.
    let review = json!({"apiVersion": api_version, "kind": kind, "spec": {"namespace": "default"}});
    let path = format!("/apis/{api_version}/{resource}");

    let target =
        RequestTarget { method: "POST", resource, api_version, kind, ..RequestTarget::default() };
    let reply = cluster.review(&path, &review, target, deadline).await?;
    serde_json::from_slice::<SelfSubjectRulesReview>(&reply.body).ok()?.status
}

/// The list of rules is incomplete if the cluster also has an authorizer other than RBAC.
fn denies(rules: &SubjectRulesReviewStatus) -> bool {
    let includes = |list: &[String], wanted: &[&str]| {
        list.iter().any(|item| item == "*" || wanted.contains(&item.as_str()))
    };
    let grants = rules.resource_rules.iter().any(|rule| {
        let resources = rule.resources.as_deref().unwrap_or_default();
        includes(&rule.verbs, &["impersonate"]) && includes(resources, &["users", "groups"])
    });
    !grants && !rules.incomplete
}
