//! Records the profile and the features of this build for `catena version`. For `tests/run`, it also
//! gives the program a fixed address.

use std::{env, path::Path};

#[allow(clippy::print_stdout, reason = "cargo reads the instructions there")]
fn main() {
    let out_dir = env::var_os("OUT_DIR").unwrap_or_default();
    let profile = profile(Path::new(&out_dir)).unwrap_or("unknown");
    let features = env::var("CARGO_CFG_FEATURE").unwrap_or_default();
    // Cargo also sets these variables for `cargo run`, where the prefix CATENA_ would cause warnings.
    println!("cargo::rustc-env=BUILD_PROFILE={profile}");
    println!("cargo::rustc-env=BUILD_FEATURES={features}");
    println!("cargo::rerun-if-changed=build.rs");

    // The tests run many short commands. These start faster if the loader has nothing to relocate.
    if profile == "extended" && env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "linux") {
        println!("cargo::rustc-link-arg-bins=-Wl,--no-pie");
    }
}

/// Cargo's variable `PROFILE` says only `debug` or `release`. The name of a custom profile appears
/// only in the output directory: `…/[TARGET/]PROFILE/build/…/out`.
fn profile(out_dir: &Path) -> Option<&str> {
    let build = out_dir.ancestors().find(|dir| dir.ends_with("build"))?;
    match build.parent()?.file_name()?.to_str()? {
        "debug" => Some("dev"),
        name => Some(name),
    }
}
