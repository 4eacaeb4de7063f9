//! Commands for one deployment by its name, which a project may have.

use std::path::Path;

use crate::{
    args::{Command, NamedDeployment},
    client::connect::Executor,
    error::{Error, Result},
    input::{listener::NoListener, sops::WithoutKey},
    output::Screen,
    project::{
        decide::{order::Selection, ownership::Ownership},
        file::{Extent, Project, ProjectFiles},
        run::task,
    },
    view::names::some_of,
};

/// Points `history`, `get`, `rollback` or `test` at the place that the project gives its
/// deployment. Any other command that has only a name keeps its meaning, but says so if the project
/// in the current folder has that name.
pub(in crate::commands) async fn place(command: &mut Command, screen: &Screen) -> Result<()> {
    let Some(named) = command.named_deployment() else { return Ok(()) };
    if !named.project.is_given() {
        return check_without_project(&named, screen).await;
    }

    let mut files = ProjectFiles::new(named.project.file(), WithoutKey::UsePlaceholders, screen);
    let project = Project::read(named.project.choice(), Extent::Names, &mut files).await?;
    let executor = Executor::reading(named.server, named.kubeconfig, named.lock_namespace).await?;
    let found = find(&project, &named, &executor).await;
    let (namespace, clusters) = executor.finish(found).await?;
    command.place(namespace, clusters).map_err(Error::usage)
}

/// Returns the namespace and the clusters of the deployment.
async fn find(
    project: &Project,
    named: &NamedDeployment<'_>,
    executor: &Executor,
) -> Result<(String, Vec<String>)> {
    if named.name.is_empty() {
        let names: Vec<_> = project.deployments.iter().map(|declared| &declared.name).collect();
        let names = some_of(&names, 8);
        return Err(Error::Usage(format!("name one of the project's deployments: {names}")));
    }

    let clusters = task::clusters(project, &named.contexts, executor).await?;
    let only = Selection { only: vec![named.name.to_owned()], ..Selection::default() };
    let selected = project.choose(&only, &clusters)?.remove(0);

    let records = task::read_records(project, &selected.clusters, executor).await?;
    let likenesses = &Default::default();
    let ownership = Ownership { owner: project.owner(), records: &records, likenesses };
    for cluster in &selected.clusters {
        if let Some(holder) = ownership.holder(selected.declared.place(), cluster) {
            return Err(Error::Cluster(format!(
                "on cluster {cluster}, {} belongs to {holder}",
                named.name
            )));
        }
    }
    Ok((selected.declared.namespace.clone(), selected.clusters))
}

/// Fails if the command would write to the current context, and the project has the deployment only
/// on other clusters.
async fn check_without_project(named: &NamedDeployment<'_>, screen: &Screen) -> Result<()> {
    let file = named.project.file();
    if named.name.is_empty() || !file.is_file() {
        return Ok(());
    }

    let current = if named.writes && named.contexts.is_empty() && named.server.is_none() {
        current_context(named.kubeconfig).await
    } else {
        None
    };
    let declarations = environments_with(named, current.as_deref()).await;
    let Some((first, _)) = declarations.first() else { return Ok(()) };

    let name = named.name;
    let file = file.display();
    if let Some(current) = current
        && declarations.iter().all(|(_, is_on_current)| !is_on_current)
    {
        return Err(Error::Usage(format!(
            "{file} has {name}, but not on the current context {current}; add `-e {first}` to use \
             the file, or `--context {current}` to ignore it"
        )));
    }
    screen.warn(&format!(
        "this command ignores {file}, which has {name}; add `-e {first}` to use the file"
    ));
    Ok(())
}

async fn current_context(kubeconfig: Option<&Path>) -> Option<String> {
    let executor = Executor::connecting(kubeconfig).await.ok()?;
    let contexts = executor.contexts(&[]);
    executor.finish(contexts).await.ok()?.pop()
}

/// Returns the environments that have the deployment, and whether each has it on `context`.
async fn environments_with(
    named: &NamedDeployment<'_>,
    context: Option<&str>,
) -> Vec<(String, bool)> {
    let listener = NoListener::default();
    let mut files = ProjectFiles::new(named.project.file(), WithoutKey::NeverDecrypt, &listener);

    let mut found = Vec::new();
    for environment in Project::environments_in(&mut files).await.unwrap_or_default() {
        let choice = named.project.in_environment(&environment);
        let Ok(project) = Project::read(choice, Extent::Objects, &mut files).await else {
            continue;
        };
        if project.deployments.iter().any(|declared| declared.name == named.name) {
            let is_on_context = context.is_some_and(|context| {
                project.fleet().has_member(context)
                    && project.places_on(context).iter().any(|place| place.name == named.name)
            });
            found.push((environment, is_on_context));
        }
    }
    found
}
