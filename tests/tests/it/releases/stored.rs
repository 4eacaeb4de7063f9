//! Objects and Leases as each release wrote them are changed, pruned and undeployed.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use switchyard_proto::{
    derived,
    v1::{
        Change, OnFailure,
        Verdict::{Failed, Succeeded},
    },
};
use switchyard_tests::{
    harness::{
        api::ClusterApi,
        clusters::cluster_with_controllers,
        objects::{lease, text, with},
        recordings::{self, replay},
        repository::read,
        request::Request,
        user::User,
        wait::eventually,
    },
    sandbox::Sandbox,
};

use super::{RELEASES, since};

/// Reports whether a release wrote no tracking annotation, and derived an id from the name of a
/// design in a Meshery response.
fn is_before_format_3(release: &str) -> bool {
    !since("b525fc5").any(|later| later == release)
}

/// What a release left of `tests/releases/design.json`, under an id and in a namespace of the
/// test's own.
struct Stored {
    api: ClusterApi,
    namespace: String,
    design: Value,
    /// ConfigMap, Deployment, claim, and a protected Namespace.
    objects: [Value; 4],
}

fn fixture(name: &str, namespace: &str, id: &str) -> String {
    read(&format!("tests/releases/{name}"))
        .replace("fixture-space", namespace)
        .replace("fixture-design", id)
}

/// Puts the test's namespace into the compressed lists of objects that a Lease has since format 4.
fn move_listed_objects(lease: &mut Value, namespace: &str) {
    let Some(annotation) = lease.pointer_mut("/metadata/annotations/switchyard.dev~1deployments")
    else {
        return;
    };
    let mut deployments: Vec<Value> = serde_json::from_str(text(annotation)).unwrap();
    for deployment in &mut deployments {
        let packed = STANDARD.decode(text(&deployment["objects"])).unwrap();
        let list = String::from_utf8(zstd::decode_all(&*packed).unwrap()).unwrap();
        let moved = list.replace("fixture-space", namespace);
        deployment["objects"] =
            STANDARD.encode(zstd::encode_all(moved.as_bytes(), 1).unwrap()).into();
    }
    *annotation = Value::from(deployments).to_string().into();
}

impl Stored {
    async fn by(release: &str, id_of_name: fn(&str) -> String) -> Self {
        let cluster = cluster_with_controllers().await;
        let api = cluster.api().await;
        let namespace = cluster.namespace_for("stored").await.unwrap();
        let id = id_of_name(&namespace);
        let file = |name: &str| fixture(name, &namespace, &id);
        let mut objects: Vec<Value> = file(&format!("{release}/objects.jsonl"))
            .lines()
            .map(|line| line.parse().unwrap())
            .collect();
        // The Lease of 9fe7bad exists during a run, and after a crash. By now it has expired.
        let mut stored_lease =
            with(&objects.pop().unwrap(), "metadata name", lease(&id)["metadata"]["name"].clone());
        move_listed_objects(&mut stored_lease, &namespace);
        for object in objects.iter().chain([&stored_lease]) {
            api.restore(object).await.unwrap();
        }
        Self {
            api,
            design: file("design.json").parse().unwrap(),
            namespace,
            objects: objects.try_into().unwrap(),
        }
    }

    fn request(&self) -> Request {
        Request::of(&self.design).default_namespace(&self.namespace)
    }

    fn configuration(&mut self, component: usize) -> &mut Value {
        &mut self.design["components"][component]["configuration"]
    }

