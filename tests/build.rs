//! Makes a function of the manual's Rust example, so that a test can run it. Also turns the
//! variables `SWITCHYARD_EXHAUSTIVE` and `SWITCHYARD_LONG` into `cfg(exhaustive)` and `cfg(long)`,
//! since only an attribute can make a test count as ignored.

use std::{env, error::Error, fs, path::PathBuf};

fn main() -> Result<(), Box<dyn Error>> {
    for (variable, cfg) in [("SWITCHYARD_EXHAUSTIVE", "exhaustive"), ("SWITCHYARD_LONG", "long")] {
        println!("cargo:rerun-if-env-changed={variable}");
        println!("cargo:rustc-check-cfg=cfg({cfg})");
        if env::var_os(variable).is_some() {
            println!("cargo:rustc-cfg={cfg}");
        }
    }

    // The test listens on free ports, so the addresses become parameters.
    println!("cargo:rerun-if-changed=examples/deploy.rs");
    let example = fs::read_to_string("examples/deploy.rs")?
        .replace("//!", "//")
        .replace(
            "#[tokio::main]\nasync fn main()",
            "pub(crate) async fn main(planner: String, executor: String, file: String)",
        )
        .replace(r#""http://127.0.0.1:7001""#, "planner")
        .replace(r#""http://127.0.0.1:7002""#, "executor")
        .replace(r#""tests/examples/shop.yaml""#, "file");
    fs::write(PathBuf::from(env::var("OUT_DIR")?).join("deploy.rs"), example)?;
    Ok(())
}
