//! The store on Kubernetes: the Helm chart, and the manifests of `catena cluster kubernetes`.
//!
//! The API server and the controllers are real. `node.py` stands in for the kubelet, and `cases.py` has the steps.

use anyhow::Result;
use framework::{
    Suite, Tool, catena_binary,
    programs::{self, MissingProgram},
    root,
};

pub(crate) fn add(suite: &mut Suite) {
    for case in [
        "chart_heals_scales_and_restores",
        "backups_have_their_service_account",
        "releases_keep_their_names_and_passwords",
        "manifests_share_the_design_of_the_chart",
    ] {
        suite.add(format!("chart::{case}"), move || run(case));
    }
}

fn run(case: &str) -> Result<()> {
    let folders = [
        programs::kubernetes()?,
        programs::helm()?,
        programs::seaweedfs()?,
    ];

    let path = folders
        .map(|folder| format!("{}:", folder.display()))
        .concat()
        + &std::env::var("PATH")?;
    let mut isolated = Tool::new("unshare".into()).env("PATH", &path);
    for flag in ["--net", "--mount", "--pid", "--mount-proc", "--kill-child"] {
        isolated = isolated.leading_arg(flag);
    }

    let allowed = isolated
        .run(&["python3", "--version"])
        .and_then(|output| output.ok());
    allowed.map_err(|error| MissingProgram::new("Python in new namespaces", error))?;

    let dir = tempfile::tempdir()?;
    let script = root().join("tests/operations/system/chart/cases.py");
    let arguments = [
        "python3".into(),
        "-B".into(),
        script,
        catena_binary(),
        dir.path().to_owned(),
        case.into(),
    ];
    isolated.run(&arguments)?.ok().map(drop)
}
