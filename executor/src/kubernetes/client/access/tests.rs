use std::collections::BTreeSet;

use serde_json::Value;

use super::{
    own::read_own,
    request::{CLUSTER_KEYS, USER_KEYS},
    *,
};

fn kubeconfig(user: &str, cluster: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: c\n\
         contexts: [{{name: c, context: {{cluster: k, user: u}}}}]\n\
         clusters: [{{name: k, cluster: {{server: 'https://127.0.0.1:1'{cluster}}}}}]\n\
         users: [{{name: u, user: {{token: canary-7f1{user}}}}}, {{name: other, user: {{}}}}]\n"
    )
}

async fn refusal(text: &str) -> String {
    let access = Access::default();
    let source = AccessSource::Kubeconfig(text.to_owned());
    let text = access.cluster_config("east", &source).await.map(|_| ()).unwrap_err().to_string();
    assert!(!text.contains("canary-7f1"), "{text}");
    text
}

#[tokio::test]
async fn plain_data_is_accepted() {
    let source = AccessSource::Kubeconfig(kubeconfig("", ""));
    let config = Access::default().cluster_config("east", &source).await.unwrap().config;
    assert_eq!(config.cluster_url.to_string(), "https://127.0.0.1:1/");
    assert!(!config.default_retry);
}

#[tokio::test]
async fn whatever_is_more_than_data_is_refused_by_name() {
    for (key, _) in USER_KEYS {
        let text = refusal(&kubeconfig(&format!(", {key}: x"), "")).await;
        assert!(text.contains(&format!("`{key}`")) && text.contains("user `u`"), "{text}");
    }
    for (key, _) in CLUSTER_KEYS {
        let text = refusal(&kubeconfig("", &format!(", {key}: true"))).await;
        assert!(text.contains(&format!("`{key}`")) && text.contains("cluster `k`"), "{text}");
    }
    let unselected = kubeconfig("", "")
        .replace("name: other, user: {}", "name: other, user: {exec: {command: x}}");
    assert!(refusal(&unselected).await.contains("user `other`"));
}

#[tokio::test]
async fn broken_kubeconfig_never_falls_back() {
    assert_eq!(refusal("  \n").await, Error::Empty.to_string());
    assert!(refusal("a: [canary-7f1").await.contains("does not parse"));
    assert!(refusal("users: 3").await.contains("wrong type"));
    let good = kubeconfig("", "");
    assert_eq!(
        refusal(&good.replace("current-context: c", "")).await,
        Error::NoContext.to_string()
    );
    assert!(
        refusal(&good.replace("current-context: c", "current-context: d"))
            .await
            .contains("no context `d`")
    );
    assert!(refusal(&good.replace("cluster: k,", "cluster: z,")).await.contains("no cluster `z`"));
    assert!(refusal(&good.replace("user: u}", "user: z}")).await.contains("no user `z`"));
}

#[tokio::test]
async fn name_without_access_is_refused_and_says_what_there_is() {
    let error = Access::default()
        .cluster_config("east", &AccessSource::Name)
        .await
        .map(|_| ())
        .unwrap_err()
        .to_string();
    assert!(error.contains("no access to `east` was sent"), "{error}");
}

#[test]
fn own_kubeconfig_that_does_not_parse_is_not_quoted() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "users: [{token: canary-7f1\n").unwrap();
    let error =
        Access::new(Some(file.path()), false, Reach::All).map(|_| ()).unwrap_err().to_string();
    assert!(error.contains("does not parse at line") && !error.contains("canary-7f1"), "{error}");
    let missing = Access::new(Some(Path::new("/does/not/exist")), false, Reach::All)
        .map(|_| ())
        .unwrap_err()
        .to_string();
    assert!(missing.contains("No such file"), "{missing}");
}

#[test]
fn own_kubeconfig_may_be_a_list_and_its_first_file_wins() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: String| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let other =
        kubeconfig("", "").replace("name: c,", "name: d,").replace("127.0.0.1:1", "127.0.0.1:2");
    let one = write("one", kubeconfig("", ""));
    let two = write("two", other);
    let list = std::env::join_paths([&folder.path().join("missing"), &one, &two]).unwrap();
    let own = read_own(Path::new(&list)).unwrap();
    assert_eq!(
        own.contexts.iter().map(|context| context.name.as_str()).collect::<Vec<_>>(),
        ["c", "d"]
    );
    assert_eq!(
        own.clusters[0].cluster.as_ref().unwrap().server.as_deref(),
        Some("https://127.0.0.1:1")
    );
    let missing = std::env::join_paths(["/does/not", "/exist"]).unwrap();
    assert!(read_own(Path::new(&missing)).unwrap_err().to_string().contains("No such file"));
}

#[test]
fn contexts_that_cannot_work_are_reported_at_start_with_their_field() {
    let text = kubeconfig(", client-key: /does/not/exist", "")
        .replace("contexts: [", "contexts: [{name: anonymous, context: {cluster: k}}, ");
    let (access, _file) = own(&text);
    let troubles = access.problems();
    assert_eq!(
        troubles[0],
        "context `anonymous`: context `anonymous` of the kubeconfig names no user"
    );
    assert_eq!(
        troubles[1],
        "context `c`: the file of `client-key` cannot be read (entity not found)"
    );
}

fn own(text: &str) -> (Access, tempfile::NamedTempFile) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    (Access::new(Some(file.path()), false, Reach::All).unwrap(), file)
}

