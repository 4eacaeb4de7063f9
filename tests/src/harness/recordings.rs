//! Repeats what `tests/releases/record.py` has recorded: its user, the objects on its clusters, and
//! its lines of the shell.

use std::fs;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::Deserialize;
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use super::{
    objects::text,
    repository::{read, root},
    user::User,
};
use crate::sandbox::{Cluster, Tool};

/// The command's own store, below the user's home folder.
pub const STORE: &str = "state/switchyard/runs.db";

/// The result of [`versions`] for the first version that `tests/releases/rollouts.py` deploys.
pub const FIRST_VERSION: &str = "only-1=1 shared=1";
/// The result of [`versions`] for the second version.
pub const SECOND_VERSION: &str = "only-2=2 shared=2";

/// Keys whose values are texts for people, or differ between runs or servers. Only their type is
/// promised.
pub const VARYING: &[&str] = &[
    "message",
    "hint",
    "because",
    "warnings",
    "time",
    "elapsed",
    "started",
    "finished",
    "runId",
    "runIds",
    "planId",
    "switchyard.dev/rollback-to",
    "uid",
    "resourceVersion",
    "version",
    "observed",
    "sequence",
    "lastSequence",
    "attempts",
    "evidence",
    "criticalPath",
    "rolloutId",
    "traceId",
    "digest",
    "diffId",
    "approved",
];

/// A line of the shell, and what it gave with the command of a release.
#[derive(Deserialize)]
pub struct Recorded {
    /// The line.
    pub line: String,
    /// Its exit code.
    pub exit: i32,
    /// The lines of its standard output.
    pub json: Vec<Value>,
}

/// Runs the lines of a file, and checks that each exits as it did and prints at least what it did.
/// Of the keys in `varying`, only the type is compared.
pub async fn replay(user: &User, file: &str, varying: &[&str]) -> Vec<Recorded> {
    let lines: Vec<Recorded> =
        read(file).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines.iter().any(|line| !line.json.is_empty()), "{file} has no output");
    for Recorded { line, exit, json } in &lines {
        let output = user.run(line).await;
        assert_eq!(output.code, *exit, "{file}: {line}\n{}{}", output.out, output.err);
        let mut now = if json.is_empty() { Vec::new() } else { output.json() };
        for then in json {
            let at = now.iter().position(|now| has(now, then, varying));
            now.remove(at.unwrap_or_else(|| {
                panic!("{file}: {line}\nprinted {then}\nand now prints\n{}", output.out)
            }));
        }
    }
    lines
}

/// Reports whether `now` has all that `then` had. It may have more keys and more items.
pub fn has(now: &Value, then: &Value, varying: &[&str]) -> bool {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => then.iter().all(|(key, then)| {
            now.get(key).is_some_and(|now| match varying.contains(&key.as_str()) {
                true => std::mem::discriminant(now) == std::mem::discriminant(then),
                false => has(now, then, varying),
            })
        }),
        (Value::Array(now), Value::Array(then)) => {
            then.iter().all(|then| now.iter().any(|now| has(now, then, varying)))
        }
        _ => now == then,
    }
}

/// Returns the user of the recordings, with the manifests under `name` and a context for each
/// cluster. A stored plan runs only at the address that it had, so the clusters get those addresses
/// through proxies.
pub async fn user(name: &str, contexts: &[(&str, &Cluster)]) -> User {
    let mut user = User::new("");
    let mut kubeconfigs = Vec::new();
    for (context, cluster) in contexts {
        let kubeconfig = cluster.kubeconfig_admin().to_string();
        let renamed =
            kubeconfig.replace(&format!(": {}\n", cluster.name()), &format!(": {context}\n"));
        let recorded = at_recorded_address(&renamed, context, &cluster.url()).await;
        kubeconfigs.push(serde_saphyr::from_str::<Value>(&recorded).unwrap());
    }
    let merged = kubeconfigs.into_iter().reduce(|mut merged, next| {
        for list in ["clusters", "contexts", "users"] {
            merged[list].as_array_mut().unwrap().push(next[list][0].clone());
        }
        merged
    });
    user.write(".kube/config", &merged.unwrap_or_default().to_string());
    user.write(
        "app.yaml",
        &read("tests/releases/manifests.yaml").replace("fixture-", &format!("{name}-")),
    );
    fs::create_dir_all(user.folder.path().join(STORE).parent().unwrap()).unwrap();
    user.write(&format!("{STORE}.key"), &STANDARD.encode([7; 32]));
    // The default would delete the runs of a fixture after 30 days.
    user.set("SWITCHYARD_RETENTION", "100years");
    user
}

/// Returns a kubeconfig in which the server at `url` has the address that `context` had in the
/// recordings.
pub async fn at_recorded_address(kubeconfig: &str, context: &str, url: &str) -> String {
    let host = if context == "main" { "cluster" } else { context };
    let (_, port) = url.rsplit_once(':').unwrap();
    let proxy = tunnel(port.parse().unwrap()).await;

    let server =
        format!("https://{host}.invalid\n    tls-server-name: localhost\n    proxy-url: {proxy}");
    kubeconfig.replace(url, &server)
}

/// Starts an HTTP proxy that leads every connection to a port on loopback, and returns the proxy's
/// URL.
pub async fn tunnel(port: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut stream = BufReader::new(stream);
                while stream.read_line(&mut String::new()).await? > 2 {}
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
                copy_bidirectional(&mut stream, &mut TcpStream::connect(("127.0.0.1", port)).await?)
                    .await
            });
        }
    });
    url
}

/// Makes a copy of a file the user's store.
pub fn copy_store(user: &User, file: &str) {
    fs::copy(root().join(file), user.folder.path().join(STORE)).unwrap();
}

/// Gives the user the other programs that the recorded lines call.
pub async fn install_programs(user: &User) {
    user.install(Tool::Helm, "helm").await;
    user.install(Tool::Kubectl, "kubectl").await;
}

/// Restores the objects of a file, and returns them.
pub async fn restore(cluster: &Cluster, file: &str) -> Vec<Value> {
    let mut objects: Vec<Value> = read(file).lines().map(|line| line.parse().unwrap()).collect();
    for object in &mut objects {
        // The Lease of a killed run has expired, whatever the clock of this machine says.
        if let Some(renewed) = object.pointer_mut("/spec/renewTime") {
            *renewed = "2020-01-01T00:00:00.000000Z".into();
        }
        cluster.restore(object).await.unwrap();
    }
    objects
}

/// Returns the ConfigMaps of a deployment with their versions, without its hook.
pub async fn versions(cluster: &Cluster, namespace: &str, name: &str) -> String {
    let path =
        format!("/api/v1/namespaces/{namespace}/configmaps?labelSelector=deployment%3D{name}");
    let list = cluster.api().await.list(&path).await;

    let mut versions = Vec::new();
    for object in &list {
        let suffix = &text(&object["metadata"]["name"])[name.len() + 1..];
        if suffix != "test" {
            versions.push(format!("{suffix}={}", text(&object["data"]["version"])));
        }
    }
    versions.join(" ")
}
