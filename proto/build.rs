//! Compiles the `.proto` files with a compiler written in Rust, so that no installed protoc is
//! needed.

#[path = "build/codes.rs"]
mod codes;

use std::{env, error::Error, fs, path::PathBuf};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=switchyard");
    println!("cargo:rerun-if-changed=meshes");
    let mut compiler = protox::Compiler::new(["."])?;
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files([
        "switchyard/v1/chart.proto",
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
        .bytes(".switchyard.v1.ChartInput.archive")
        .bytes(".switchyard.v1.LookupResult.json")
        .type_attribute(".switchyard.v1.ChartLookup", "#[derive(PartialOrd, Ord)]")
        .type_attribute(".switchyard.v1.NamedOption", "#[derive(PartialOrd, Ord)]")
        // These hold kubeconfigs, designs, manifests or credentials, which their handwritten Debug
        // leaves out.
        .skip_debug([
            ".switchyard.v1.Chart",
            ".switchyard.v1.ChartInput",
            ".switchyard.v1.ClusterValues",
            ".switchyard.v1.LastRevision",
            ".switchyard.v1.LookupResult",
            ".switchyard.v1.ReleaseRevision",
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
    fs::write(out.join("codes.rs"), codes::generate(&compiler.descriptor_pool())?)?;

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
    Ok(())
}
