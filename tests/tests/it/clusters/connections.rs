//! Clusters that are missing, go away, are slow, are the wrong ones, or refuse the credentials.

use std::collections::BTreeMap;

use switchyard_proto::v1::{
    Change, ClusterAccess, Outcome, Verdict, execute_response::Event, target_result,
};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Gate, Proxy, Rule, Seen},
    harness::{
        control_planes::heavy,
        objects::config_map,
        outcomes::{assert_applied, failure, unusable},
        testbed::Testbed,
        wait::{SHORT_TIMEOUT_MS, eventually, within},
    },
    plan::Draft,
    sandbox::{ControlPlane, Credential, Kubeconfig, Sandbox},
};

/// Adds many objects, each as an independent component.
fn many(testbed: &Testbed, clusters: &[&str], number: usize) -> Draft {
    (0..number).fold(Draft::on(clusters), |draft, number| {
        let name = format!("map-{number}");
        draft.apply(&name, &[], &testbed.config_map(&name))
    })
}

fn outcomes_on(outcome: &client::Outcome, cluster: &str) -> BTreeMap<i32, usize> {
    let mut counts = BTreeMap::new();
    for target in outcome.results.iter().flat_map(|result| &result.targets) {
        if target.target
            == Some(switchyard_proto::v1::target_result::Target::Cluster(cluster.to_owned()))
        {
            *counts.entry(target.outcome).or_default() += 1;
        }
    }
    counts
}

/// A step that failed on one cluster has failed, and the result shows the clusters on which it was
/// applied.
#[tokio::test(start_paused = true)]
async fn failed_on_one_cluster_is_failed_and_says_where() {
    let testbed = Testbed::in_memory().await;
    let denied = Canned::refusal(
        403,
        "Forbidden",
        "configmaps \"first\" is forbidden: not here",
        serde_json::Value::Null,
    );
    testbed.west.add(Rule::patch("/first", Fault::Respond(denied)));
    let draft = Draft::on(&["east", "west"])
        .apply("first", &[], &testbed.config_map("first"))
        .apply("second", &["first"], &testbed.config_map("second"))
        .apply("third", &["second"], &testbed.config_map("third"))
        .apply("other", &[], &testbed.config_map("other"));

    let outcome = testbed.run(&draft).await;

    assert_eq!(outcome.outcomes()["first"], Outcome::Failed);
    assert_eq!(outcome.target("first", "east").unwrap().outcome(), Outcome::Succeeded);
    assert!(failure(&outcome, "first", "west").message.contains("not here"));
    for name in ["second", "third"] {
        assert_eq!(outcome.outcomes()[name], Outcome::Withheld);
        assert_eq!(testbed.east.applies(name) + testbed.west.applies(name), 0);
    }
    let withheld = outcome.result("third").unwrap().withheld.clone().unwrap();
    assert_eq!(
        (withheld.component.as_str(), withheld.root_component.as_str()),
        ("second", "first")
    );
    assert_eq!(outcome.outcomes()["other"], Outcome::Succeeded);
    assert_eq!(outcome.verdict(), Verdict::Partial);
    // `fulfilled_by` must not name the cluster on which the component failed.
    assert_eq!(outcome.summary.rows[0].fulfilled_by, ["east"]);
}

/// One API server under two names is refused, since it would be written twice.
#[tokio::test(start_paused = true)]
async fn one_api_server_under_two_names_is_refused() {
    let testbed = Testbed::in_memory().await;
    let draft = Draft::on(&["east", "west"]).apply("map", &[], &testbed.config_map("map"));
    let same = testbed.east.kubeconfig().to_string();

    let access = vec![client::kubeconfig("east", same.clone()), client::kubeconfig("west", same)];
    let status = testbed.try_run(&draft, access).await.unwrap_err();

    let unusable = unusable(&status);
    assert!(unusable["west"].contains("same API server as cluster east"), "{unusable:?}");
    assert_eq!(testbed.east.count(Seen::is_write), 0);
}