    async fn live(&self, component: usize) -> Value {
        self.api.get(&self.objects[component]).await.unwrap()
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn deployment_is_found_by_its_name_and_a_later_run_completes_its_record() {
    for release in RELEASES {
        let stored = Stored::by(release, |name| derived::id(name, "")).await;
        let name = &stored.namespace;
        let id = derived::id(&stored.namespace, "");
        let user = User::new(&cluster_with_controllers().await.kubeconfig_admin().to_string());

        let status = user.run(&format!("switchyard status {name}")).await;
        // Before format 4, a Lease has no name of a deployment.
        let known_as = if since("a56267d").any(|later| later == release) { name } else { &id };
        assert!(
            status.out.contains(&format!("Deployment {name}/")) && status.out.starts_with(known_as),
            "{release}: {status:?}"
        );
        let listed = user.run("switchyard list").await;
        assert_eq!(
            listed.ends(0, &[]).out.contains(known_as),
            release != "9fe7bad",
            "{release}: {}",
            listed.out
        );

        stored.request().run(Succeeded).await;
        let listed =
            user.run(&format!("switchyard history {id} -o json")).await.ends(0, &[]).json();
        assert_eq!(
            (listed.len(), text(&listed[0]["deployment"]["namespace"])),
            (1, name.as_str()),
            "{release}"
        );
    }
}

#[tokio::test]
async fn objects_are_migrated_once_and_no_pod_restarts() {
    for release in RELEASES {
        let stored = Stored::by(release, str::to_owned).await;
        stored.request().run(Succeeded).await;
        assert!(
            stored.request().run(Succeeded).await.targets().all(|target| target.attempts == 0),
            "{release}"
        );
        eventually("the first revision of the Deployment", async || {
            stored.live(1).await["metadata"]["annotations"]["deployment.kubernetes.io/revision"]
                == "1"
        })
        .await;
        let web = stored.live(1).await;
        assert_eq!(web["spec"], stored.objects[1]["spec"]);
        let managers = web["metadata"]["managedFields"]
            .as_array()
            .unwrap()
            .iter()
            .map(|entry| text(&entry["manager"]));
        let name = &stored.namespace;
        assert_eq!(
            managers.filter(|manager| manager.starts_with("switchyard")).collect::<Vec<_>>(),
            [format!("switchyard/{name}")]
        );
        assert_eq!(
            web["metadata"]["annotations"]["switchyard.dev/tracking-id"],
            format!("{name}::{name}::apps/Deployment:{name}/web")
        );
        assert!(stored.live(3).await["metadata"]["labels"]["design.meshery.io/id"].is_null());
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn values_are_changed_and_dropped_as_the_dry_run_shows() {
    for release in RELEASES {
        for (data, path) in [
            (json!({"colour": "red", "size": "10"}), "data.colour"),
            (json!({"colour": "blue"}), "data.size"),
        ] {
            let mut stored = Stored::by(release, str::to_owned).await;
            stored.configuration(0)["data"] = data.clone();
            // A volume with its old source beside the new one would be invalid.
            stored.configuration(1)["spec"]["template"]["spec"]["volumes"] =
                json!([{"name": "cache", "configMap": {"name": "settings"}}]);
            let dry = Request(stored.request().dry()).run(Succeeded).await;
            let diff = &dry.result("settings").unwrap().targets[0].diff;
            assert_eq!(
                diff.iter().map(|field| field.path.as_str()).collect::<Vec<_>>(),
                [path],
                "{release}"
            );
            assert_eq!(
                stored.request().run(Succeeded).await.target("settings", "main").unwrap().change(),
                Change::Configured
            );
            assert_eq!(stored.live(0).await["data"], data, "{release}");
        }
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollback_of_the_migrating_run_restores_what_it_dropped() {
    for release in RELEASES {
        let mut stored = Stored::by(release, str::to_owned).await;
        stored.configuration(0)["data"] = json!({"colour": "red"});
        stored.configuration(1)["spec"]["replicas"] = json!(-1);
        stored.design["components"][1]["metadata"] = json!({"dependsOn": ["settings"]});
        stored.design["components"].as_array_mut().unwrap().truncate(2);
        stored
            .request()
            .options(|options| options.set_on_failure(OnFailure::RollBack))
            .run(Failed)
            .await;
        assert_eq!(stored.live(0).await["data"], stored.objects[0]["data"], "{release}");
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn objects_are_pruned_and_undeployed_without_a_migration_and_possible_copies_stay() {
    for release in RELEASES {
        let mut stored = Stored::by(release, str::to_owned).await;
        let [settings, web, data, space] = &stored.objects;
        let elsewhere = cluster_with_controllers().await.namespace_for("copy").await.unwrap();
        let copy = with(&with(settings, "metadata namespace", elsewhere), "metadata name", "copy");
        stored.api.restore(&copy).await.unwrap();
        stored.design["components"].as_array_mut().unwrap().remove(2);
        let wanted = [
            (settings, "REMOVED"),
            (web, "REMOVED"),
            (data, "REMOVED"),
            (space, "PROTECTED"),
            (&copy, if is_before_format_3(release) { "POSSIBLE_COPY" } else { "COPY" }),
        ];
        stored.request().undeploy().prune().expect(Succeeded, &wanted).await;
        assert!(stored.api.has(&copy).await && !stored.api.has(data).await);
        assert!(!stored.live(3).await.to_string().contains("meshery"), "{release}");
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn objects_with_the_id_derived_from_the_name_move_to_the_outer_id() {
    for release in RELEASES.into_iter().filter(|release| is_before_format_3(release)) {
        let mut stored = Stored::by(release, |name| derived::id(name, "")).await;
        stored.configuration(0)["data"] = json!({"colour": "red"});
        stored.design = json!({
            "id": stored.namespace,
            "patternFile": with(&stored.design, "id", "").to_string(),
        });
        Request(stored.request().dry()).run(Succeeded).await;
        stored.request().run(Succeeded).await;
        let live = stored.live(0).await;
        assert_eq!(live["metadata"]["labels"]["design.meshery.io/id"], stored.namespace);
        assert_eq!(live["data"], json!({"colour": "red"}));
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn shared_object_passes_to_its_user_and_goes_with_it() {
    for release in since("b525fc5") {
        let cluster = cluster_with_controllers().await;
        let api = cluster.api().await;
        let name = cluster.namespace_for("shared").await.unwrap();
        let shared: Value =
            fixture(&format!("{release}/shared.json"), &name, &name).parse().unwrap();
        api.restore(&shared).await.unwrap();
        let mut design: Value = fixture("design.json", &name, &name).parse().unwrap();
        design["components"].as_array_mut().unwrap().truncate(1);
        let undeploy =
            |id: &str| Request::of(&with(&design, "id", id)).default_namespace(&name).undeploy();

        undeploy(&name).expect(Succeeded, &[(&shared, "SHARED")]).await;
        let user = format!("{name}-user");
        assert_eq!(
            api.get(&shared).await.unwrap()["metadata"]["labels"]["design.meshery.io/id"],
            user
        );
        undeploy(&user).expect(Succeeded, &[(&shared, "REMOVED")]).await;
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn revisions_and_recorded_hooks_are_read_used_and_removed() {
    let cluster = Sandbox::shared().await.unwrap().east();
    let api = cluster.api().await;
    for release in since("a56267d") {
        let name = format!("revisions-{release}");
        let objects = recordings::restore(
            cluster,
            &format!("tests/releases/{release}/revisions.objects.jsonl"),
        )
        .await;
        let user = recordings::user(&name, &[("main", cluster)]).await;
        replay(&user, &format!("tests/releases/{release}/revisions.jsonl"), &["resourceVersion"])
            .await;
        let run = async |words: &str| {
            user.run(&format!("switchyard {words} --name {name} -n {name}")).await
        };
        let live = async |suffix: &str| {
            let object = objects
                .iter()
                .find(|object| object["metadata"]["name"] == format!("{name}-{suffix}"));
            api.get(object.unwrap()).await.unwrap()
        };

        run("test").await.ends(0, &[&format!("ConfigMap {name}/check")]);
        run("rollback --yes").await.ends(0, &[]);
        assert_eq!(live("settings").await["data"]["colour"], "blue");
        assert_eq!(
            live("login").await["data"]["password"],
            STANDARD.encode("made-up-for-the-fixture")
        );
        run("history").await.ends(0, &["3 1.0 deployed"]);

        run("undeploy --yes").await.ends(0, &[]);
        for object in objects.iter().filter(|object| object["kind"] != "Namespace") {
            assert!(!api.has(object).await, "{release} leaves {}", object["metadata"]["name"]);
        }
    }
}
