//! A deployment as the decisions of a project's command know it.

/// A deployment that the command deploys or undeploys. Events and orders name its position.
#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) clusters: Vec<String>,
    /// The members that are deployed before it, and undeployed after it.
    pub(crate) needs: Vec<usize>,
    /// Those of its needs that must be ready, and not only applied.
    pub(crate) ready_needs: Vec<usize>,
    pub(crate) role: Role,
    /// Whether the command succeeds only if it is ready.
    pub(crate) must_be_ready: bool,
    /// Whether the same command has worked on it before, and was killed.
    pub(crate) is_resumed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Deploy,
    Undeploy,
}