/// All unusable clusters are named in one error, each with its own reason, and none is touched.
#[tokio::test]
async fn all_unusable_clusters_are_named_in_one_error_and_none_is_touched() {
    let testbed = Testbed::real("all-bad").await;
    let west = Sandbox::shared().await.unwrap().west();
    let gone = Proxy::before(west).await.unwrap();
    gone.close();
    let web_page = Proxy::before(west).await.unwrap();
    web_page.add(Rule::any("/", Fault::Respond(Canned::status(200).text("<html>welcome</html>"))));
    let slammed = Proxy::before(west).await.unwrap();
    slammed.slam();
    let named = |proxy: &Proxy, name: &str| {
        let text = proxy.kubeconfig().to_string();
        text.replace(
            "    certificate-authority-data",
            &format!("    tls-server-name: {name}\n    certificate-authority-data"),
        )
    };
    let other_name = Proxy::before(west).await.unwrap();
    let bad = [
        ("authority", west.kubeconfig_wrong_authority().unwrap().to_string(), "certificate"),
        ("token", west.kubeconfig_wrong_token().to_string(), "does not accept the credentials"),
        (
            "nobody",
            west.kubeconfig(Credential::Nothing).to_string(),
            "does not accept the credentials",
        ),
        ("gone", gone.kubeconfig().to_string(), "refused"),
        ("web-page", web_page.kubeconfig().to_string(), "not a kubernetes api server"),
        ("slammed", slammed.kubeconfig().to_string(), "cannot be reached"),
        ("name", named(&other_name, "elsewhere.example.com"), "certificate"),
    ];
    let mut names: Vec<_> = bad.iter().map(|(name, ..)| *name).collect();
    names.push("east");
    let draft = Draft::on(&names).apply("map", &[], &testbed.config_map("map"));
    let mut access: Vec<_> =
        bad.iter().map(|(name, text, _)| client::kubeconfig(name, text.clone())).collect();
    access.push(client::kubeconfig("east", testbed.east.kubeconfig().to_string()));

    let status = testbed.try_run(&draft, access).await.unwrap_err();

    let unusable = unusable(&status);
    assert_eq!(unusable.len(), bad.len(), "{unusable:?}");
    for (name, _, text) in &bad {
        assert!(unusable[*name].to_lowercase().contains(text), "{name}: {}", unusable[*name]);
        assert!(status.message().contains(name));
    }
    assert_eq!(testbed.east.count(Seen::is_write), 0);
    assert_eq!(testbed.object("v1/configmaps", "map").await, None);
}

/// Clusters that do not answer are waited for in parallel, and not for long.
#[tokio::test(start_paused = true)]
async fn clusters_that_say_nothing_are_waited_for_together() {
    let testbed = Testbed::in_memory().await;
    testbed.west.mute();
    let others = [testbed.another_proxy(&testbed.west), testbed.another_proxy(&testbed.west)];
    others.iter().for_each(Proxy::mute);
    let draft =
        Draft::on(&["east", "west", "b", "c"]).apply("map", &[], &testbed.config_map("map"));
    let mut access = testbed.access();
    access.push(client::kubeconfig("b", others[0].kubeconfig().to_string()));
    access.push(client::kubeconfig("c", others[1].kubeconfig().to_string()));

    let dialled = async {
        let mute = [&testbed.west, &others[0], &others[1]];
        eventually("all to be dialled", async || mute.iter().all(|proxy| proxy.dials() > 0)).await;
        mute.map(Proxy::abandoned)
    };

    let (refused, abandoned) = tokio::join!(testbed.try_run(&draft, access), dialled);

    assert_eq!(abandoned, [0; 3], "all are dialled before one is given up");
    let status = refused.unwrap_err();
    let unusable = unusable(&status);
    assert_eq!(unusable.keys().collect::<Vec<_>>(), ["b", "c", "west"]);
    assert!(unusable["west"].contains("no connection within"), "{unusable:?}");
    assert_eq!(testbed.east.count(Seen::is_write), 0);
}

