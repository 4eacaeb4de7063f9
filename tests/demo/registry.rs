//! Starts the planner with a registry for the example design.

use switchyard_tests::{
    programs::{Preparation, Running},
    registration,
    sandbox::Folder,
};

use super::{
    adapter::{Adapter, MODEL},
    screen::Screen,
};

/// The registry file of the repository, by which the executor carries out everything itself.
const TEXT: &str = include_str!("../examples/registry.yaml");

/// With an adapter, the planner knows only the model `kubernetes` until the adapter has registered
/// its own.
pub(crate) async fn start(
    planner: Preparation,
    adapter: Option<&Adapter>,
    folder: &Folder,
    screen: &mut Screen,
) -> anyhow::Result<Running> {
    let Some(adapter) = adapter else {
        return planner.arg("--registry").arg(folder.write("registry.yaml", TEXT)?).start().await;
    };
    let planner = planner
        .arg("--register-listen=127.0.0.1:0")
        .arg(format!("--register-allow={}", adapter.address()));
    let planner = planner
        .arg("--register-folder")
        .arg(folder.path().join("registrations"))
        .start_serving()
        .await?;
    adapter.register(&registration::server(&planner)?).await?;
    registration::listed(&planner, MODEL, |entries| !entries.is_empty()).await?;
    screen.done(format!(
        "the adapter has registered the model {MODEL} with the planner, as it would with Meshery"
    ))?;
    Ok(planner)
}
