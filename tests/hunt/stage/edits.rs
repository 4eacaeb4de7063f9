//! Carries out the changes that people and controllers make.

use serde_json::Value;
use switchyard_tests::harness::objects::{owned_by, path, text};

use super::{Stage, files::yaml};
use crate::{
    history::{Edit, objects},
    world::CLUSTERS,
};

impl Stage<'_> {
    /// Changes the first cluster. An edit has no effect if the cluster refuses it, as when its
    /// object does not exist.
    pub(crate) async fn edit(&self, edit: &Edit) {
        let api = &self.apis()[0];
        let kubectl = format!("kubectl --context {}", CLUSTERS[0]);

        match edit {
            Edit::Create(object) => self.create(object).await,
            Edit::CreateDependent { owner, dependent } => {
                if let Some(owner) = api.get(owner).await {
                    self.create(&owned_by(&owner, dependent)).await;
                }
            }
            Edit::Patch { manager, patch } => {
                let path = format!("{}?fieldManager={manager}", path(patch));
                if api.send("PATCH", &path, patch).await.is_ok() {
                    let options = format!("--field-manager {manager} --type merge -p '{patch}'");
                    self.transcript.command(&format!("{kubectl} patch {} {options}", name(patch)));
                }
            }
            Edit::Delete(object) => {
                if api.send("DELETE", &path(object), &Value::Null).await.is_ok() {
                    self.transcript.command(&format!("{kubectl} delete {}", name(object)));
                }
            }
        }
    }

    async fn create(&self, object: &Value) {
        if self.apis()[0].restore(object).await.is_ok() {
            let line = format!("kubectl --context {} create -f -", CLUSTERS[0]);
            self.transcript.command_with_input(&line, &yaml(object));
        }
    }
}

/// Returns the arguments with which kubectl names an object.
fn name(object: &Value) -> String {
    let name = format!("{}/{}", objects::kind(object).to_lowercase(), objects::name(object));
    match text(&object["metadata"]["namespace"]) {
        "" => name,
        namespace => format!("{name} -n {namespace}"),
    }
}