/// Kubeconfigs that kubectl accepts are accepted: with a server name for TLS, and with wrapped
/// authority data.
#[tokio::test]
async fn a_server_name_and_wrapped_authority_data_are_honoured() {
    let testbed = Testbed::on_loopback().await;
    let text = testbed.east.kubeconfig().to_string();
    let wrapped: String = text
        .lines()
        .map(|line| match line.split_once("certificate-authority-data: ") {
            None => format!("{line}\n"),
            Some((_, data)) => {
                let lines: Vec<_> = data
                    .as_bytes()
                    .chunks(64)
                    .map(|part| std::str::from_utf8(part).unwrap())
                    .collect();
                let lines = lines.join("\n      ");
                format!(
                    "    tls-server-name: localhost\n    certificate-authority-data: |\n      \
                     {lines}\n"
                )
            }
        })
        .collect();
    let draft = Draft::on(&["east"]).apply("map", &[], &testbed.config_map("map"));

    let outcome = testbed.try_run(&draft, vec![client::kubeconfig("east", wrapped)]).await.unwrap();

    assert_eq!(outcome.outcomes()["map"], Outcome::Succeeded);
}

/// If a cluster goes away during a run, its remaining steps fail; the run goes on to its summary.
#[tokio::test(start_paused = true)]
async fn a_cluster_that_goes_away_costs_its_own_part_only() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.west.add(Rule::patch("/configmaps/", Fault::Hold(gate)).after(3));
    let names: Vec<_> = (0..10).map(|number| format!("map-{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let draft = many(&testbed, &["east", "west"], 10)
        .step_timeout(SHORT_TIMEOUT_MS)
        .options(|options| options.max_in_flight = 1)
        .apply("dependent", &names, &testbed.config_map("dependent"))
        .apply("alone", &[], &testbed.config_map("alone"));

    let (outcome, ()) = tokio::join!(testbed.run(&draft), async {
        testbed.west.wait_for(4, Seen::is_write).await.unwrap();
        testbed.west.close();
        testbed.west.cut();
    });

    let east = outcomes_on(&outcome, "east");
    assert_eq!(east, BTreeMap::from([(Outcome::Succeeded.into(), 11)]));
    let west = outcomes_on(&outcome, "west");
    assert_eq!(west[&Outcome::Succeeded.into()], 3, "{west:?}");
    // The one in flight may have been written; the others are known not to be.
    assert_eq!(west[&Outcome::Indeterminate.into()], 1, "{west:?}");
    assert_eq!(west[&Outcome::Failed.into()], 7, "{west:?}");
    assert_eq!(outcome.outcomes()["dependent"], Outcome::Withheld);
    let unreachable = outcome.targets().filter(|target| target.outcome() == Outcome::Failed);
    for target in unreachable {
        let failure = target.error.as_ref().unwrap();
        assert_eq!(failure.reason, "UNREACHABLE", "{failure:?}");
        let words = ["cluster west", "cannot be reached"];
        assert!(words.iter().all(|words| failure.message.contains(words)), "{failure:?}");
    }
    assert_eq!(outcome.verdict(), Verdict::Partial);
}

#[tokio::test(start_paused = true)]
async fn a_slow_cluster_does_not_hold_up_the_others() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.west.add(Rule::patch("/configmaps/", Fault::Hold(gate.clone())));
    let draft = many(&testbed, &["east", "west"], 100);

    let of = |cluster: &str, outcome: &client::Outcome| {
        let target = Some(target_result::Target::Cluster(cluster.to_owned()));
        outcome.targets().filter(|result| result.target == target).count()
    };
    let east_first = |reported: &client::Outcome| {
        // Everything for east is done and reported before west has answered once.
        if of("east", reported) == 100 {
            gate.open();
        } else {
            assert_eq!(of("west", reported), 0);
        }
    };
    let outcome = testbed.run_watched(&draft, east_first).await;

    assert_eq!((of("east", &outcome), of("west", &outcome)), (100, 100));
}

