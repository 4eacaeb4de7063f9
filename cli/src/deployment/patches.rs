//! `--patch` and `--image`: changes of the objects for all clusters.

use std::path::Path;

use switchyard_proto::v1::{File, PlanRequest};

use crate::{
    args,
    error::{Error, Result},
    input::{files, sops::Sops},
};

/// Adds the patches and images of the flags to a request.
pub(crate) async fn add(
    request: &mut PlanRequest,
    flags: &args::Input,
    sops: &mut Sops<'_>,
) -> Result<()> {
    for path in &flags.patches {
        if path == Path::new("-") {
            return Err(Error::Usage("--patch takes a file, not standard input".into()));
        }
        let file = files::one_file(path).await?;
        request.patches.push(File { content: sops.plain(&file.name, file.content).await?, ..file });
    }
    request.images.clone_from(&flags.images);
    Ok(())
}
