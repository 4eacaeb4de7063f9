//! Generates the client of each release from its descriptor set, and makes a function of its
//! README's example. Also turns the variables `SWITCHYARD_EXHAUSTIVE` and `SWITCHYARD_LONG` into
//! `cfg(exhaustive)` and `cfg(long)`, since only an attribute can make a test count as ignored.

use std::{env, error::Error, fs, path::PathBuf};

use protox::prost_reflect::{prost::Message as _, prost_types::FileDescriptorSet};

fn main() -> Result<(), Box<dyn Error>> {
    for (variable, cfg) in [("SWITCHYARD_EXHAUSTIVE", "exhaustive"), ("SWITCHYARD_LONG", "long")] {
        println!("cargo:rerun-if-env-changed={variable}");
        println!("cargo:rustc-check-cfg=cfg({cfg})");
        if env::var_os(variable).is_some() {
            println!("cargo:rustc-cfg={cfg}");
        }
    }

    println!("cargo:rerun-if-changed=releases");
    for release in fs::read_dir("releases")? {
        let release = release?.path();
        if !release.is_dir() {
            continue;
        }
        let out = PathBuf::from(env::var("OUT_DIR")?).join(&release);
        fs::create_dir_all(&out)?;
        let contract = FileDescriptorSet::decode(&*fs::read(release.join("contract.binpb"))?)?;
        tonic_prost_build::configure().build_server(false).out_dir(&out).compile_fds(contract)?;
        // Tests listen on free ports.
        let example = fs::read_to_string(release.join("example.rs"))?
            .replace(
                "#[tokio::main]\nasync fn main()",
                "pub(crate) async fn main([planner, executor, file]: [String; 3])",
            )
            .replace("use switchyard_proto", "use self::switchyard_proto")
            .replace(r#""http://127.0.0.1:7001""#, "planner")
            .replace(r#""http://127.0.0.1:7002""#, "executor")
            .replace(r#""tests/examples/shop.yaml""#, "file");
        fs::write(out.join("example.rs"), example)?;
    }
    Ok(())
}
