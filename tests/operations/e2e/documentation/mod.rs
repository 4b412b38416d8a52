//! The commands in README.md and the manual, run as they are printed.
//!
//! For writers of these pages:
//!
//! - Commands are read from fenced blocks. In a block with lines that begin with `$ `, these lines
//!   are commands, and the lines below are the expected output. In a block marked `sh`, every line
//!   is a command that must succeed. All other blocks are text.
//! - In expected output, `…` stands for anything, and any white space equals any other.
//! - The commands of a page run from top to bottom, in one directory, beside a cluster from
//!   `catena up`. Write its default ports; the test replaces them with free ones. A page may also
//!   run `catena up` itself, with other flags.
//! - `catena register` and [`example::COMMAND`] keep running until the cluster stops; give their
//!   service the port 8091. `etcdctl watch` runs until it has printed the expected output.
//!   [`page::KILL_LEADER`] kills the leader of the page's cluster. The locale is English.
//! - Commands that could not work here are skipped: other programs than [`page::PROGRAMS`],
//!   processes that do not end, addresses of other machines, and placeholders like `<name>`. To
//!   skip a block, write `<!-- not run -->` above it.
//!
//! Headings and the order of the sections do not matter.

pub(crate) mod example;
mod page;
mod session;

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use framework::{
    Suite, Target,
    programs::{self, Release},
    with_time_limit,
};
use tokio::runtime::Runtime;

use self::session::Session;

/// Time limit for the commands of a page.
const TIME_LIMIT: Duration = Duration::from_secs(300);

/// Pages outside `docs`, which must have commands. Pages in `docs` may have some.
const PAGES: [&str; 1] = ["README.md"];

const TOUR: &str = "docs/start/tour.md";

/// Adds a test for each page with commands.
pub(crate) fn add_pages(suite: &mut Suite) {
    let root = framework::root();
    let mut pages = PAGES.map(PathBuf::from).to_vec();
    let mut docs = pages_with_commands(Path::new("docs")).expect("the manual is readable");
    docs.sort();
    pages.append(&mut docs);
    for page in pages {
        let path = root.join(&page);
        suite.add(format!("documentation::{}", page.display()), move || {
            run_page(&fs::read_to_string(&path)?, "")
        });
    }

    suite.add(format!("documentation::{TOUR} on etcd"), || {
        run_page(&read_tour()?, "--etcd etcd")
    });
    suite.add(format!("documentation::{TOUR} on sled"), || {
        let tour = read_tour()?;
        let chapter = tour
            .split("\n## ")
            .find(|part| part.starts_with("Chapter 3"));
        run_page(
            chapter.context("no chapter on the store")?,
            "--storage-engine sled",
        )
    });
}

fn read_tour() -> Result<String> {
    Ok(fs::read_to_string(framework::root().join(TOUR))?)
}

/// Searches `folder` and its subfolders. All paths are relative to the root of the repository.
fn pages_with_commands(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut pages = Vec::new();
    for entry in fs::read_dir(framework::root().join(folder))? {
        let entry = entry?;
        let path = folder.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            pages.append(&mut pages_with_commands(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "md")
            && !page::steps(&fs::read_to_string(entry.path())?).is_empty()
        {
            pages.push(path);
        }
    }
    Ok(pages)
}

/// Each `catena up` also gets `up_flags`.
fn run_page(text: &str, up_flags: &'static str) -> Result<()> {
    let catena = Target::Catena.program()?;
    let etcd = Release::V37.programs()?.etcd;
    let grpcurl = programs::grpcurl()?.join("grpcurl");
    let steps = page::steps(text);
    ensure!(
        !steps.is_empty(),
        "no command found: begin commands with `$ `, or mark their block with `sh`"
    );

    Runtime::new()?.block_on(with_time_limit(TIME_LIMIT, async {
        let mut session = Session::new(&[&catena, &etcd, &grpcurl], up_flags)?;
        if !steps[0].starts_cluster() {
            session.start_cluster("catena up", "").await?;
        }
        for step in &steps {
            let result = session.run(step).await;
            result.with_context(|| format!("$ {}", step.command))?;
        }
        session.stop_cluster().await
    }))
}