/// A dead cluster is dialled a few times and not once per component, and requests that were never
/// sent have failed.
#[tokio::test(start_paused = true)]
async fn a_dead_cluster_is_dialled_a_few_times_only() {
    let testbed = Testbed::in_memory().await;
    let gate = Gate::shut();
    testbed.west.add(Rule::patch("/configmaps/", Fault::Hold(gate)));
    let draft = many(&testbed, &["east", "west"], 100)
        .step_timeout(SHORT_TIMEOUT_MS)
        .options(|options| options.max_in_flight = 10);

    let began = tokio::time::Instant::now();
    let (outcome, sent) = tokio::join!(testbed.run(&draft), async {
        testbed.west.wait_for(10, Seen::is_write).await.unwrap();
        testbed.west.slam();
        let sent = testbed.west.count(Seen::is_write);
        testbed.west.forget();
        testbed.west.cut();
        sent
    });

    assert_eq!(outcomes_on(&outcome, "east"), BTreeMap::from([(Outcome::Succeeded.into(), 100)]));
    let west = outcomes_on(&outcome, "west");
    assert_eq!(west[&Outcome::Indeterminate.into()], sent, "{west:?}");
    assert_eq!(west[&Outcome::Failed.into()], 100 - sent, "{west:?}");
    let unreachable = outcome.targets().filter(|target| target.outcome() == Outcome::Failed);
    assert!(
        unreachable
            .map(|target| target.error.as_ref().unwrap())
            .all(|failure| failure.reason == "UNREACHABLE")
    );
    // A few at first, and then one every two seconds.
    assert!(
        testbed.west.dials() as u64 <= 7 + began.elapsed().as_secs() / 2,
        "{} dials",
        testbed.west.dials()
    );
}

/// A restarting API server is waited for, and the results of requests in flight are checked.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn an_api_server_that_restarts_costs_nothing() {
    let _cores = heavy().await;
    let testbed = Testbed::real("restarts").await;
    let control_plane = ControlPlane::builder().cluster("main").start().await.unwrap();
    let cluster = control_plane.first();
    let draft = (0..60).fold(
        Draft::on(&["main"]).options(|options| options.max_in_flight = 1),
        |draft, number| {
            let name = format!("map-{number}");
            draft.apply(&name, &[], &config_map("default", &name))
        },
    );
    let access = vec![client::kubeconfig("main", cluster.kubeconfig_admin().to_string())];
    let mut execution = testbed.client.execute(draft.seal(), access).await.unwrap();
    let mut outcome = client::Outcome::default();
    while outcome.results.is_empty() {
        outcome.take(execution.next().await.unwrap().unwrap());
    }

    cluster.kill_api_server();
    cluster.start_api_server().await.unwrap();
    while let Some(event) = within(execution.next()).await.unwrap() {
        outcome.take(event);
    }

    assert_eq!(outcome.summary.counts["succeeded"], 60, "{:?}", outcome.summary.rows);
}

/// API servers that sometimes ask clients to reconnect (`--goaway-chance`), as many do, cause no
/// failures.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn an_api_server_that_sends_clients_elsewhere_costs_nothing() {
    let _cores = heavy().await;
    let testbed = Testbed::real("goaway").await;
    let control_plane =
        ControlPlane::builder().flag("--goaway-chance=0.02").audit().start().await.unwrap();
    let cluster = control_plane.first();
    let draft = (0..400).fold(Draft::on(&["main"]), |draft, number| {
        let name = format!("map-{number}");
        draft.apply(&name, &[], &config_map("default", &name))
    });
    let access = vec![client::kubeconfig("main", cluster.kubeconfig_admin().to_string())];

    let outcome = testbed.try_run(&draft, access).await.unwrap();

    assert_eq!(outcome.summary.counts["succeeded"], 400, "{:?}", outcome.summary.counts);
    let changes: std::collections::BTreeSet<_> =
        outcome.targets().map(|target| target.change()).collect();
    assert_eq!(changes.into_iter().collect::<Vec<_>>(), [Change::Created]);
}

