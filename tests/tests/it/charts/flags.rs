//! The flags that say where a chart comes from and how it is rendered. They need no cluster.

use switchyard_tests::{
    chart::{Chart, Host, Registry, Serving},
    harness::{manifests::config_map, user::User},
    sandbox::{Tool, certs::Authority},
};

const RENDER: &str = "switchyard render shop --offline";

/// Returns a user whose `./logging` is helm, and writes its arguments into the file `arguments`.
async fn user_with(helm: Tool) -> User {
    let user = User::new("");
    user.install(helm, "helm").await;
    user.script("logging", "echo \"$@\" >> arguments\nexec helm \"$@\"");
    user
}

async fn downloads_keep_the_password_out_of_arguments(helm: Tool) {
    let user = user_with(helm).await;
    let authority = Authority::new("charts").unwrap();
    user.write("ca.pem", authority.certificate());
    user.write("password", "canary\n");
    let host = Host::start(&authority).await.unwrap();
    let guard = |name: &str, content: Vec<u8>| {
        host.respond_with(name, Serving::Guarded(content.into(), "me:canary".into()))
    };
    let chart = |version: &str| Chart::new("remote").version(version).config_map("remote", version);
    let mut index = "apiVersion: v1\nentries:\n  remote:\n".to_owned();
    for version in ["1.0.0", "2.0.0-rc.1"] {
        let (archive, _folder) = chart(version).package().await.unwrap();
        let url = guard(&format!("remote-{version}.tgz"), std::fs::read(archive).unwrap());
        index +=
            &format!("  - {{apiVersion: v2, name: remote, version: {version}, urls: ['{url}']}}\n");
    }
    guard("index.yaml", index.into());
    let registry = Registry::start(&authority, Some(("me", "canary"))).await.unwrap();
    let pushed = registry.push(&chart("3.0.0")).await.unwrap();
    let with_login = |url: String| url.replace("://", "://me:canary@");
    let manifest = with_login(guard("app.yaml", config_map("one", "downloaded").into()));
    let repository = format!("--chart remote --repo {}", host.url(""));
    let login = "--username me --password-file password";

    for (flags, code, wanted) in [
        (format!("{repository} {login}"), 0, "1.0.0"),
        (format!("{repository} {login} --devel"), 0, "2.0.0-rc.1"),
        (
            format!("--chart {pushed} --version 3.0.0 --username me --password-stdin < password"),
            0,
            "3.0.0",
        ),
        (format!("--chart {}", with_login(host.url("remote-1.0.0.tgz"))), 0, "1.0.0"),
        (format!("-f {manifest}"), 0, "mode: downloaded"),
        (format!("-f {manifest}.gone"), 2, "404"),
        (format!("{repository} --username you --password-file password"), 2, "401"),
        (format!("{repository} {login} --verify"), 2, "provenance"),
        (format!("{repository} --username me"), 2, "--password-stdin"),
    ] {
        let output =
            user.run(&format!("{RENDER} --helm ./logging --ca-file ca.pem {flags} 2>&1")).await;
        assert!(!output.ends(code, &[wanted]).out.contains("canary"), "{}", output.out);
    }
    user.run(&format!("{RENDER} -f {manifest}")).await.ends(2, &[]).notes(&["certificate"]);
    let arguments = user.run("cat arguments").await;
    assert!(!arguments.ends(0, &["pull"]).out.contains("canary"), "{}", arguments.out);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn downloads_keep_the_password_out_of_the_arguments_of_helm_4() {
    downloads_keep_the_password_out_of_arguments(Tool::Helm).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn downloads_keep_the_password_out_of_the_arguments_of_helm_3() {
    downloads_keep_the_password_out_of_arguments(Tool::Helm3).await;
}

#[tokio::test]
async fn dependencies_are_downloaded_into_a_copy_of_the_chart() {
    let user = user_with(Tool::Helm).await;
    let about = "apiVersion: v2\nname: shop\nversion: 1.0.0\n\
                 dependencies: [{name: library, version: 1.0.0, \
                 repository: 'file://../library'}]\n";
    user.chart(&[
        ("Chart.yaml", about),
        ("../library/Chart.yaml", "apiVersion: v2\nname: library\nversion: 1.0.0\n"),
        ("../library/templates/one.yaml", &config_map("one", "of the library")),
    ]);
    user.run(&format!("{RENDER} --chart chart")).await.ends(2, &[]).notes(&["library"]);

    user.run(&format!("{RENDER} --chart chart --dependency-update"))
        .await
        .ends(0, &["of the library"]);

    assert_eq!(user.run("ls -A chart").await.out, "Chart.yaml\n");
}

#[tokio::test]
async fn post_renderer_filters_the_output_and_must_print_some() {
    let user = user_with(Tool::Helm).await;
    user.chart(&[("templates/one.yaml", &config_map("one", "plain"))]);
    let filtered = format!("{RENDER} --chart chart --post-renderer");

    user.run(&format!("{filtered} sed --post-renderer-args s/plain/filtered/"))
        .await
        .ends(0, &["mode: filtered"]);

    for (program, wanted) in
        [("true", "has printed nothing"), ("false", "has failed"), ("./none", "was not found")]
    {
        user.run(&format!("{filtered} {program}")).await.ends(2, &[]).notes(&[wanted]);
    }
}

#[tokio::test]
async fn chart_without_a_cluster_sees_the_version_and_the_apis_that_flags_name() {
    let user = user_with(Tool::Helm).await;
    let seen =
        "{{ .Capabilities.KubeVersion.Minor }} {{ .Capabilities.APIVersions.Has `a.example/v1` }}";
    user.chart(&[("templates/one.yaml", &config_map("one", seen))]);

    let flags = "--chart chart --helm ./logging --kube-version 1.31 --api-versions a.example/v1";

    user.run(&format!("switchyard render shop {flags}")).await.ends(0, &["mode: 31 true"]);
    user.run(&format!("switchyard validate shop {flags}")).await.ends(0, &["valid"]);
}

#[tokio::test]
async fn uses_of_set_json_count_in_their_order_as_with_helm() {
    let user = user_with(Tool::Helm).await;
    user.chart(&[("templates/one.yaml", &config_map("one", "{{ toJson .Values | b64enc }}"))]);
    user.write("values.yaml", "a: {of: file}\nb: text\n");
    let mode = |out: &str| {
        let (_, rest) = out.split_once("mode: ").unwrap();
        rest.lines().next().unwrap().trim_matches('"').to_owned()
    };

    for uses in [
        &["a=1", r#"{"a": 2}"#][..],
        &[r#"{"a": 2}"#, "a=1"],
        &[r#"a={"x": "1", "y": "1"}"#, r#"{"a": {"y": "2", "z": {}}, "b": {"c.d": [1]}}"#],
        &[r#"a.x="1""#, r#"{"a": {"x": {"y": 2}, "z": 3}}"#, "a.x.w=4"],
        &["a=[1, 2]", r#"{"a": {"x": 1}}"#],
    ] {
        let flags: String = uses.iter().map(|text| format!(" --set-json '{text}'")).collect();
        let flags = format!("--values values.yaml {flags}");

        let of_helm = user.run(&format!("helm template chart {flags}")).await;
        let ours = user.run(&format!("{RENDER} --chart chart {flags}")).await;

        assert_eq!(mode(&ours.ends(0, &[]).out), mode(&of_helm.ends(0, &[]).out), "{flags}");
    }
}

#[tokio::test]
async fn many_texts_pass_under_the_limit_of_open_files_of_macos() {
    let user = user_with(Tool::Helm).await;
    user.chart(&[("templates/one.yaml", &config_map("one", "{{ last .Values.list }}"))]);
    let list: Vec<_> = (1..=200).map(|number| format!("text-{number}")).collect();

    let flags = format!("--chart chart --set 'list={{{}}}'", list.join(","));

    user.run(&format!("ulimit -Sn 256; {RENDER} {flags}")).await.ends(0, &["mode: text-200"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn dependency_in_a_private_registry_gets_the_authority_and_the_login() {
    let authority = Authority::new("charts").unwrap();
    let registry = Registry::start(&authority, Some(("me", "canary"))).await.unwrap();
    let library = Chart::new("library").version("1.0.0").config_map("one", "of the library");
    let pushed = registry.push(&library).await.unwrap();
    let about = format!(
        "apiVersion: v2\nname: shop\nversion: 1.0.0\n\
         dependencies: [{{name: library, version: 1.0.0, repository: '{}'}}]\n",
        pushed.trim_end_matches("/library")
    );

    for helm in [Tool::Helm, Tool::Helm3] {
        let user = user_with(helm).await;
        user.write("ca.pem", authority.certificate());
        user.write("password", "canary\n");
        user.chart(&[("Chart.yaml", &about)]);

        let flags = "--dependency-update --ca-file ca.pem --username me --password-file password";
        let output = user.run(&format!("{RENDER} --helm ./logging --chart chart {flags}")).await;

        output.ends(0, &["of the library"]);
        assert!(!user.run("cat arguments").await.out.contains("canary"));
    }
}

#[tokio::test]
async fn helm_3_16_updates_dependencies_without_the_flags_that_it_lacks() {
    let user = user_with(Tool::Helm).await;
    user.script(
        "helm-3.16",
        r#"case "$*" in
            version*) echo v3.16.4+g7877b45 ;;
            dependency*--plain-http*) echo 'Error: unknown flag: --plain-http' >&2; exit 1 ;;
            *) exec helm "$@" ;;
        esac"#,
    );
    let about = "apiVersion: v2\nname: shop\nversion: 1.0.0\n\
                 dependencies: [{name: library, version: 1.0.0, repository: 'file://../library'}]";
    user.chart(&[
        ("Chart.yaml", about),
        ("../library/Chart.yaml", "apiVersion: v2\nname: library\nversion: 1.0.0\n"),
        ("../library/templates/one.yaml", &config_map("one", "of the library")),
    ]);

    let flags = "--helm ./helm-3.16 --chart chart --dependency-update --plain-http";

    user.run(&format!("{RENDER} {flags}")).await.ends(0, &["of the library"]);
}
