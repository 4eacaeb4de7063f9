//! Adapters that register themselves with a planner.

use std::{
    fs,
    net::{SocketAddr, TcpListener},
};

use http::Request;
use serde_json::{Value, json};
use switchyard_proto::v1::{ListModelsResponse, ModelSource, plan_step::Route};
use switchyard_tests::{
    adapter::Adapter,
    client::{self, Client},
    harness::{
        clusters::{SHOP, scripted},
        design::Design,
        user::User,
        wait::SHORT_TIMEOUT,
    },
    programs::{Preparation, Program, Running},
    registration::{ROUTE, body, listed, register, send, server},
    sandbox::Folder,
};

fn planner(registry: &Folder) -> Preparation {
    let planner = Program::Planner.prepare().arg("--registry").arg(registry.path());
    planner.arg("--register-listen=127.0.0.1:0").arg("--register-allow=127.0.0.1:*")
}

fn entity(model: &str, kind: &str) -> Value {
    json!({
        "kind": kind,
        "apiVersion": "v1",
        "model": {"name": model, "version": "1.0.0"},
        "schema": "planted",
    })
}

fn at(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

fn kinds(entries: &[ListModelsResponse]) -> usize {
    entries.iter().map(|entry| entry.kinds.len()).sum()
}

/// Returns the port of the adapter that gets a component; 0 for the direct path.
async fn port(planner: &Running, model: &str, kind: &str) -> u32 {
    let design = Design::new().of_model(model, "one", ("v1", kind), &[], "{}").text();
    let client = Client::connect(&planner.url(), &planner.url()).await.unwrap();
    match &client.plan(client::deploy(design, &["east"])).await.unwrap().steps[0].route {
        Some(Route::Adapter(adapter)) => adapter.port,
        _ => 0,
    }
}

#[tokio::test]
async fn registered_adapter_gets_its_component_if_the_executor_allows_it_and_is_named_when_it_has_stopped()
 {
    let folder = Folder::new("registry").unwrap();
    let adapter = Adapter::prepare().start().await.unwrap();
    let planner = planner(&folder).start_serving().await.unwrap();
    let address = adapter.address();
    register(&server(&planner).unwrap(), address, &entity("mesh", "ConfigMap")).await.unwrap();
    listed(&planner, "mesh", |entries| !entries.is_empty()).await.unwrap();
    let east = scripted("east").await;
    let user = User::in_namespace(&east.kubeconfig(), SHOP);
    user.write(
        "design.yaml",
        &Design::new().of_model("mesh", "one", ("v1", "ConfigMap"), &[], "{data: {a: b}}").text(),
    );
    let run = async |line: &str| {
        user.run(&format!("switchyard {line} --planner {}", planner.address())).await
    };

    run("registry list")
        .await
        .ends(0, &[&format!("mesh 1.0.0 1 adapter {address} its registration")]);
    let refused = run("deploy -f design.yaml --yes").await;
    assert!(refused.code != 0 && format!("{refused:?}").contains("--adapter-allow"), "{refused:?}");
    assert!(adapter.calls().is_empty());
    let deploy = format!("deploy -f design.yaml --yes --adapter-allow {address}");
    run(&deploy)
        .await
        .ends(0, &[&format!("ConfigMap {SHOP}/one mesh adapter {address} succeeded")]);
    assert!(!adapter.calls().is_empty());
    adapter.kill();
    run(&format!("{deploy} --timeout {SHORT_TIMEOUT}s"))
        .await
        .ends(4, &[&format!("mesh adapter {address} failed")]);
}

#[tokio::test]
async fn replicas_agree_the_latest_address_wins_and_a_restart_loses_nothing() {
    let folder = Folder::new("registry").unwrap();
    let silent = TcpListener::bind(at(0)).unwrap();
    let planners = [
        planner(&folder).start_serving().await.unwrap(),
        planner(&folder).start_serving().await.unwrap(),
    ];
    let servers = planners.each_ref().map(|planner| server(planner).unwrap());
    let first = silent.local_addr().unwrap();
    let sent = (0..60).map(async |number| {
        register(&servers[number % 2], first, &entity("mesh", &format!("K{number}"))).await
    });
    futures::future::try_join_all(sent).await.unwrap();

    let model = json!({
        "name": "mesh",
        "model": {"version": "1.0.0"},
        "metadata": {"source_uri": "oci://planted/chart", "isAnnotation": true},
    });
    let newer = json!({
        "connection": {
            "name": "Mesh",
            "kind": "artifacthub",
            "metadata": {"hostname": "127.0.0.1", "port": 2, "kubeconfig": "planted"},
        },
        "entityType": "component",
        "entity": body(
            first,
            &json!({
                "component": {"kind": "K0", "version": "v1", "schema": "planted"},
                "model": model,
            }),
        )["entity"],
    });
    assert_eq!(
        send(Request::post(format!("{}/api/registry/components", servers[1])), newer.to_string())
            .await
            .unwrap()
            .0,
        200
    );
    for planner in planners {
        let entries = listed(&planner, "mesh", |entries| entries.len() == 2).await.unwrap();
        assert_eq!((kinds(&entries), entries[0].source()), (60, ModelSource::Registration));
        assert!(!planner.stop().await.1.contains("planted"));
    }

    let again = planner(&folder).start_serving().await.unwrap();
    assert_eq!(
        [port(&again, "mesh", "K0").await, port(&again, "mesh", "K1").await],
        [2, first.port().into()]
    );
    register(&server(&again).unwrap(), first, &entity("mesh", "K0")).await.unwrap();
    let entries = listed(&again, "mesh", |entries| entries.len() == 1).await.unwrap();
    let file = folder.path().join(&entries[0].file);
    let written = fs::metadata(&file).unwrap().modified().unwrap();
    register(&server(&again).unwrap(), first, &entity("mesh", "K7")).await.unwrap();
    assert_eq!(fs::metadata(&file).unwrap().modified().unwrap(), written, "nothing is new");
    assert!(!fs::read_to_string(file).unwrap().contains("planted"));
    silent.set_nonblocking(true).unwrap();
    assert!(silent.accept().is_err(), "the planner has contacted the adapter");

    fs::remove_dir_all(folder.path().join("registrations")).unwrap();
    listed(&again, "mesh", <[_]>::is_empty).await.unwrap();
    register(&server(&again).unwrap(), first, &entity("mesh", "K0")).await.unwrap();
}

#[tokio::test]
async fn registration_takes_nothing_from_the_installation() {
    let folder = Folder::new("registry").unwrap();
    folder
        .write("own.yaml", "models: [{name: own, version: '9', registrant: kubernetes}]")
        .unwrap();
    let model =
        json!({"name": "hub", "model": {"version": "1.0.0"}, "registrant": {"kind": "github"}});
    folder
        .write(
            "hub.json",
            &json!({"component": {"kind": "Listed", "version": "v1"}, "model": model}).to_string(),
        )
        .unwrap();
    let planner =
        planner(&folder).arg("--default-registrant=kubernetes").start_serving().await.unwrap();
    let table = [
        ("own", "A", 202, 0),
        ("kubernetes", "Secret", 202, 0),
        ("hub", "Listed", 200, 0),
        ("hub", "New", 200, 1),
    ];
    for (model, kind, status, _) in table {
        let mut sent = body(at(1), &entity(model, kind));
        sent["host"]["name"] = "kubernetes".into();
        let request = Request::post(server(&planner).unwrap() + ROUTE);
        assert_eq!(send(request, sent.to_string()).await.unwrap().0, status, "{model} {kind}");
    }
    let entries = listed(&planner, "", |entries| kinds(entries) == 5).await.unwrap();
    assert_eq!(
        entries
            .iter()
            .filter(|entry| entry.overridden)
            .map(|entry| &entry.model)
            .collect::<Vec<_>>(),
        ["kubernetes", "own"]
    );
    for (model, kind, _, wanted) in table.into_iter().chain([("unlisted", "A", 0, 0)]) {
        assert_eq!(port(&planner, model, kind).await, wanted, "{model} {kind}");
    }
}

#[tokio::test]
async fn what_cannot_be_registered_is_explained_and_stores_nothing() {
    let folder = Folder::new("registry").unwrap();
    let planner = planner(&folder).start_serving().await.unwrap();
    let url = server(&planner).unwrap() + ROUTE;
    let good = body(at(1), &entity("mesh", "A"));
    let with = |pointer: &str, value: Value| {
        let mut body = good.clone();
        *body.pointer_mut(pointer).unwrap() = value;
        body.to_string()
    };
    let of = |entity: Value| body(at(1), &entity).to_string();
    let bodies = [
        (String::new(), 400, "JSON object"),
        (good.to_string()[..40].to_owned(), 400, "JSON object"),
        (with("/host", Value::Null), 400, "names no adapter"),
        (with("/host/Port", 0.into()), 400, "no port"),
        (with("/host/Port", 70_000.into()), 400, "above 65535"),
        (with("/host/Hostname", "me:planted@127.0.0.1".into()), 400, "credentials"),
        (with("/host/Hostname", "mesh.example".into()), 403, "--register-allow"),
        (with("/entity", "?".into()), 400, "base64"),
        (with("/entityType", "thing".into()), 400, "entityType"),
        (with("/entityType", "relationship".into()), 202, "ignored"),
        (of(json!({"kind": "A"})), 400, "no `model`"),
        (of(entity("", "A")), 202, "ignored"),
        (of(entity(&"m".repeat(254), "A")), 400, "253 bytes"),
        (of(entity("mesh", "A\u{1b}")), 400, "control character"),
        (" ".repeat(5 << 20), 413, "4 MiB"),
    ];
    let heads = [
        (Request::get(&url), 405, "POST"),
        (Request::post(format!("{url}/more")), 404, ROUTE),
        (Request::post(&url).header("origin", "https://page.example"), 403, "web pages"),
    ];
    let bodies = bodies.map(|(body, status, part)| (Request::post(&url), body, status, part));
    for (request, body, status, part) in
        bodies.into_iter().chain(heads.map(|case| (case.0, good.to_string(), case.1, case.2)))
    {
        let response = send(request, body).await.unwrap();
        assert!(response.0 == status && response.1.contains(part), "{part}: {response:?}");
    }
    assert_eq!(
        fs::read_dir(folder.path().join("registrations")).unwrap().count(),
        1,
        "only the lock"
    );
    let log = planner.stop().await.1;
    assert!(
        log.contains("mesh.example:1 may not be registered") && !log.contains("planted"),
        "{log}"
    );
}

#[tokio::test]
async fn flags_that_cannot_work_are_refused_at_the_start() {
    for (flags, part) in [
        ("--register-listen=127.0.0.1:0", "--register-allow"),
        ("--register-listen=127.0.0.1:0 --register-allow=a:1", "needs a folder"),
        ("--register-listen=0.0.0.0:0 --register-allow=a:1", "--insecure-listen"),
        (
            "--register-listen=127.0.0.1:0 --register-allow=a:1 --register-folder=/dev/null/a",
            "cannot write to",
        ),
    ] {
        let error = flags
            .split(' ')
            .fold(Program::Planner.prepare(), Preparation::arg)
            .start_serving()
            .await
            .unwrap_err();
        assert!(format!("{error:#}").contains(part), "{error:#}");
    }
}
