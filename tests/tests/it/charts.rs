//! Helm charts and kustomize folders as the input of the command.

mod case;
mod drift;
mod flags;
mod input;
mod judge;
mod lives;
mod others;
mod record;
mod secrets;
mod server;
mod sops;
mod unchanged;
mod way_back;

use serde_json::{Value, json};

use switchyard_tests::sandbox::{Tool, Toolbox};

use crate::{
    command::User,
    deletion::{Api, path},
};

impl User {
    /// Puts a program on the user's `PATH`.
    pub(crate) async fn install(&self, tool: Tool, name: &str) {
        let path = self.folder.path().join("bin").join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::remove_file(&path).ok();
        std::os::unix::fs::symlink(Toolbox::get(&[tool]).await.unwrap().path(tool).unwrap(), path)
            .unwrap();
    }

    /// Writes a shell script that the user may run.
    pub(crate) fn script(&self, name: &str, lines: &str) {
        self.write(name, &format!("#!/bin/sh\n{lines}\n"));
        let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        std::fs::set_permissions(self.folder.path().join(name), executable).unwrap();
    }

    /// Writes the chart in the folder `chart`, or changes files of it.
    pub(crate) fn chart(&self, files: &[(&str, &str)]) {
        for (name, text) in
            [("Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\n")].iter().chain(files)
        {
            let path = self.folder.path().join("chart").join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
    }
}

/// Ends a Job on a cluster without controllers.
pub(crate) async fn end_job(api: &Api, job: &Value, has_succeeded: bool) {
    let now = "2026-01-01T00:00:00Z";
    let types = if has_succeeded {
        ["SuccessCriteriaMet", "Complete"]
    } else {
        ["FailureTarget", "Failed"]
    };
    let conditions = types
        .map(|condition_type| json!({"type": condition_type, "status": "True", "reason": "Ended"}));
    let status = json!({
        "startTime": now,
        "completionTime": has_succeeded.then_some(now),
        "conditions": conditions,
    });
    api.send("PATCH", &(path(job) + "/status"), &json!({"status": status})).await.ok();
}
