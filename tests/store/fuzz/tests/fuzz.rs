//! Runs every fuzz target, without libFuzzer, with its corpus and with random changes of it.
//!
//! The changes are the same in each run. `tests/store/fuzz/run` searches further: libFuzzer keeps the
//! inputs that reach new code.

#![allow(
    clippy::unwrap_used,
    reason = "a test fails at the first unexpected result, in its helpers too"
)]

use std::{
    fs,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

/// Number of randomly changed inputs for each target.
const RANDOM_INPUTS: usize = 10_000;

/// Longest input, as `tests/store/fuzz/run` sets it for libFuzzer.
const INPUT_BYTES_MAX: usize = 1 << 16;

/// The function of a target, which panics if the input shows a defect.
type Check = fn(&[u8]);

const TARGETS: [(&str, Check); 6] = [
    ("wal", catena_fuzz::wal::check),
    ("snapshot", catena_fuzz::snapshot::check),
    ("bbolt", catena_fuzz::bbolt::check),
    ("command", catena_fuzz::command::check),
    ("peer", catena_fuzz::peer::check),
    ("config", catena_fuzz::config::check),
];

/// One test for all targets: they measure the memory of the process, so they cannot run at the same
/// time.
#[test]
fn every_target_accepts_or_rejects_its_inputs() {
    for (target, check) in TARGETS {
        let corpus = corpus(target);
        for input in &corpus {
            run(target, check, input);
        }
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..RANDOM_INPUTS {
            run(target, check, &changed(&mut random, &corpus));
        }
    }
}

fn corpus(target: &str) -> Vec<Vec<u8>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("corpus")
        .join(target);
    let mut files: Vec<PathBuf> = fs::read_dir(&directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    files.sort();
    assert!(!files.is_empty(), "{} is empty", directory.display());
    files.iter().map(|file| fs::read(file).unwrap()).collect()
}

/// Checks an input. If the check fails, writes the input to a file for `tests/store/fuzz/run`.
fn run(target: &str, check: Check, input: &[u8]) {
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| check(input))) {
        let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("fuzz-{target}"));
        fs::write(&file, input).unwrap();
        eprintln!(
            "the target {target} failed; repeat with: tests/store/fuzz/run -t {target} {}",
            file.display()
        );
        std::panic::resume_unwind(panic);
    }
}

/// An input of the corpus with one to four random changes.
fn changed(random: &mut StdRng, corpus: &[Vec<u8>]) -> Vec<u8> {
    let mut input = corpus.choose(random).unwrap().clone();
    for _ in 0..random.random_range(1..=4) {
        change(random, &mut input, corpus);
    }
    input.truncate(INPUT_BYTES_MAX);
    input
}

fn change(random: &mut StdRng, input: &mut Vec<u8>, corpus: &[Vec<u8>]) {
    let begin = random.random_range(0..=input.len());
    let end = random.random_range(begin..=input.len().min(begin + 64));
    match random.random_range(0..6) {
        0 if begin < input.len() => input[begin] ^= 1 << random.random_range(0..8),
        1 if begin < input.len() => input[begin] = random.random(),
        2 => drop(input.drain(begin..end)),
        3 => {
            let copy = input[begin..end].to_vec();
            input.splice(begin..begin, copy);
        }
        // Numbers at the limits of their types are often lengths and positions.
        4 if begin + 4 <= input.len() => {
            let number = *[0, 1, 0x7F, 0xFF, 0xFFFF, i32::MAX as u32, u32::MAX]
                .choose(random)
                .unwrap();
            input[begin..begin + 4].copy_from_slice(&number.to_le_bytes());
        }
        _ => {
            let other = corpus.choose(random).unwrap();
            input.truncate(begin);
            input.extend_from_slice(&other[begin.min(other.len())..]);
        }
    }
}
