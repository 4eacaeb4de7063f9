//! `--patch` and `--image`: changes of the objects for all clusters.

use std::path::Path;

use switchyard_proto::v1::{File, PlanRequest};

use crate::{
    args,
    connect::Planner,
    error::Error,
    sources::{input, sops::Sops},
};

/// Adds the patches and images of the flags to a request.
pub(crate) async fn add(
    request: &mut PlanRequest,
    flags: &args::Input,
    planner: &Planner,
    sops: &mut Sops<'_>,
) -> Result<(), Error> {
    if !flags.has_patches() {
        return Ok(());
    }
    if !planner.has_feature("patches").await? {
        let why = "the server of --planner would ignore --patch and --image; upgrade it, or leave \
                   --planner out";
        return Err(Error::Usage(why.into()));
    }

    for path in &flags.patches {
        if path == Path::new("-") {
            return Err(Error::Usage("--patch takes a file, not standard input".into()));
        }
        let file = input::one_file(path).await?;
        request.patches.push(File { content: sops.plain(&file.name, file.content).await?, ..file });
    }
    request.images.clone_from(&flags.images);
    Ok(())
}
