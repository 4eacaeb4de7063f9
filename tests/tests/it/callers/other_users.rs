//! Without authentication, a server refuses the other users of its machine.

use std::{fs, net::SocketAddr, os::unix::fs::PermissionsExt};

use switchyard_tests::{
    harness::user::User,
    prerequisites::Prerequisite,
    programs::{self, Program, Running},
    registration,
    sandbox::{Folder, Tool, Toolbox},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpSocket,
    process::Command,
};

const NOBODY: u32 = 65534;
const LIST_RUNS: &str = "switchyard.v1.ExecutorService/ListRuns";
const REFUSAL: &str = "only the user who started it (uid 0), but you connected as uid 65534";

fn can_change_user() -> bool {
    let is_root = Prerequisite::Root.is_met();
    if !is_root {
        Prerequisite::Root.skip();
    }
    is_root
}

/// Calls a method with grpcurl as a user. Returns the error, if the call fails.
async fn error_of_call(uid: u32, server: &Running, method: &str) -> Option<String> {
    let tools = Toolbox::get(&[Tool::Grpcurl]).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
    // A file that this process has written cannot be run while a forked child still has it open.
    let copy =
        Command::new("cp").arg(tools.path(Tool::Grpcurl).unwrap()).arg(folder.path()).status();
    assert!(copy.await.unwrap().success());

    let mut grpcurl = Command::new(folder.path().join("grpcurl"));
    grpcurl.uid(uid).args(["-plaintext", &server.address().to_string(), method]);
    let output = grpcurl.output().await.unwrap();
    (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Returns the response to a GET over a socket of a user.
async fn get(uid: u32, url: &str) -> String {
    let (host, path) = url.trim_start_matches("http://").split_once('/').unwrap();
    let address: SocketAddr = host.parse().unwrap();
    let socket = TcpSocket::new_v4().unwrap();
    std::os::unix::fs::fchown(&socket, Some(uid), None).unwrap();

    let mut stream = socket.connect(address).await.unwrap();
    let request = format!("GET /{path} HTTP/1.1\r\nhost: {host}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

#[tokio::test]
async fn executor_refuses_another_user_unless_it_is_opened() {
    if !can_change_user() {
        return;
    }
    let home = Folder::new("own-user").unwrap();

    for server in [Program::Executor.prepare(), programs::serve(home.path())] {
        let server = server.start_serving().await.unwrap();
        assert_eq!(error_of_call(0, &server, LIST_RUNS).await, None);

        let error = error_of_call(NOBODY, &server, LIST_RUNS).await.unwrap();
        assert!(error.contains(REFUSAL) && error.contains("--insecure-listen"), "{error}");
    }

    let opened = Program::Executor.prepare().arg("--insecure-listen");
    let opened = opened.start_serving().await.unwrap();
    assert_eq!(error_of_call(NOBODY, &opened, LIST_RUNS).await, None);
}

#[tokio::test]
async fn planner_serves_another_user_but_takes_no_registration_from_them() {
    if !can_change_user() {
        return;
    }
    let folder = Folder::new("own-user").unwrap();
    let planner = Program::Planner
        .prepare()
        .arg("--register-listen=127.0.0.1:0")
        .arg("--register-allow=a:1")
        .arg("--register-folder")
        .arg(folder.path());
    let planner = planner.start_serving().await.unwrap();
    let url = registration::server(&planner).unwrap() + registration::ROUTE;

    assert_eq!(error_of_call(NOBODY, &planner, "list").await, None);
    assert!(get(NOBODY, &url).await.contains(REFUSAL));
    assert!(get(0, &url).await.contains("only POST is supported"));
}

#[tokio::test]
async fn console_refuses_another_user_who_has_seen_its_code() {
    if !can_change_user() {
        return;
    }
    let user = User::new(&switchyard_tests::sandbox::Kubeconfig::new().to_string());
    let executor = Program::Executor.prepare().start_serving().await.unwrap();
    let (_console, url) =
        switchyard_tests::harness::console::start(&user, &format!("--executor {}", executor.url()))
            .await;

    assert!(get(NOBODY, &url).await.contains(REFUSAL));
    assert!(get(0, &url).await.contains("set-cookie"));
}
