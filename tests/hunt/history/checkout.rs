//! A checkout: the files that a job deploys.

use std::sync::LazyLock;

use regex::Regex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::objects;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Checkout {
    pub(crate) format: Format,
    pub(crate) deployments: Vec<Deployment>,
    pub(crate) mistake: Option<Mistake>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Deployment {
    pub(crate) name: String,
    /// The namespace in which all environments of a project share the deployment.
    pub(crate) shared_in: Option<String>,
    pub(crate) objects: Vec<Value>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Format {
    Manifests,
    /// A chart whose only value is the password.
    Chart {
        has_values: bool,
    },
    /// A Meshery design. An adapter applies the object [`objects::ADAPTER_OBJECT`].
    Design,
}

/// An ordinary mistake in one further object of the first deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Mistake {
    MisspelledAnnotation,
    MisspelledHook,
    MisspelledField,
    Ciphertext,
    MaskedValue,
    OwnerFromAnotherCluster,
    /// A secret that is not set in CI. Only a project can have this mistake.
    EmptyVariable,
    /// A variable in a manifest without `substitute`. Only a project can have this mistake.
    UnreplacedVariable,
}

/// The password that a chart uses if it gets no values.
pub(crate) const DEFAULT_PASSWORD: &str = "changeme";

impl Checkout {
    /// Returns each deployment with the objects in its files.
    pub(crate) fn contents(&self) -> Vec<Deployment> {
        let mut deployments = self.deployments.clone();
        if let Some(first) = deployments.first_mut() {
            first.objects.extend(self.mistake.map(Mistake::object));
        }
        deployments
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = &Value> {
        self.deployments.iter().flat_map(|deployment| &deployment.objects)
    }
}

impl Mistake {
    pub(super) const IN_ANY_FILE: [Self; 6] = [
        Self::MisspelledAnnotation,
        Self::MisspelledHook,
        Self::MisspelledField,
        Self::Ciphertext,
        Self::MaskedValue,
        Self::OwnerFromAnotherCluster,
    ];

    pub(super) const IN_PROJECTS: [Self; 2] = [Self::EmptyVariable, Self::UnreplacedVariable];

    pub(crate) fn object(self) -> Value {
        const NAME: &str = "mistaken";
        let mut secret = objects::secret(NAME, &objects::password(9999, false));

        match self {
            Self::MisspelledHook => return objects::hook(NAME, "pre-instal"),
            Self::MisspelledAnnotation => {
                secret["metadata"]["annotations"] = json!({"switchyard.dev/kepp": "true"});
            }
            Self::MisspelledField => {
                let values = secret["stringData"].take();
                secret = objects::identity(&secret);
                secret["stringdata"] = values;
            }
            Self::Ciphertext => {
                let iv = "A".repeat(43);
                let tag = "A".repeat(22);
                secret["stringData"]["password"] =
                    json!(format!("ENC[AES256_GCM,data:c2VjcmV0,iv:{iv}=,tag:{tag}==,type:str]"));
            }
            Self::MaskedValue => secret["stringData"]["password"] = json!("[redacted]"),
            Self::OwnerFromAnotherCluster => {
                secret["metadata"]["uid"] = json!("7b0c1f6e-52c4-4d0b-9a55-0c1f5a7e1001");
                secret["metadata"]["ownerReferences"] = json!([{
                    "apiVersion": "v1",
                    "kind": "ConfigMap",
                    "name": "owner",
                    "uid": "7b0c1f6e-52c4-4d0b-9a55-0c1f5a7e1000",
                }]);
            }
            Self::EmptyVariable => secret["stringData"]["password"] = json!("${{ env.LOGIN }}"),
            Self::UnreplacedVariable => {
                secret["stringData"]["password"] = json!("${{ vars.login }}");
            }
        }
        secret
    }
}

/// Returns the planted passwords that occur in a text.
pub(crate) fn passwords_in(text: &str) -> Vec<String> {
    static PATTERN: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(objects::PASSWORDS).expect("the pattern is valid"));
    PATTERN.find_iter(text).map(|found| found.as_str().to_owned()).collect()
}

/// Returns the password in the first Secret among these objects.
pub(crate) fn password_of(declared: &[Value]) -> Option<String> {
    let secret = declared.iter().find(|object| objects::kind(object) == "Secret")?;
    passwords_in(&secret.to_string()).pop()
}
