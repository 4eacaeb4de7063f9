//! A chart that the user names: it is downloaded, and rendered with the user's helm, plugins and
//! post-renderer. `switchyard_planner::chart` decides how helm is called.

mod archive;
mod dependencies;
mod fetch;
mod helm;
mod helm_version;
pub(crate) mod options;
pub(crate) mod values;

use std::path::{Path, PathBuf};

use switchyard_planner::chart::{
    self, HelmInvocation, HelmRunner, RenderOptions,
    values::{self as arguments, Values},
};
use switchyard_proto::presentable;
use switchyard_service::{
    digest::{self, Digest},
    helm::Version,
};
use tokio::{process::Command, task::spawn_blocking};

use self::{fetch::Fetched, options::ChartOptions};
pub(crate) use self::{fetch::Indexes, helm::Helm};
use super::{
    error::ReadError,
    program::{self, Pipes, ProgramFailure},
};

/// A chart that is at hand, with its values.
pub(crate) type Chart = chart::Chart<UserHelm>;

/// The user's helm, for one chart.
pub(crate) struct UserHelm {
    helm: Helm,
    /// The reference as the user has given it, without credentials.
    shown: String,
    fetched: Fetched,
    options: ChartOptions,
    values: Values,
}

/// Downloads the chart unless it is local, so that all clusters get the same version.
pub(crate) async fn fetch(
    helm: Helm,
    reference: &Path,
    options: &ChartOptions,
    values: Values,
    indexes: Option<&Indexes>,
) -> Result<Chart, ReadError> {
    let fetched = fetch::fetch(&helm, reference, options, indexes).await?;
    let shown = presentable(&reference.to_string_lossy());
    let path = fetched.path.clone();

    let render_options = RenderOptions {
        shown: shown.clone(),
        values: values.clone(),
        skip_crds: options.skip_crds,
        skip_schema_validation: false,
        has_post_renderer: options.post_renderer.is_some(),
    };
    let user_helm = UserHelm { helm, shown, fetched, options: options.clone(), values };
    Ok(Chart::at(path, user_helm, render_options).await)
}

impl UserHelm {
    /// Returns the digest of the chart and the values of the command. Returns `None` if the chart
    /// cannot be read, or if only a plugin of helm can read the values.
    pub(crate) async fn digest(&self) -> Option<Digest> {
        if self.values.are_from_a_plugin() {
            return None;
        }

        let folder = fetch::private_folder().ok()?;
        let path = &self.fetched.path;
        let packed =
            if path.is_dir() { self.pack(folder.path()).await.ok()? } else { path.clone() };
        let files = spawn_blocking(move || archive::digest(&packed)).await.ok()?.ok()?;

        let ChartOptions { skip_crds, reuse_values, post_renderer, post_renderer_args, .. } =
            &self.options;
        let flags = format!("{skip_crds} {reuse_values} {post_renderer:?} {post_renderer_args:?}");
        let values = arguments::digest(self.values.files().iter().chain(self.values.settings()));
        Some(digest::of([&files[..], &values, flags.as_bytes()]))
    }

    /// Returns an archive of the chart's folder. Only helm knows which files count, after
    /// `.helmignore`, links and packed dependencies.
    async fn pack(&self, into: &Path) -> Result<PathBuf, ReadError> {
        let mut helm = self.helm.command();
        helm.args(["package", "--destination"]).arg(into).arg("--").arg(&self.fetched.path);
        self.helm
            .run(&mut helm, Pipes::default(), &format!("pack the chart {}", self.shown))
            .await?;
        Ok(fetch::archive_in(into))
    }
}

impl HelmRunner for UserHelm {
    type Error = ReadError;

    /// Passes all files through pipes, so that no secret value is in a temporary file.
    async fn run(&self, invocation: HelmInvocation) -> Result<Vec<u8>, ReadError> {
        let HelmInvocation { command, arguments, variables, releases, cluster } = invocation;
        let mut pipes = Pipes::default();
        let mut helm = self.helm.command();
        helm.arg(command).envs(variables);
        helm.env(
            HelmInvocation::RELEASES,
            pipes.file(releases, "releases").map_err(ReadError::System)?,
        );

        for argument in &arguments {
            let path = argument.file().map(|file| pipes.file(file.content.clone(), &file.name));
            let path = path.transpose().map_err(ReadError::System)?.unwrap_or_default();
            helm.arg(format!("{}{path}", argument.text()));
        }
        helm.arg(&self.fetched.path);

        let on = cluster.map(|name| format!(" for cluster {name}")).unwrap_or_default();
        let purpose = format!("render the chart {}{on}", self.shown);
        self.helm.run(&mut helm, pipes, &purpose).await.map_err(|error| match error {
            ReadError::Program { what, said } => {
                ReadError::Program { what, said: values::masked(&self.values, &said) }
            }
            other => other,
        })
    }

    async fn version(&self) -> Result<Version, ReadError> {
        self.helm.supported_version().await
    }

    /// Runs the post-renderer. This is not left to helm, because Helm 3 takes a program and Helm 4
    /// a plugin.
    async fn post_render(&self, rendered: String) -> Result<String, ReadError> {
        let Some(program) = &self.options.post_renderer else { return Ok(rendered) };
        let has_objects = !rendered.trim().is_empty();
        let mut pipes = Pipes::default();
        pipes.stdin = Some(rendered.into());

        let mut command = Command::new(program);
        let printed = program::output(command.args(&self.options.post_renderer_args), pipes).await;
        let printed = printed.map_err(|failure| match failure {
            ProgramFailure::Missing => ReadError::NoPostRenderer(program.clone()),
            ProgramFailure::Said(said) => ReadError::Program {
                what: format!("the post-renderer {} has failed", program.display()),
                said: values::masked(&self.values, &said),
            },
        })?;
        let printed = String::from_utf8(printed)
            .map_err(|_| chart::Error::from(chart::InputError::NotText(self.shown.clone())))?;

        // A chart may render nothing, but a script whose pipeline has failed must not make
        // left-overs of all objects.
        if printed.trim().is_empty() && has_objects {
            return Err(ReadError::SilentPostRenderer(program.clone()));
        }
        Ok(printed)
    }
}
