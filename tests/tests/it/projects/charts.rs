//! The programs and repositories that a project names.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    sync::mpsc,
    thread,
};

use switchyard_tests::{
    harness::{manifests::config_map, user::User},
    sandbox::Tool,
};

use super::variables::project;

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn post_renderer_and_health_rules_are_relative_to_the_file() {
    let user = User::new("");
    user.install(Tool::Helm, "helm").await;
    user.chart(&[("templates/a.yaml", &config_map("a", "before"))]);
    user.write("edit", "#!/bin/sh\nsed \"s/before/$1/\"\n");
    let deployment = "chart: chart, postRenderer: ./edit, postRendererArgs: [after]";
    project(&user, "healthRules: missing.yaml", "", deployment);
    let elsewhere = "chmod +x edit; mkdir -p sub; cd sub; switchyard";

    user.run(&format!("{elsewhere} render --offline --project ../switchyard.yaml"))
        .await
        .ends(0, &["after"]);
    user.run(&format!("{elsewhere} status --project ../switchyard.yaml"))
        .await
        .ends(2, &[])
        .notes(&["../missing.yaml"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn index_of_a_repository_is_downloaded_once() {
    let user = User::new("");
    user.install(Tool::Helm, "helm").await;
    user.chart(&[("templates/a.yaml", &config_map("'{{ .Release.Name }}'", "1"))]);
    user.run("helm package chart -d repository && helm repo index repository").await.ends(0, &[]);

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let folder = user.folder.path().join("repository");
    let (sender, paths) = mpsc::channel();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let path = head[0].split(' ').nth(1).unwrap().to_owned();
            let body = std::fs::read(folder.join(&path[1..])).unwrap();
            sender.send(path).unwrap();

            let length = body.len();
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n"
            )
            .unwrap();
            stream.write_all(&body).unwrap();
        }
    });
    let name = user.run("helm show chart chart | sed -n 's/^name: //p'").await.out;
    let chart = format!("repo: '{url}', chart: {}", name.trim());
    project(&user, "", "", &format!("{chart}}}, {{name: b, {chart}}}, {{name: c, {chart}"));

    user.run("switchyard validate").await.ends(0, &["3 deployments"]);

    assert_eq!(paths.try_iter().filter(|path| path == "/index.yaml").count(), 1);
}