/// Credentials that expire during a run are reported as such, with one request per component.
#[tokio::test(start_paused = true)]
async fn credentials_that_expire_are_named_and_not_tried_again() {
    let testbed = Testbed::in_memory().await;
    let unauthorised = Canned::recorded("token is unknown");
    testbed.west.add(Rule::any("/configmaps/", Fault::Respond(unauthorised)).after(2));
    let draft = many(&testbed, &["east", "west"], 6).options(|options| options.max_in_flight = 1);

    let outcome = testbed.run(&draft).await;

    let west = outcomes_on(&outcome, "west");
    assert_eq!(west, BTreeMap::from([(Outcome::Succeeded.into(), 2), (Outcome::Failed.into(), 4)]));
    for target in outcome.targets().filter(|target| target.outcome() == Outcome::Failed) {
        let failure = target.error.as_ref().unwrap();
        assert_eq!(failure.reason, "CREDENTIALS_REJECTED");
        assert!(failure.message.contains("no longer accepted by cluster west"), "{failure:?}");
    }
    assert_eq!(testbed.west.count(Seen::is_write), 6);
    assert_eq!(outcomes_on(&outcome, "east"), BTreeMap::from([(Outcome::Succeeded.into(), 6)]));
}

/// Without credentials in the request, a name is a context of the executor's own kubeconfig, and
/// nothing else is guessed.
#[tokio::test]
async fn names_are_contexts_of_the_executors_own_kubeconfig_and_nothing_is_guessed() {
    let folder = switchyard_tests::sandbox::Folder::new("own-kubeconfig").unwrap();
    let sandbox = Sandbox::shared().await.unwrap();
    let own = sandbox.east().kubeconfig_admin().merge(Kubeconfig::new().context(
        "elsewhere",
        &sandbox.west().url(),
        sandbox.west().authority().certificate(),
        Credential::Nothing,
    ));
    let path = folder.write("kubeconfig", &own.to_string()).unwrap();
    let path = path.to_str().unwrap();
    let testbed =
        Testbed::real_with("own-contexts", &["--kubeconfig", path, "--deny-request-kubeconfigs"])
            .await;
    let run = async |name: &str, access: Vec<ClusterAccess>| {
        testbed
            .try_run(&Draft::on(&[name]).apply("map", &[], &testbed.config_map(name)), access)
            .await
    };

    assert_eq!(run("east", vec![]).await.unwrap().verdict(), Verdict::Succeeded);
    let renamed = vec![client::context("prod", "east")];
    assert_eq!(run("prod", renamed).await.unwrap().verdict(), Verdict::Succeeded);

    let refused = async |name: &str, access| {
        unusable(&run(name, access).await.unwrap_err()).remove(name).unwrap()
    };
    let text = refused("north", vec![]).await;
    assert!(text.contains("no access to `north`") && text.contains("east, elsewhere"), "{text}");
    let text = refused("north", vec![client::context("north", "nowhere")]).await;
    assert!(text.contains("context `nowhere` was requested"), "{text}");
    assert!(refused("in-cluster", vec![]).await.contains("does not run in a cluster"));
    assert!(refused("elsewhere", vec![]).await.contains("does not accept the credentials"));
    let sent = vec![client::kubeconfig("east", testbed.east.kubeconfig().to_string())];
    assert!(refused("east", sent).await.contains("refused by this executor"));
    assert_eq!(testbed.east.dials(), 0);
}

/// If a run gets only the names of its clusters, it reports what it found there.
#[tokio::test(start_paused = true)]
async fn a_run_says_which_clusters_it_found() {
    let testbed = Testbed::in_memory().await;
    let draft = Draft::on(&["east", "west"]).apply("map", &[], &testbed.config_map("map"));

    let outcome = testbed.run(&draft).await;

    let Some(Event::RunStarted(started)) = &outcome.events[0].event else {
        panic!("{:?}", outcome.events[0])
    };
    let found: Vec<_> = started
        .clusters
        .iter()
        .map(|cluster| (cluster.name.as_str(), cluster.server.clone()))
        .collect();
    assert_eq!(found, [("east", testbed.east.url()), ("west", testbed.west.url())]);
    assert!(
        started.clusters.iter().all(|cluster| cluster.version.starts_with("v1.")),
        "{started:?}"
    );
    assert_applied(&outcome, "map", Change::Created);
}
