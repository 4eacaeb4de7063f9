//! Compiles the `.proto` files with a compiler written in Rust, so that no installed protoc is
//! needed.

use std::{
    env,
    error::Error,
    fs,
    path::{Path, PathBuf},
};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=switchyard");
    println!("cargo:rerun-if-changed=meshes");
    let mut compiler = protox::Compiler::new(["."])?;
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files([
        "switchyard/v1/codes.proto",
        "switchyard/v1/fleet.proto",
        "switchyard/v1/plan.proto",
        "switchyard/v1/planner_service.proto",
        "switchyard/v1/executor_service.proto",
        "switchyard/v1/deployment_service.proto",
        "switchyard/v1/registry_service.proto",
        "switchyard/v1/rollout_service.proto",
        "meshes/meshops.proto",
    ])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    // protox encodes the descriptors itself: prost-types would drop options such as `debug_redact`.
    fs::write(out.join("descriptor.bin"), compiler.encode_file_descriptor_set())?;
    tonic_prost_build::configure()
        // Files can have megabytes, and a request is copied when it is planned twice.
        .bytes(".switchyard.v1.File.content")
        // Released with these traits, which prost does not derive for a message that has a list of
        // messages.
        .message_attribute(".switchyard.v1.Stage", "#[derive(Eq, Hash)]")
        .message_attribute(".switchyard.v1.PlannedStage", "#[derive(Eq, Hash)]")
        .message_attribute(".switchyard.v1.RolloutStage", "#[derive(Eq, Hash)]")
        .message_attribute(".switchyard.v1.StoredPlan", "#[derive(Eq, Hash)]")
        // These hold kubeconfigs, designs, manifests or credentials, which their handwritten Debug
        // leaves out.
        .skip_debug([
            ".switchyard.v1.Chart",
            ".switchyard.v1.Design",
            ".switchyard.v1.Design.source",
            ".switchyard.v1.DirectRoute",
            ".switchyard.v1.AdapterRoute",
            ".switchyard.v1.ClusterAccess",
            ".switchyard.v1.ClusterAccess.source",
            ".switchyard.v1.EncodedPart",
            ".switchyard.v1.ExecuteRequest",
            ".switchyard.v1.File",
            ".switchyard.v1.GetRevisionResponse",
            ".switchyard.v1.Patch",
            ".switchyard.v1.PlanSource",
            ".switchyard.v1.RenderedChart",
            ".meshes.ProcessOAMRequest",
            ".meshes.ProvisionRequest",
        ])
        .compile_fds(compiler.file_descriptor_set())?;
    make_deploy_optional(&out, "super::DeployResponse")?;

    // A second version of the executor's servers, in which some messages stay encoded. It uses the
    // message types generated above.
    let mut serving = compiler.file_descriptor_set();
    let services = ["switchyard/v1/executor_service.proto", "switchyard/v1/rollout_service.proto"];
    serving.file.retain(|file| services.contains(&file.name()));
    let folder = out.join("serving");
    fs::create_dir_all(&folder)?;
    tonic_prost_build::configure()
        .build_client(false)
        .extern_path(".switchyard.v1", "crate::v1")
        .extern_path(".switchyard.v1.ExecuteResponse", "crate::Kept<crate::v1::ExecuteResponse>")
        .extern_path(".switchyard.v1.WatchRunResponse", "crate::KeptWatchRunResponse")
        .extern_path(".switchyard.v1.StartRolloutRequest", "crate::KeptStartRolloutRequest")
        .extern_path(".switchyard.v1.DeployRequest", "crate::KeptDeployRequest")
        .extern_path(".switchyard.v1.DeployResponse", "crate::KeptDeployResponse")
        .out_dir(&folder)
        .compile_fds(serving)?;
    make_deploy_optional(&folder, "crate::KeptDeployResponse")
}

/// Gives the method `deploy` of the generated trait a default that answers UNIMPLEMENTED, so that
/// implementations from before that method still compile. tonic can do this only for all methods at
/// once, which would take the stream types of the others away.
fn make_deploy_optional(folder: &Path, response: &str) -> Result<(), Box<dyn Error>> {
    let path = folder.join("switchyard.v1.rs");
    let mut code = fs::read_to_string(&path)?;
    let statement = |code: &str, beginning: &str| {
        let start = code.find(beginning).ok_or(format!("tonic has not generated `{beginning}`"))?;
        let length = code[start..].find(';').ok_or("a generated statement has no end")?;
        Ok::<_, Box<dyn Error>>(start..=start + length)
    };

    let stream_type = statement(&code, "/// Server streaming response type for the Deploy method")?;
    code.replace_range(stream_type, "");
    let semicolon = *statement(&code, "Self::DeployStream")?.end();
    code.replace_range(
        semicolon..=semicolon,
        r#"{ drop(request); Err(tonic::Status::unimplemented("")) }"#,
    );

    let stream = format!("tonic::codegen::BoxStream<{response}>");
    let code = code.replace("Self::DeployStream", &stream).replace("T::DeployStream", &stream);
    Ok(fs::write(path, code)?)
}
