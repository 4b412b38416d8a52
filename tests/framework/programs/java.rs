//! Test programs in Java.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use super::{
    Tool,
    install::{MissingProgram, install_once, run_install_command},
};

/// Returns `java` with the dependencies, the classes and the resources of the Maven project in a folder.
/// `properties` are arguments for Maven.
pub fn maven_project(
    name: &str,
    project: &Path,
    properties: &[&str],
) -> Result<Tool, MissingProgram> {
    let install = || {
        let mut files = Vec::new();
        find_files(project, &mut files)?;
        files.sort();

        let pin = files.iter().map(fs::read).collect::<io::Result<Vec<_>>>()?;
        install_once(name, &pin.concat(), |dir| {
            let mut mvn = Command::new("mvn");
            mvn.args(["--batch-mode", "--quiet", "--file"])
                .arg(project.join("pom.xml"))
                .args(properties);
            mvn.args(["dependency:copy-dependencies", "-DincludeScope=runtime"]);
            mvn.arg(format!("-DoutputDirectory={}", dir.display()));
            run_install_command(mvn, "mvn")?;

            let mut javac = Command::new("javac");
            javac
                .args(["-Xlint:all,-classfile,-path", "-Werror"])
                .args(["-parameters", "-proc:none", "-cp"])
                .arg(dir.join("*"))
                .arg("-d")
                .arg(dir);

            javac.args(
                files
                    .iter()
                    .filter(|it| it.extension().is_some_and(|it| it == "java")),
            );
            run_install_command(javac, "java 25")
        })
    };

    let dir = install().map_err(|error| MissingProgram::new(name, error))?;
    let mut jars = Vec::new();
    find_files(&dir, &mut jars).map_err(|error| MissingProgram::new(name, error))?;
    jars.retain(|it| it.extension().is_some_and(|it| it == "jar"));

    // The server of Nacos has two versions of Hessian, and needs the newer one first.
    jars.sort_by(|a, b| b.cmp(a));

    let paths = [dir, project.join("src/main/resources")]
        .into_iter()
        .chain(jars);
    let class_path = Vec::from_iter(paths.map(|it| it.display().to_string())).join(":");
    Ok(Tool::new("java".into())
        .leading_arg("-cp")
        .leading_arg(&class_path))
}

fn find_files(dir: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        match path.is_dir() {
            true if path.ends_with("target") => {}
            true => find_files(&path, files)?,
            false => files.push(path),
        }
    }
    Ok(())
}
