//! One seed of `cargo hunt`.

use switchyard_tests::{
    harness::{control_planes::heavy, seeds::seed_of_this_commit},
    programs,
    sandbox::Folder,
};
use tokio::process::Command;

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn history_of_this_commit_breaks_no_law() {
    let _turn = heavy().await;
    let folder = Folder::new("hunt").unwrap();
    let mut hunt = Command::new(env!("CARGO_BIN_EXE_hunt"));
    hunt.args(["--seed", &seed_of_this_commit().to_string(), "--no-shrink"]);
    hunt.arg("--build").arg(programs::command().await.unwrap()).arg("--out").arg(folder.path());

    let output = hunt.kill_on_drop(true).output().await.unwrap();

    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    assert!(printed.contains("Histories played: 1\n"), "{printed}");
}
