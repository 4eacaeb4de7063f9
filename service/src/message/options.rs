//! The request options that messages name.

use switchyard_proto::v1::NamedOption;

use super::UserMessage;

/// A field of a request, and the value that a message advises, if any. It does not implement
/// `Display`, because `format!` would lose the data: use [`message!`](crate::message!).
#[derive(Clone, Copy, Debug)]
pub struct RequestOption {
    name: &'static str,
    value: &'static str,
}

impl RequestOption {
    /// Returns the option with another value. The value is not masked, so it must not be secret.
    pub fn with_value(self, value: String) -> NamedOption {
        NamedOption { name: self.name.to_owned(), value }
    }
}

impl From<RequestOption> for NamedOption {
    fn from(option: RequestOption) -> Self {
        option.with_value(option.value.to_owned())
    }
}

impl From<RequestOption> for UserMessage {
    fn from(option: RequestOption) -> Self {
        NamedOption::from(option).into()
    }
}

macro_rules! declare {
    ($($constant:ident = $name:ident $(: $value:ident)?;)*) => {
        $(
            #[doc = concat!("`", stringify!($name $(: $value)?), "`")]
            pub const $constant: RequestOption =
                RequestOption { name: stringify!($name), value: stringify!($($value)?) };
        )*

        /// All options, so that the command can test that each has a flag.
        pub const ALL: &[RequestOption] = &[$($constant),*];
    };
}

declare! {
    ADOPT = existing: EXISTING_ADOPT;
    ALLOW_PRUNE_ALL = allow_prune_all: true;
    CLUSTERS = clusters;
    CREATE_NAMESPACES = create_namespaces: true;
    DEFAULT_NAMESPACE = default_namespace;
    DELETE_DATA = delete_data: true;
    DELETE_DATA_OF = delete_data_of;
    DELETE_FOREIGN = delete_foreign: true;
    FLEET = fleet;
    FORCE_CONFLICTS = force_conflicts: true;
    FROM_HELM = from_helm: true;
    HISTORY_MAX = history_max;
    INCLUDE_DEPENDENCIES = include_dependencies: true;
    INSTANCE = instance;
    KEEP_OBJECTS = keep_objects: true;
    LEAVE_FLEET = leave_fleet: true;
    NAME = name;
    NO_HOOKS = hooks: HOOKS_NEVER;
    ON_FAILURE = on_failure;
    ONLY = only;
    PRUNE = prune: PRUNE_DELETE;
    PRUNE_AT_MOST = prune_at_most;
    RECREATE_IMMUTABLE = recreate_immutable: true;
    REMOVE_DEPENDENCIES = remove_dependencies: true;
    RESET_VALUES = reset_values: true;
    REVISION = revision;
    ROLL_BACK_ON_CANCEL = roll_back_on_cancel: true;
    ROLL_BACK_ON_FAILURE = on_failure: ON_FAILURE_ROLL_BACK;
    TAKE_OVER = existing: EXISTING_TAKE_OVER;
    TAKE_OVER_MANAGERS = take_over_managers;
    UPGRADE_DEPENDENCIES = upgrade_dependencies: true;
    VALUES = values;
    WITH_DEPENDENCIES = with_dependencies: true;
    WITH_DEPENDENTS = with_dependents: true;
    WITHOUT_REVISIONS = without_revisions: true;
    WITHOUT_WAITING = without_waiting: true;
}
