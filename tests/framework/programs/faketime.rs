//! libfaketime, which gives a process another wall clock.

use std::{env::consts::ARCH, path::Path};

use super::MissingProgram;

/// The path of the library, for `LD_PRELOAD`.
pub fn faketime_library() -> Result<String, MissingProgram> {
    let path = format!("/usr/lib/{ARCH}-linux-gnu/faketime/libfaketime.so.1");
    match Path::new(&path).exists() {
        true => Ok(path),
        false => Err(MissingProgram::new(
            "libfaketime",
            "requires apt-get install faketime",
        )),
    }
}
