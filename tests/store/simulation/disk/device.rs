//! The state of a disk and its faults.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use catena_runtime::Disk;
use parking_lot::Mutex;

use super::{content::FileContent, handle::DiskHandle};
use crate::sim::{self, Event, SimRng, count_event};

/// Syncs that take at least this long count as slow.
const SLOW: Duration = Duration::from_millis(50);

/// Interval at which a sync on a blocked disk is retried.
const RETRY: Duration = Duration::from_millis(10);

/// The end of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crash {
    /// The process is killed. The system continues, and nothing is lost.
    Kill,
    /// Power loss: of each file's pending changes a random prefix becomes durable, and the last
    /// write is truncated at a random byte.
    Power,
    /// Power loss on a disk that reorders writes: each pending sector becomes durable or not.
    Reordered,
}

/// The duration of syncs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Latency {
    pub(crate) sync_micros_max: u64,
    /// One sync in this many takes `spike`.
    pub(crate) spike_once_in: u64,
    pub(crate) spike: Duration,
}

impl Default for Latency {
    fn default() -> Self {
        Self {
            sync_micros_max: 1000,
            spike_once_in: 1000,
            spike: Duration::from_millis(100),
        }
    }
}

pub(super) type Node = Option<Arc<Mutex<FileContent>>>;

/// A directory entry that is added or removed. Directories have no content.
pub(super) struct DirChange {
    pub(super) path: PathBuf,
    pub(super) node: Option<Node>,
}

pub(super) type Entries = BTreeMap<PathBuf, Node>;

#[derive(Default)]
pub(super) struct DiskState {
    pub(super) current: Entries,
    pub(super) durable: Entries,
    pub(super) pending: Vec<Vec<DirChange>>,
    /// The number of crashes so far. File handles that were opened before a crash return errors.
    pub(super) generation: u64,
    latency: Latency,
    stalled: bool,
    pub(super) capacity: Option<usize>,
    pub(super) syncs_until_failure: Option<u64>,
}

impl DiskState {
    /// Applies several changes of directory entries, which a crash keeps or loses together.
    pub(super) fn change_entries(&mut self, changes: Vec<DirChange>) {
        apply(&changes, &mut self.current);
        self.pending.push(changes);
    }

    pub(super) fn used(&self) -> usize {
        let files = self.current.values().flatten();
        files.map(|file| file.lock().current.len()).sum()
    }
}

pub(super) fn apply(changes: &[DirChange], names: &mut Entries) {
    for change in changes {
        match &change.node {
            Some(node) => names.insert(change.path.clone(), node.clone()),
            None => names.remove(&change.path),
        };
    }
}

/// A simulated disk with its faults.
pub(crate) struct SimDisk {
    pub(super) name: String,
    pub(super) state: Mutex<DiskState>,
    rng: SimRng,
}

impl SimDisk {
    /// An empty disk. `name` is used in traces.
    pub(crate) fn new(name: &str, rng: SimRng) -> Self {
        Self {
            name: name.to_owned(),
            state: Mutex::new(DiskState::default()),
            rng,
        }
    }

    /// Mounts the disk for the process that is about to start.
    pub(crate) fn mount(self: &Arc<Self>) -> Arc<dyn Disk> {
        Arc::new(DiskHandle {
            disk: self.clone(),
            generation: self.state.lock().generation,
        })
    }

    /// Ends the process that uses the disk.
    pub(crate) fn crash(&self, crash: Crash) {
        let state = &mut *self.state.lock();
        state.generation += 1;
        state.syncs_until_failure = None;
        sim::trace(|| format!("{} disk: {crash:?}", self.name));

        if crash != Crash::Kill {
            let keep = self.rng.below(state.pending.len() as u64 + 1) as usize;
            if keep < state.pending.len() {
                count_event(Event::NamesLost);
            }
            for changes in state.pending.drain(..).take(keep) {
                apply(&changes, &mut state.durable);
            }
            state.current.clone_from(&state.durable);
        }

        for file in state.current.values().flatten() {
            file.lock().crash(crash, &self.rng);
        }
    }

    pub(crate) fn set_latency(&self, latency: Latency) {
        self.state.lock().latency = latency;
    }

    /// Blocks all syncs, or ends that.
    pub(crate) fn set_stalled(&self, stalled: bool) {
        self.state.lock().stalled = stalled;
    }

