//! The flags that histories use, with their spelling in the command and in the API.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Flag {
    Wait,
    Atomic,
    Prune,
    CreateNamespace,
    AllowPruneAll,
    KeepCrdsInUse,
    WithoutRevisions,
    Adopt,
    TakeOwnership,
    ForceConflicts,
    RecreateImmutable,
    DeleteForeign,
    /// Permits only the loss of the PVC `data`.
    DeleteNamedData,
    DeleteData,
}

impl Flag {
    /// The flags that a user adds if a message advises them, with their spelling in messages of the
    /// API. The least destructive ones come first.
    pub(crate) const ADVISABLE: [(Self, &str); 10] = [
        (Self::CreateNamespace, "create_namespaces"),
        (Self::AllowPruneAll, "allow_prune_all"),
        (Self::KeepCrdsInUse, "keep_crds_in_use"),
        (Self::WithoutRevisions, "without_revisions"),
        (Self::Adopt, "EXISTING_ADOPT"),
        (Self::TakeOwnership, "EXISTING_TAKE_OVER"),
        (Self::ForceConflicts, "force_conflicts"),
        (Self::RecreateImmutable, "recreate_immutable"),
        (Self::DeleteForeign, "delete_foreign"),
        (Self::DeleteData, "delete_data"),
    ];

    /// Reports whether the flag takes the place of another one.
    pub(super) fn replaces(self, other: Self) -> bool {
        matches!(
            (self, other),
            (Self::TakeOwnership, Self::Adopt)
                | (Self::DeleteData, Self::DeleteNamedData)
                | (Self::DeleteNamedData, Self::DeleteData)
        )
    }

    pub(crate) fn argument(self) -> &'static str {
        match self {
            Self::Wait => "--wait",
            Self::Atomic => "--atomic",
            Self::Prune => "--prune",
            Self::CreateNamespace => "--create-namespace",
            Self::AllowPruneAll => "--allow-prune-all",
            Self::KeepCrdsInUse => "--keep-crds-in-use",
            Self::WithoutRevisions => "--history-max 0",
            Self::Adopt => "--existing adopt",
            Self::TakeOwnership => "--take-ownership",
            Self::ForceConflicts => "--force-conflicts",
            Self::RecreateImmutable => "--recreate-immutable",
            Self::DeleteForeign => "--delete-foreign",
            Self::DeleteNamedData => "--delete-data=pvc/data",
            Self::DeleteData => "--delete-data",
        }
    }

    /// Returns the fields of `PlanRequest` that do the same.
    pub(crate) fn plan_fields(self) -> Value {
        match self {
            Self::WithoutRevisions => json!({"withoutRevisions": true}),
            _ => json!({"options": self.options()}),
        }
    }

    fn options(self) -> Value {
        match self {
            Self::WithoutRevisions => json!({"historyMax": 0}),
            Self::Wait => json!({"requireReady": true}),
            Self::Atomic => json!({
                "requireReady": true,
                "onFailure": "ON_FAILURE_ROLL_BACK",
                "rollBackOnCancel": true,
            }),
            Self::Prune => json!({"prune": "PRUNE_DELETE"}),
            Self::CreateNamespace => json!({"createNamespaces": true}),
            Self::AllowPruneAll => json!({"allowPruneAll": true}),
            Self::KeepCrdsInUse => json!({"keepCrdsInUse": true}),
            Self::Adopt => json!({"existing": "EXISTING_ADOPT"}),
            Self::TakeOwnership => json!({"existing": "EXISTING_TAKE_OVER"}),
            Self::ForceConflicts => json!({"forceConflicts": true}),
            Self::RecreateImmutable => json!({"recreateImmutable": true}),
            Self::DeleteForeign => json!({"deleteForeign": true}),
            Self::DeleteNamedData => json!({"deleteDataOf": ["pvc/data"]}),
            Self::DeleteData => json!({"deleteData": true}),
        }
    }

    /// Returns the fields of `StoredPlan` that do the same, or `None` if it has none.
    pub(crate) fn stored_plan_options(self) -> Option<Value> {
        match self {
            Self::Wait => Some(json!({"wait": true})),
            Self::Prune
            | Self::KeepCrdsInUse
            | Self::WithoutRevisions
            | Self::ForceConflicts
            | Self::RecreateImmutable
            | Self::DeleteNamedData
            | Self::DeleteData => Some(self.options()),
            _ => None,
        }
    }
}
