//! Searches in a long history, and the runs that outlast the retention.

use super::*;

async fn ids(
    store: &Store,
    request: &v1::ListRunsRequest,
    visible: Option<&Visible>,
    most: usize,
) -> Vec<String> {
    store
        .list(request, visible, u64::MAX, most)
        .await
        .unwrap()
        .into_iter()
        .map(|(_, run)| run.run_id)
        .collect()
}

#[tokio::test]
async fn names_prefixes_and_permissions_also_find_the_runs_of_earlier_programs() {
    let files = Files::new();
    let store = files.open().await;
    let mut all = Vec::new();
    for number in 1..=300 {
        let mut run = new_run(&format!("a{}", number * 7919 % 1000));
        let id = format!("d{}", number % 3);
        let name = format!("d{}", number % 5);
        run.info.design = Some(v1::DesignRef { id, name, ..Default::default() });
        run.info.caller = format!("u{}", number % 7);
        run.info.dry_run = number % 140 == 5;
        run.contexts =
            [number % 11, number % 13].map(|context_number| format!("c{context_number}")).into();
        if number % 2 == 0 {
            start(&store, &run).await;
        } else {
            as_schema_2(&store, number, &run).await;
        }
        all.insert(0, run);
    }
    let some = Visible {
        caller: "u1".into(),
        contexts: (0..9).map(|context_number| format!("c{context_number}")).collect(),
    };
    for choice in 0..3 * 5 * 2 * 2 {
        let name = ["", "d1", "d4"][choice % 3];
        let prefix = ["", "a", "a1", "%", "a\0"][choice / 3 % 5];
        let visible = [None, Some(&some)][choice / 15 % 2];
        let skipped = [0_usize, 100][choice / 30];
        let before_run_id = skipped
            .checked_sub(1)
            .map(|position| all[position].info.run_id.clone())
            .unwrap_or_default();
        let request = v1::ListRunsRequest {
            name: name.into(),
            run_id_prefix: prefix.into(),
            before_run_id,
            ..Default::default()
        };
        let wanted = all[skipped..].iter().filter(|NewRun { info, contexts, .. }| {
            info.design
                .as_ref()
                .is_some_and(|design| ["", &design.id, &design.name].contains(&name))
                && info.run_id.starts_with(prefix)
                && visible.is_none_or(|visible| {
                    visible.caller == info.caller || contexts.is_subset(&visible.contexts)
                })
        });
        let wanted: Vec<_> = wanted.take(20).map(|run| run.info.run_id.clone()).collect();
        assert_eq!(ids(&store, &request, visible, 20).await, wanted, "{choice}");
    }
    assert_eq!(count(&store, "unindexed_runs").await, 0);

    // The oldest dry run lies beyond the runs that are read first.
    for (dry_run, most) in [(true, 2), (true, 20), (false, 20), (false, 290)] {
        let request = v1::ListRunsRequest { dry_run: Some(dry_run), ..Default::default() };
        let wanted = all.iter().filter(|run| run.info.dry_run == dry_run).take(most);
        let wanted: Vec<_> = wanted.map(|run| run.info.run_id.clone()).collect();
        assert_eq!(ids(&store, &request, None, most).await, wanted);
    }
}

/// Writes the rows that a program of schema 2 has for lists.
async fn as_schema_2(store: &Store, number: i64, run: &NewRun) {
    let id = &run.info.run_id;
    let info = hex::encode(run.info.encode_to_vec());
    let mut session = store.database.transaction().await.unwrap();
    let sql = format!(
        "INSERT OR IGNORE INTO plans VALUES (1, x'00', 0, 0); INSERT INTO runs (id, plan, \
         expires) VALUES ('{id}', 1, 0); INSERT INTO run_infos VALUES ({number}, x'{info}')"
    );
    session.script(&sql).await.unwrap();
    let filters =
        [index::design(&run.info.design.as_ref().unwrap().id), index::caller(&run.info.caller)];
    index::insert(
        &mut session,
        "run_filters (run, digest)",
        &filters.map(|digest| (number, digest)),
    )
    .await
    .unwrap();
    contexts::record(&mut session, number, &run.contexts).await.unwrap();
    session.commit().await.unwrap();
}

/// Each run is its kind, its clusters as bits, its namespace, its plan, and whether everything
/// expires after it.
async fn compare_retention(runs: Vec<(&str, u8, u8, u8, bool)>) {
    let files = Files::new();
    let store = files.open().await;
    let mut kept = std::collections::BTreeMap::<_, Vec<(u8, String)>>::new();
    for (number, (kind, clusters, namespace, plan, expires)) in runs.into_iter().enumerate() {
        let mut run = new_run(&number.to_string());
        run.info.design = Some(v1::DesignRef { id: "web".into(), ..Default::default() });
        run.info.clusters =
            [1, 2].iter().filter(|bit| clusters & **bit != 0).map(u8::to_string).collect();
        run.info.set_operation(if kind == "undeploy" {
            v1::Operation::Undeploy
        } else {
            v1::Operation::Deploy
        });
        run.info.dry_run = kind == "dry";
        run.header.partial = kind == "partial";
        run.plan.steps = vec![plan].into();
        run.header.options =
            Some(v1::RunOptions { default_namespace: namespace.to_string(), ..Default::default() });
        let verdict = if kind == "failed" { v1::Verdict::Failed } else { v1::Verdict::Succeeded };
        store.append(&start(&store, &run).await, &ending(batch(1, 1), verdict)).await.unwrap();
        for cluster in run.info.clusters.iter().filter(|_| kind.ends_with("deploy")) {
            let its = kept.entry((cluster.clone(), namespace)).or_default();
            its.retain(|(other, _)| *other != plan);
            its.insert(0, (plan, run.info.run_id.clone()));
            its.truncate(if kind == "deploy" { 3 } else { 0 });
        }
        if expires {
            store.expire(OVER).await.unwrap();
            let wanted: BTreeSet<_> = kept.values().flatten().map(|(_, id)| id.clone()).collect();
            assert_eq!(
                BTreeSet::from_iter(ids(&store, &Default::default(), None, 100).await),
                wanted
            );
            for (plan, id) in kept.values().flatten() {
                assert_eq!(store.plan(id).await.unwrap().unwrap().steps, vec![*plan]);
            }
        }
    }
}

proptest! {
    #![
        proptest_config(
            Config {
                cases: 12,
                rng_seed: RngSeed::Fixed(1),
                failure_persistence: None,
                ..Config::default()
            }
        )
    ]

    #[test]
    fn each_deployment_keeps_its_last_three_good_plans_until_it_is_undeployed(
        runs in prop::collection::vec(
            (
                prop_oneof![
                    2 => Just("deploy"),
                    1 => prop::sample::select(vec!["undeploy", "failed", "dry", "partial"]),
                ],
                1..4_u8, 0..2_u8, 0..6_u8, prop::bool::weighted(0.2),
            ),
            40,
        ),
    ) {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
            .block_on(compare_retention(runs));
    }
}