    /// Limits the free space to `bytes`, or removes the limit.
    pub(crate) fn set_room(&self, bytes: Option<usize>) {
        let mut state = self.state.lock();
        state.capacity = bytes.map(|bytes| state.used() + bytes);
    }

    /// Lets a sync fail after `syncs` successful ones.
    pub(crate) fn fail_sync_after(&self, syncs: u64) {
        self.state.lock().syncs_until_failure = Some(syncs);
    }

    /// All files with their sizes.
    pub(crate) fn files(&self) -> Vec<(PathBuf, usize)> {
        let state = self.state.lock();
        let files = state.current.iter().filter_map(|(path, node)| {
            let content = node.as_ref()?;
            Some((path.clone(), content.lock().current.len()))
        });
        files.collect()
    }

    /// Flips a bit of a file's durable content.
    pub(crate) fn flip_bit(&self, path: &Path, byte: usize, bit: u8) {
        let state = self.state.lock();
        let content = state.current.get(path).and_then(Option::as_ref);
        let mut content = content.expect("the file exists").lock();
        Arc::make_mut(&mut content.durable)[byte] ^= 1 << bit;

        // The file may have been truncated since its last sync.
        if let Some(current) = Arc::make_mut(&mut content.current).get_mut(byte) {
            *current ^= 1 << bit;
        }

        sim::trace(|| {
            format!(
                "{} disk: bit {bit} of byte {byte} of {path:?} rots",
                self.name
            )
        });
        count_event(Event::Rot);
    }

    /// Flips a random durable bit below a directory. Returns the file; `None` if all files are
    /// empty.
    pub(crate) fn corrupt(&self, dir: &Path) -> Option<PathBuf> {
        let durable = |(path, node): (&PathBuf, &Node)| {
            let bytes = node.as_ref()?.lock().durable.len();
            (bytes > 0 && path.starts_with(dir)).then(|| (path.clone(), bytes))
        };
        let state = self.state.lock();
        let files: Vec<_> = state.current.iter().filter_map(durable).collect();
        drop(state);
        if files.is_empty() {
            return None;
        }
        let (path, bytes) = self.rng.pick(&files);
        let byte = self.rng.below(*bytes as u64) as usize;
        self.flip_bit(path, byte, self.rng.below(8) as u8);
        Some(path.clone())
    }

    /// Whether everything below a directory is durable.
    pub(crate) fn is_durable(&self, dir: &Path) -> bool {
        let state = self.state.lock();
        let mut files = state
            .current
            .iter()
            .filter(|(path, _)| path.starts_with(dir));
        state.pending.is_empty()
            && files.all(|(_, node)| node.as_ref().is_none_or(|file| file.lock().is_durable()))
    }

    fn latency(&self) -> Duration {
        let latency = self.state.lock().latency;
        let time = match self.rng.once_in(latency.spike_once_in) {
            true => latency.spike,
            false => self.rng.micros(latency.sync_micros_max),
        };
        if time >= SLOW {
            count_event(Event::SlowSync);
        }
        time
    }

    /// Completes when a sync that starts now may end.
    pub(super) async fn delay(self: Arc<Self>) {
        sim::sleep(self.latency()).await;
        let stalled = || self.state.lock().stalled;
        if stalled() {
            count_event(Event::DiskStalled);
        }
        while stalled() {
            sim::sleep(RETRY).await;
        }
    }
}

impl SimDisk {
    /// Replaces all files by those of an image. No process may use the disk.
    pub(crate) fn revert_to(&self, image: &Self) {
        let files = image.image(Path::new("/")).state.into_inner().durable;
        let mut state = self.state.lock();
        state.pending.clear();
        state.current.clone_from(&files);
        state.durable = files;
    }

    /// A copy of the disk with what would be left of one directory after a power loss now.
    pub(crate) fn image(&self, dir: &Path) -> Self {
        let state = self.state.lock();
        let kept = |path: &Path| path.starts_with(dir) || dir.starts_with(path);
        let durable = state.durable.iter().filter(|(path, _)| kept(path));
        let names: Entries = durable
            .map(|(path, node)| {
                let node = node.as_ref().map(|file| file.lock().image());
                (path.clone(), node.map(|image| Arc::new(Mutex::new(image))))
            })
            .collect();

        Self {
            name: format!("image of {}", self.name),
            state: Mutex::new(DiskState {
                current: names.clone(),
                durable: names,
                ..DiskState::default()
            }),
            rng: SimRng::constant(),
        }
    }
}
