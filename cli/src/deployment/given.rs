//! Reads the input that the flags of a command name.

use std::path::{Path, PathBuf};

use crate::{
    args,
    client::connect::Executor,
    error::{Error, Result},
    input::{
        chart::values,
        deployment_source::{ChartSource, DeploymentSource, read_manifests},
        files,
        fleet::Fleet,
        kustomize,
        sops::Sops,
    },
};

/// Returns the chart that the input names: that of `--chart`, or a chart's folder after `-f`.
pub(crate) fn chart_reference(input: &args::Input) -> Result<Option<&Path>> {
    let folder = input.files.iter().find(|path| path.join("Chart.yaml").is_file());
    let problem = match (&input.chart.reference, folder) {
        (Some(_), _) if !input.files.is_empty() => {
            "-f names manifests; the values of --chart go after --values".into()
        }
        (None, Some(folder)) if input.files.len() + input.kustomize.len() > 1 => format!(
            "{0} is a chart, which is a deployment of its own; use --chart {0} --values FILE",
            folder.display()
        ),
        (None, None) if input.chart.has_options() => {
            "values and the other flags for charts need --chart".into()
        }
        (reference, folder) => return Ok(reference.as_ref().or(folder).map(PathBuf::as_path)),
    };
    Err(Error::Usage(problem))
}

/// Returns `None` if the input names no chart.
pub(crate) async fn chart(
    input: &args::Input,
    sops: &mut Sops<'_>,
) -> Result<Option<Box<ChartSource>>> {
    let Some(reference) = chart_reference(input)? else { return Ok(None) };

    let options = input.chart.options();
    let values = values::read(&options.values, &options.tls, sops).await?;
    Ok(Some(Box::new(ChartSource::new(reference, options, values))))
}

/// Reads the files of the input, downloads its URLs, and builds its kustomize folders.
pub(crate) async fn files(input: &args::Input, sops: &mut Sops<'_>) -> Result<DeploymentSource> {
    if input.is_empty() {
        let advice = "name the input with -f FILE, -f FOLDER, -f -, -k FOLDER or --chart CHART";
        return Err(Error::Usage(advice.into()));
    }

    let (folders, paths): (Vec<_>, Vec<_>) =
        input.files.iter().cloned().partition(|path| kustomize::is_kustomization(path));
    let mut files = read_manifests(paths, &input.chart.tls.options(), sops).await?;
    let namespace_setting =
        if files.is_empty() && input.namespace.is_some() { Some("--namespace") } else { None };

    for folder in folders.iter().chain(&input.kustomize) {
        files.push(kustomize::build(folder, sops).await?);
    }
    Ok(DeploymentSource::Files { files, namespace_setting })
}

/// Returns `None` without `--fleet`.
pub(crate) async fn fleet(input: &args::Input) -> Result<Option<Fleet>> {
    let Some(path) = input.fleet.as_deref() else { return Ok(None) };
    if path == Path::new("-") {
        return Err(Error::Usage("--fleet takes a file, not standard input".into()));
    }

    let file = files::one_file(path).await?;
    let takes_values = input.is_empty() || chart_reference(input)?.is_some();
    let mut fleet = Fleet::of(file, path)?;
    fleet.takes_values = takes_values;
    Ok(Some(fleet))
}

/// Returns the members of a fleet among the executor's contexts.
pub(crate) async fn contexts_of(fleet: &Fleet, executor: &Executor) -> Result<Vec<String>> {
    Ok(fleet.members(executor.all_contexts().await?)?)
}