async fn handed(access: &Access, source: AccessSource, reader: KubeconfigRecipient) -> String {
    access.cluster_config("c", &source).await.unwrap().kubeconfig(reader).await.unwrap()
}

#[tokio::test]
async fn adapter_gets_the_selected_cluster_and_nothing_else() {
    let text = kubeconfig("", "")
        .replace("name: other, user: {}", "name: other, user: {token: canary-other}");
    let handed =
        handed(&Access::default(), AccessSource::Kubeconfig(text), KubeconfigRecipient::Adapter)
            .await;
    assert!(handed.contains("https://127.0.0.1:1") && handed.contains("canary-7f1"));
    assert!(!handed.contains("canary-other"));
    assert!(parse(&handed).is_ok());
}

#[tokio::test]
async fn helm_and_adapters_get_the_issued_credential_and_no_program() {
    let exec = "exec: {command: echo, \
                args: ['{apiVersion: v, kind: ExecCredential, status: {token: issued}}']}";
    let (access, _file) = own(&kubeconfig("", "").replace("token: canary-7f1", exec));
    for reader in [KubeconfigRecipient::Helm, KubeconfigRecipient::Adapter] {
        let handed = handed(&access, AccessSource::Name, reader).await;
        assert!(handed.contains(r#""token":"issued""#) && parse(&handed).is_ok(), "{handed}");
    }
}

#[tokio::test]
async fn helm_gets_a_token_file_and_an_adapter_its_content() {
    let (_, token) = own("{}");
    std::fs::write(token.path(), "of-the-file\n").unwrap();
    let path = token.path().to_str().unwrap();
    let (access, _file) =
        own(&kubeconfig("", "").replace("token: canary-7f1", &format!("tokenFile: '{path}'")));
    assert!(handed(&access, AccessSource::Name, KubeconfigRecipient::Helm).await.contains(path));
    let handed = handed(&access, AccessSource::Name, KubeconfigRecipient::Adapter).await;
    assert!(handed.contains(r#""token":"of-the-file""#) && parse(&handed).is_ok(), "{handed}");
}

#[tokio::test]
async fn changed_file_is_read_again_unless_it_is_broken_or_moves_the_cluster_of_a_command() {
    let (service, file) = own(&kubeconfig("", ""));
    let command = Access::of_user(Some(file.path()), plugin::PluginUser::Local).unwrap();
    let second = kubeconfig("", "").replace("canary-7f1", "second");
    let moved = second.replace("second", "third").replace("127.0.0.1:1", "127.0.0.1:2");
    for (text, of_service) in
        [(&*second, "second"), ("", "second"), ("a: [", "second"), (&*moved, "third")]
    {
        std::fs::write(file.path(), text).unwrap();
        assert!(
            handed(&service, AccessSource::Name, KubeconfigRecipient::Helm)
                .await
                .contains(of_service),
            "{text}"
        );
        assert!(
            handed(&command, AccessSource::Name, KubeconfigRecipient::Helm)
                .await
                .contains("second"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn own_credentials_act_as_the_caller_and_never_reach_an_adapter() {
    let (access, _file) = own(&kubeconfig("", ""));
    let caller = Identity::new("a\", \"as\": \"b".into(), Vec::new());
    let mut cluster_config = access.cluster_config("c", &AccessSource::Name).await.unwrap();
    assert!(matches!(
        cluster_config.act_as(None),
        Err(Error::Impersonation(impersonate::Error::NoCaller))
    ));
    cluster_config.act_as(Some(&caller)).unwrap();
    let of_helm: Value =
        serde_json::from_str(&cluster_config.kubeconfig(KubeconfigRecipient::Helm).await.unwrap())
            .unwrap();
    assert_eq!(of_helm["users"][0]["user"]["as"], caller.name.as_str());
    assert_eq!(cluster_config.kubeconfig(KubeconfigRecipient::Adapter).await.unwrap(), "");

    let mut cluster_config =
        access.cluster_config("c", &AccessSource::Kubeconfig(kubeconfig("", ""))).await.unwrap();
    cluster_config.act_as(Some(&caller)).unwrap();
    assert_eq!(cluster_config.caller, None);
}

#[tokio::test]
async fn callers_and_credentials_have_their_own_discovery() {
    let (access, _file) = own(&kubeconfig("", ""));
    let [a, b] = ["a", "b"].map(|name| Identity::new(name.into(), Vec::new()));
    let of_request =
        |token| AccessSource::Kubeconfig(kubeconfig("", "").replace("canary-7f1", token));
    let mut askers = BTreeSet::new();
    for source in [AccessSource::Name, of_request("one"), of_request("two")] {
        let cluster_config = access.cluster_config("c", &source).await.unwrap();
        askers.extend(
            [None, Some(&a), Some(&a), Some(&b)]
                .map(|caller| Access::asker("c", &source, &cluster_config, caller)),
        );
    }
    assert_eq!(askers.len(), 9);
}

#[tokio::test]
async fn empty_file_is_called_empty() {
    let error = own("")
        .0
        .cluster_config("c", &AccessSource::Name)
        .await
        .map(|_| ())
        .unwrap_err()
        .to_string();
    assert!(error.contains("a kubeconfig that is empty or has no contexts"), "{error}");
}

#[tokio::test]
async fn request_kubeconfigs_can_be_denied() {
    let access = Access { deny_request_kubeconfigs: true, ..Access::default() };
    let source = AccessSource::Kubeconfig(kubeconfig("", ""));
    assert!(matches!(access.cluster_config("east", &source).await, Err(Error::Denied)));
}
