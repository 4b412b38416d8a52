//! Processes that are killed while they write. The test starts its own binary again as the writer
//! process.

use std::{
    env,
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
};

use super::fixture::{TestDir, open_at, pairs, put};
use crate::backend::{Backend, Bucket, Change, Engine};

/// Environment variable with the instructions for the writer process: engine, task and directory.
const WRITER_PROCESS: &str = "CATENA_TEST_WRITER_PROCESS";

/// Number of pairs that each batch writes, with the number of the batch as their value.
const PAIRS: u32 = 200;

/// The writer process: writes batches and reports each, until it is killed. Does nothing in a
/// normal test run.
#[test]
fn writer_process() {
    let Ok(what) = env::var(WRITER_PROCESS) else {
        return;
    };

    let mut words = what.splitn(3, ' ');
    let engine = Engine::from_name(words.next().unwrap()).unwrap();
    let defragments = words.next().unwrap() == "defragment";
    let backend = open_at(engine, Path::new(words.next().unwrap())).unwrap();
    let next = newest_batch(backend.as_ref()).map_or(0, |newest| newest + 1);
    std::thread::scope(|scope| {
        if defragments {
            scope.spawn(|| {
                loop {
                    backend.defragment().unwrap();
                    println!("defragmented");
                }
            });
        }
        for number in next..u32::MAX {
            backend.write(&batch(number)).unwrap();
            println!("wrote {number}");
        }
    });
}

/// Each batch also writes a key of its own, so that missing batches are detected.
pub(super) fn batch(number: u32) -> Vec<Change> {
    let value = || number.to_be_bytes().repeat(20);
    let mut batch: Vec<_> = (0..PAIRS)
        .map(|n| put(Bucket::Key, n.to_be_bytes(), value()))
        .collect();
    batch.push(put(Bucket::Lease, number.to_be_bytes(), value()));
    batch
}

/// Returns the number of the last batch. Checks that all batches up to it are there, completely,
/// and nothing else.
pub(super) fn newest_batch(backend: &dyn Backend) -> Option<u32> {
    let view = backend.view().unwrap();
    let own = pairs(view.as_ref(), Bucket::Lease);
    let shared = pairs(view.as_ref(), Bucket::Key);
    let newest = own.len().checked_sub(1)? as u32;
    assert_eq!(own.last().unwrap().0[..], newest.to_be_bytes());
    assert_eq!(shared.len(), PAIRS as usize);
    let value = newest.to_be_bytes().repeat(20);
    assert!(
        shared.iter().all(|(_, found)| *found == value),
        "a batch is incomplete"
    );
    Some(newest)
}

fn start(engine: Engine, what: &str, dir: &Path) -> Child {
    let path = dir.display();
    Command::new(env::current_exe().unwrap())
        .args([
            "--exact",
            "--nocapture",
            "backend::tests::kill::writer_process",
        ])
        .env(WRITER_PROCESS, format!("{} {what} {path}", engine.name()))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

/// Waits until the writer process has reported `done` `count` times, and kills it. Returns the last
/// batch that it has acknowledged.
fn kill_after(mut writer_process: Child, done: &str, count: usize) -> u32 {
    let mut lines = BufReader::new(writer_process.stdout.take().unwrap()).lines();
    let mut seen = 0;
    let mut newest = 0;
    let mut note = |line: &str| {
        if let Some(number) = line
            .rsplit_once("wrote ")
            .and_then(|(_, number)| number.parse().ok())
        {
            newest = number;
        }
        seen += usize::from(line.contains(done));
        seen >= count
    };

    while !note(
        &lines
            .next()
            .expect("the writer process runs until it is killed")
            .unwrap(),
    ) {}

    writer_process.kill().unwrap();
    writer_process.wait().unwrap();
    for line in lines.map_while(Result::ok) {
        note(&line);
    }
    newest
}

fn survives(engine: Engine, what: &str, done: &str, counts: &[usize]) {
    let dir = TestDir::new(engine);
    for &count in counts {
        let acknowledged = kill_after(start(engine, what, dir.path()), done, count);
        let backend = dir.open();
        let found = newest_batch(backend.as_ref()).unwrap();
        assert!(
            found == acknowledged || found == acknowledged + 1,
            "batch {acknowledged} was acknowledged, {found} is the last one there"
        );
    }
}

pub(super) fn killed_writer_loses_nothing_acknowledged(engine: Engine) {
    survives(engine, "write", "wrote", &[1, 5, 13, 40, 3]);
}

pub(super) fn killed_defragmentation_leaves_one_whole_engine(engine: Engine) {
    survives(engine, "defragment", "defragmented", &[1, 3, 2]);
    survives(engine, "defragment", "wrote", &[7, 15]);
}
