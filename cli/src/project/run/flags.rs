//! The environment and the deployments of a project that the flags choose.

use crate::{
    args::{Input, ProjectArgs},
    project::{decide::order::Selection, file::EnvironmentChoice},
};

impl ProjectArgs {
    pub(crate) fn in_environment<'a>(&'a self, name: &'a str) -> EnvironmentChoice<'a> {
        EnvironmentChoice { name: Some(name), vars: &self.vars }
    }

    pub(crate) fn choice(&self) -> EnvironmentChoice<'_> {
        EnvironmentChoice { name: self.environment.as_deref(), vars: &self.vars }
    }
}

impl Input {
    /// Returns the selected deployments of a project. The name argument selects one, as `--only`
    /// does.
    pub(crate) fn selection(&self) -> Selection {
        Selection {
            only: self.name.get().map(str::to_owned).into_iter().chain(self.only.clone()).collect(),
            except: self.except.clone(),
            with_dependencies: self.with_dependencies,
            with_dependents: self.with_dependents,
        }
    }
}
