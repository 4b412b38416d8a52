//! Tests of the simulated disk: it loses what was not synced, and nothing else.

use std::{path::Path, time::Duration};

use catena_runtime::{Disk, OpenMode};

use crate::{
    disk::Crash,
    sim::{self, Machine, with_seeds},
};

fn dir() -> &'static Path {
    Path::new("/member")
}

fn contents(disk: &dyn Disk, name: &str) -> Option<Vec<u8>> {
    let file = disk.open(&dir().join(name), OpenMode::Read).ok()?;
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(&mut bytes, 0).unwrap();
    Some(bytes)
}

fn write(disk: &dyn Disk, name: &str, data: &[u8], sync: bool) {
    let file = disk.open(&dir().join(name), OpenMode::Create).unwrap();
    file.write_all_at(data, file.len().unwrap()).unwrap();
    if sync {
        file.sync().unwrap();
    }
}

pub(super) fn a_power_loss_keeps_synced_data_and_a_prefix_of_the_rest() {
    with_seeds(50, async |rng| {
        let machine = Machine::new("m1", &rng);
        let disk = machine.boot().disk;
        disk.create_dir_all(dir()).unwrap();
        write(&*disk, "file", b"durable,", true);
        disk.sync_dir(dir()).unwrap();

        for _ in 0..3 {
            write(&*disk, "file", b"perhaps,", false);
        }
        machine.crash(Crash::Power);

        let after = contents(&*machine.boot().disk, "file").unwrap();
        let all = b"durable,perhaps,perhaps,perhaps,";
        assert!(
            all.starts_with(&after) && after.starts_with(b"durable,"),
            "{after:?}"
        );
    });
}

pub(super) fn a_kill_loses_nothing() {
    with_seeds(1, async |rng| {
        let machine = Machine::new("m1", &rng);
        let disk = machine.boot().disk;
        disk.create_dir_all(dir()).unwrap();
        write(&*disk, "file", b"not synced", false);
        machine.crash(Crash::Kill);
        let after = contents(&*machine.boot().disk, "file");
        assert_eq!(after.as_deref(), Some(&b"not synced"[..]));
    });
}

pub(super) fn a_rename_is_all_or_nothing_until_its_directory_is_synced() {
    let seen = parking_lot::Mutex::new(std::collections::BTreeSet::new());
    with_seeds(50, async |rng| {
        let machine = Machine::new("m1", &rng);
        let disk = machine.boot().disk;
        disk.create_dir_all(dir()).unwrap();
        write(&*disk, "old", b"new contents", true);
        write(&*disk, "name", b"old contents", true);
        disk.sync_dir(dir()).unwrap();
        disk.rename(&dir().join("old"), &dir().join("name"))
            .unwrap();
        machine.crash(Crash::Power);

        let disk = machine.boot().disk;
        let after = contents(&*disk, "name").unwrap();
        assert_eq!(disk.exists(&dir().join("old")), after == b"old contents");
        seen.lock().insert(after);
    });
    assert_eq!(
        seen.lock().len(),
        2,
        "the rename was always durable or never"
    );
}

pub(super) fn a_crash_loses_data_of_a_failed_sync() {
    with_seeds(1, async |rng| {
        let machine = Machine::new("m1", &rng);
        let disk = machine.boot().disk;
        disk.create_dir_all(dir()).unwrap();
        write(&*disk, "file", b"one,", true);
        disk.sync_dir(dir()).unwrap();
        machine.disk().fail_sync_after(0);

        let file = disk.open(&dir().join("file"), OpenMode::Write).unwrap();
        file.write_all_at(b"two,", 4).unwrap();
        file.sync().unwrap_err();
        file.sync().unwrap();
        assert_eq!(contents(&*disk, "file").as_deref(), Some(&b"one,two,"[..]));

        machine.crash(Crash::Power);
        let after = contents(&*machine.boot().disk, "file");
        assert_eq!(after.as_deref(), Some(&b"one,"[..]));
    });
}

pub(super) fn a_full_disk_stores_only_what_fits() {
    with_seeds(1, async |rng| {
        let machine = Machine::new("m1", &rng);
        let disk = machine.boot().disk;
        disk.create_dir_all(dir()).unwrap();
        let file = disk.open(&dir().join("file"), OpenMode::Create).unwrap();
        machine.disk().set_room(Some(3));
        let error = file.write_all_at(b"12345", 0).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
        assert_eq!(contents(&*disk, "file").as_deref(), Some(&b"123"[..]));
        file.write_all_at(b"abc", 0).unwrap();
        machine.disk().set_room(None);
        file.write_all_at(b"12345", 0).unwrap();
    });
}

pub(super) fn handles_of_an_ended_process_fail_and_its_locks_are_free() {
    with_seeds(1, async |rng| {
        let machine = Machine::new("m1", &rng);
        let disk = machine.boot().disk;
        disk.create_dir_all(dir()).unwrap();

        let open = |disk: &dyn Disk| disk.open(&dir().join("lock"), OpenMode::Create).unwrap();
        let file = open(&*disk);
        assert!(file.try_lock().unwrap());
        assert!(!open(&*disk).try_lock().unwrap());

        machine.crash(Crash::Kill);
        file.write_all_at(b"late", 0).unwrap_err();
        assert!(disk.list(dir()).is_err());

        let disk = machine.boot().disk;
        let again = open(&*disk);
        assert!(again.try_lock().unwrap());

        drop(file);
        assert!(!open(&*disk).try_lock().unwrap());
        drop(again);
        assert!(open(&*disk).try_lock().unwrap());
    });
}

pub(super) fn a_sync_waits_while_the_disk_is_blocked() {
    with_seeds(5, async |rng| {
        let machine = Machine::new("m1", &rng);
        let disk = machine.boot().disk;
        let device = machine.disk().clone();
        device.set_stalled(true);
        sim::spawn(async move {
            sim::sleep(Duration::from_secs(5)).await;
            device.set_stalled(false);
        });
        disk.sync_delay().await;
        assert!(sim::now() >= Duration::from_secs(5));
    });
}

pub(super) fn a_flipped_bit_is_durable() {
    with_seeds(5, async |rng| {
        let machine = Machine::new("m1", &rng);
        let disk = machine.boot().disk;
        disk.create_dir_all(dir()).unwrap();
        assert_eq!(machine.disk().corrupt(dir()), None, "there is no data yet");

        write(&*disk, "file", b"durable", true);
        disk.sync_dir(dir()).unwrap();
        assert_eq!(machine.disk().corrupt(dir()), Some(dir().join("file")));
        machine.crash(Crash::Power);

        let after = contents(&*machine.boot().disk, "file").unwrap();
        let flipped = after
            .iter()
            .zip(b"durable")
            .map(|(one, other)| (one ^ other).count_ones());
        assert_eq!(flipped.sum::<u32>(), 1);
    });
}
