//! One 429 changes no result, whichever request gets it.

use std::collections::BTreeSet;

use switchyard_proto::v1::Verdict;
use switchyard_tests::{
    client::{self, Outcome},
    fault::{Canned, Fault, Proxy, Rule},
    harness::{
        control_planes::heavy, design::design, objects::object, outcomes::fates, request::Request,
        seeds::seeds, services::Services,
    },
    sandbox::{Cluster, ControlPlane},
};

/// Returns what a run reports, without times and attempts.
fn results(outcome: &Outcome) -> BTreeSet<String> {
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    let targets = outcome.results.iter().flat_map(|result| {
        let name = &result.component.as_ref().unwrap().name;
        result.targets.iter().map(move |target| {
            format!("{name}: {:?} {:?} {:?}", target.outcome(), target.change(), target.warnings)
        })
    });
    targets.chain([format!("{:?} {:?}", fates(outcome), outcome.summary.warnings)]).collect()
}

/// Deploys, redeploys, prunes and undeploys. In each run the request with this number is throttled.
/// Returns the results, and the highest number of requests of a run.
async fn life_cycle(cluster: &Cluster, throttled: Option<u32>) -> (Vec<BTreeSet<String>>, usize) {
    let map = object("ConfigMap", "map", "default");
    let secret = object("Secret", "secret", "default");
    let both = Request::of(&design("throttled", &[&map, &secret]));
    let one = Request::of(&design("throttled", &[&map]));
    // The executor has not cached the discovery of a new address.
    let proxy = Proxy::before(cluster).await.unwrap();
    let mut all = Vec::new();
    let mut most = 0;
    for request in [both.clone(), both, one.clone().prune(), one.undeploy()] {
        proxy.clear();
        proxy.forget();
        if let Some(number) = throttled {
            proxy.add(
                Rule::any("/", Fault::Respond(Canned::status(429).retry_after(0)))
                    .after(number)
                    .times(1),
            );
        }
        let access = vec![client::kubeconfig("main", proxy.kubeconfig().to_string())];
        all.push(results(&Services::with_controllers().await.run_with(request.0, access).await));
        most = most.max(proxy.seen().len());
    }
    (all, most)
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn one_throttled_request_changes_no_result() {
    let _cores = heavy().await;
    // On a shared cluster, the kinds of other tests would change the requests and the warnings.
    let control_plane = ControlPlane::builder().start().await.unwrap();
    let cluster = control_plane.first();
    let (undisturbed, requests) = life_cycle(cluster, None).await;
    assert!(requests > 5, "{requests}");

    // Each seed stands for one request, and the fixed ones for all of them.
    let requests = requests as u64;
    for seed in seeds(3, 0..requests) {
        let number = u32::try_from(seed % requests).unwrap();
        assert_eq!(
            life_cycle(cluster, Some(number)).await.0,
            undisturbed,
            "request {number} of {requests}"
        );
    }
}
