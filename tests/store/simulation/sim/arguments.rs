//! Command-line arguments: those of every suite, and the seeds to run.

use std::{ffi::OsString, sync::OnceLock};

use libtest_mimic::Arguments;

/// Help for the arguments of the simulation.
const USAGE: &str = "\
arguments of the simulation, besides those of every test binary:
  --seeds N   runs N seeds, instead of the default number of each test
  --from S    the first seed, 0 by default
  --seed S    runs only this seed
  --trace     prints the trace of each run, one line for each event
  --twice     runs every seed twice and compares the traces
without the name of a test, they run only `everything_holds_under_all_faults_at_once`";

/// The test to run if seeds are given without the name of a test.
const MAIN_TEST: &str = "everything_holds";

/// Which seeds run, and what is printed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) seeds: Option<u64>,
    pub(crate) from: u64,
    pub(crate) trace: bool,
    pub(crate) twice: bool,
}

impl Options {
    /// Separates the arguments of the simulation from the others.
    pub(crate) fn parse(
        args: impl IntoIterator<Item = String>,
    ) -> Result<(Self, Vec<String>), String> {
        let (mut options, mut others) = (Self::default(), Vec::new());
        let mut args = args.into_iter();
        while let Some(arg) = args.next() {
            let (name, mut inline) = match arg.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (arg.as_str(), None),
            };
            let mut number = || {
                let value = inline.take().or_else(|| args.next()).unwrap_or_default();
                let parsed = value.parse::<u64>();
                parsed.map_err(|_| format!("{name} takes a number, not {value:?}\n{USAGE}"))
            };

            match name {
                "--seeds" => options.seeds = Some(number()?),
                "--from" => options.from = number()?,
                "--seed" => (options.from, options.seeds) = (number()?, Some(1)),
                "--trace" => options.trace = true,
                "--twice" => options.twice = true,
                _ => others.push(arg),
            }
        }
        Ok((options, others))
    }

    fn is_about_seeds(&self) -> bool {
        *self != Self::default()
    }
}

static OPTIONS: OnceLock<Options> = OnceLock::new();

/// The options of this process.
pub(super) fn options() -> &'static Options {
    OPTIONS.get_or_init(Options::default)
}

/// Parses the command line. Returns the arguments for libtest-mimic.
pub(crate) fn read_arguments() -> Arguments {
    let parsed = Options::parse(std::env::args().skip(1));
    let (options, others) = parsed.unwrap_or_else(|usage| {
        eprintln!("{usage}");
        std::process::exit(2);
    });
    if others.iter().any(|arg| arg == "--help" || arg == "-h") {
        println!("{USAGE}\n");
    }

    let program = std::env::args_os().take(1);
    let others = others.into_iter().map(OsString::from);
    let mut arguments = Arguments::from_iter(program.chain(others));
    if options.is_about_seeds() && arguments.filter.is_none() {
        arguments.filter = Some(MAIN_TEST.to_owned());
    }
    OPTIONS.set(options).expect("the command line is read once");
    arguments
}
