//! Simulated disk: durable content, unsynced changes, and the images that a power cut could leave.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Size of a sector, which a disk writes at once.
pub(crate) const SECTOR_BYTES: u64 = 512;

/// A file, independent of its names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub(crate) struct FileId(pub u64);

/// A change of the file system.
#[derive(Clone, Debug)]
pub(crate) enum Op {
    /// A directory is created in its parent.
    MakeDir(PathBuf),
    /// A name refers to a file from now on; `None`: the name is removed.
    Link(PathBuf, Option<FileId>),
    /// A file moves from one name to another.
    Rename(PathBuf, PathBuf, FileId),
    /// Bytes are written.
    Write(FileId, u64, Arc<[u8]>),
    /// The file is truncated, or extended with zeros.
    SetLen(FileId, u64),
    /// The content is durable.
    Sync(FileId),
    /// Syncing failed: the kernel dropped the unwritten pages and marks them clean.
    SyncFailed(FileId),
    /// The names in a directory are durable.
    SyncDir(PathBuf),
}

/// A file's durable content, and the later writes and length changes, in order, which may or may not have reached the disk.
#[derive(Clone, Default, Debug)]
struct Content {
    durable: Arc<Vec<u8>>,
    pending: Vec<Pending>,
}

/// A change that is not part of the durable content yet.
#[derive(Clone, Debug)]
struct Pending {
    change: Change,
    fate: Fate,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fate {
    /// The next sync makes the change durable.
    Open,
    /// A failed sync dropped the change. It may have reached the disk, but no later sync makes it durable.
    Uncertain,
    /// Durable, but still pending because it must be applied after an `Uncertain` change.
    Sure,
}

#[derive(Clone, Debug)]
enum Change {
    Write(u64, Arc<[u8]>),
    SetLen(u64),
}

/// A directory entry: the file that it durably refers to, and its later, unsynced targets.
#[derive(Clone, Debug)]
struct Entry {
    durable: Option<FileId>,
    pending: Vec<Option<FileId>>,
}

/// A disk under a file system that guarantees no order: each unsynced change may or may not survive a power cut.
#[derive(Clone, Default, Debug)]
pub(crate) struct Disk {
    files: BTreeMap<FileId, Content>,
    entries: BTreeMap<PathBuf, Entry>,
    /// Directories, and whether their name is durable.
    dirs: BTreeMap<PathBuf, bool>,
}

/// One decision about which unsynced data survives a power cut.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Choice {
    /// One of several possibilities: the first is the durable one, the last the newest.
    OneOf(u64),
    /// How many leading bytes of a write to one sector survive, up to this number.
    BytesOf(u64),
}

impl Choice {
    /// The largest answer.
    fn most(self) -> u64 {
        match self {
            Self::OneOf(count) => count - 1,
            Self::BytesOf(most) => most,
        }
    }

    /// A random answer, mostly the smallest or the largest.
    pub(crate) fn at_random(self, random: &mut impl FnMut(u64) -> u64) -> u64 {
        let most = self.most();
        match random(5) {
            0 | 1 => 0,
            2 | 3 => most,
            _ => random(most + 1),
        }
    }
}

/// Decides what survives.
pub(crate) type Choose<'a> = &'a mut dyn FnMut(Choice) -> u64;

/// Content of a disk after a power cut.
#[derive(Clone, Debug, Default)]
pub(crate) struct Image {
    /// Each file by its path.
    pub files: BTreeMap<PathBuf, Arc<Vec<u8>>>,
    /// The directories.
    pub dirs: Vec<PathBuf>,
}

impl Image {
    /// A 128-bit hash of the image.
    pub(crate) fn fingerprint(&self) -> u128 {
        let half = |seed: u8| {
            let mut hasher = DefaultHasher::new();
            hasher.write_u8(seed);
            for (path, bytes) in &self.files {
                hasher.write(path.as_os_str().as_encoded_bytes());
                hasher.write_usize(bytes.len());
                hasher.write(bytes);
            }
            self.dirs.iter().for_each(|dir| hasher.write(dir.as_os_str().as_encoded_bytes()));
            u128::from(hasher.finish())
        };
        half(0) << 64 | half(1)
    }
}

impl Disk {
    /// A disk on which all of an image is durable.
    pub(crate) fn from_image(image: &Image) -> Self {
        let mut disk = Self::default();
        for (index, (path, bytes)) in image.files.iter().enumerate() {
            let id = FileId(index as u64);
            disk.files.insert(id, Content { durable: Arc::clone(bytes), ..Content::default() });
            disk.entries.insert(path.clone(), Entry { durable: Some(id), pending: Vec::new() });
        }
        disk.dirs = image.dirs.iter().map(|dir| (dir.clone(), true)).collect();
        disk
    }

    /// Records a change.
    pub(crate) fn apply(&mut self, op: &Op) {
        match op {
            Op::MakeDir(path) => {
                self.dirs.insert(path.clone(), path.parent().is_none());
            }
            Op::Link(path, file) => self.link(path, *file),
            Op::Rename(from, to, file) => {
                self.link(to, Some(*file));
                self.link(from, None);
            }
            Op::Write(file, offset, bytes) => self.change(*file, Change::Write(*offset, Arc::clone(bytes))),
            Op::SetLen(file, len) => self.change(*file, Change::SetLen(*len)),
            Op::Sync(file) => self.files.entry(*file).or_default().sync(),
            Op::SyncFailed(file) => self.files.entry(*file).or_default().settle(Fate::Uncertain),
            Op::SyncDir(dir) => self.sync_dir(dir),
        }
    }

    fn link(&mut self, path: &Path, file: Option<FileId>) {
        self.entries.entry(path.to_path_buf()).or_insert(Entry { durable: None, pending: Vec::new() }).pending.push(file);
    }

    fn change(&mut self, file: FileId, change: Change) {
        self.files.entry(file).or_default().pending.push(Pending { change, fate: Fate::Open });
    }

    fn sync_dir(&mut self, dir: &Path) {
        for (path, entry) in &mut self.entries {
            if path.parent() == Some(dir)
                && let Some(last) = entry.pending.pop()
            {
                entry.durable = last;
                entry.pending.clear();
            }
        }
        self.entries.retain(|_, entry| entry.durable.is_some() || !entry.pending.is_empty());
        for (path, is_durable) in &mut self.dirs {
            *is_durable |= path.parent() == Some(dir);
        }
    }

    /// Builds one image. `choose` decides separately for each unsynced directory, directory entry, written sector and length change.
    pub(crate) fn image(&self, choose: Choose<'_>) -> Image {
        let mut image = Image::default();
        for (dir, is_durable) in &self.dirs {
            let parent_survives = dir.parent().is_none_or(|parent| image.dirs.iter().any(|dir| dir == parent));
            if parent_survives && (*is_durable || choose(Choice::OneOf(2)) == 1) {
                image.dirs.push(dir.clone());
            }
        }
        // A file without a name is gone, so nothing of its content is chosen.
        let mut contents: BTreeMap<FileId, Arc<Vec<u8>>> = BTreeMap::new();
        for (path, entry) in &self.entries {
            let choice = if entry.pending.is_empty() { 0 } else { choose(Choice::OneOf(entry.pending.len() as u64 + 1)) };
            let file = if choice == 0 { entry.durable } else { entry.pending[choice as usize - 1] };
            let Some(file) = file.filter(|_| image.dirs.iter().any(|dir| Some(dir.as_path()) == path.parent())) else { continue };
            let bytes = contents.entry(file).or_insert_with(|| self.files.get(&file).cloned().unwrap_or_default().survive(choose));
            image.files.insert(path.clone(), Arc::clone(bytes));
        }
        image
    }

    /// The image with all changes applied, which is what a process sees after its predecessor was killed.
    pub(crate) fn everything(&self) -> Image {
        self.image(&mut |choice| choice.most())
    }
}

impl Content {
    fn settle(&mut self, fate: Fate) {
        self.pending.iter_mut().filter(|pending| pending.fate == Fate::Open).for_each(|pending| pending.fate = fate);
    }

    fn sync(&mut self) {
        self.settle(Fate::Sure);
        if self.pending.iter().all(|pending| pending.fate == Fate::Sure) && !self.pending.is_empty() {
            let mut bytes = Arc::unwrap_or_clone(std::mem::take(&mut self.durable));
            self.pending.drain(..).for_each(|pending| pending.change.apply(&mut bytes));
            self.durable = Arc::new(bytes);
        }
    }

    fn survive(&self, choose: Choose<'_>) -> Arc<Vec<u8>> {
        if self.pending.is_empty() {
            return Arc::clone(&self.durable);
        }
        let mut bytes = Vec::clone(&self.durable);
        for Pending { change, fate } in &self.pending {
            match change {
                _ if *fate == Fate::Sure => change.apply(&mut bytes),
                Change::SetLen(_) if choose(Choice::OneOf(2)) == 0 => {}
                Change::SetLen(_) => change.apply(&mut bytes),
                Change::Write(offset, new) => survive_write(&mut bytes, *offset, new, choose),
            }
        }
        Arc::new(bytes)
    }
}

impl Change {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Write(offset, new) => write(bytes, *offset, new),
            Self::SetLen(len) => bytes.resize(*len as usize, 0),
        }
    }
}

/// Applies a torn write. In each sector, only a prefix of the new bytes survives. The file may also grow without receiving the data.
fn survive_write(bytes: &mut Vec<u8>, offset: u64, new: &[u8], choose: Choose<'_>) {
    let end = offset + new.len() as u64;
    let mut start = offset;
    while start < end {
        let stop = ((start / SECTOR_BYTES + 1) * SECTOR_BYTES).min(end);
        let part = &new[(start - offset) as usize..(stop - offset) as usize];
        // A write that changes nothing, such as zeros over zeros, would only produce duplicate images.
        if bytes.get(start as usize..stop as usize) != Some(part) {
            let survivors = choose(Choice::BytesOf(part.len() as u64)) as usize;
            write(bytes, start, &part[..survivors]);
        }
        start = stop;
    }
    if (bytes.len() as u64) < end && choose(Choice::OneOf(2)) == 1 {
        bytes.resize(end as usize, 0);
    }
}

/// Writes `new` at `offset`, filling any gap with zeros as a file does.
pub(crate) fn write(bytes: &mut Vec<u8>, offset: u64, new: &[u8]) {
    let (start, end) = (offset as usize, offset as usize + new.len());
    if new.is_empty() {
        return;
    }
    if bytes.len() < end {
        bytes.resize(end, 0);
    }
    bytes[start..end].copy_from_slice(new);
}

/// Calls `each` with the images that a power cut could leave. Enumerates them all if there are at most about `limit`. Otherwise uses the
/// images with none and with all of the unsynced changes, plus a random sample.
pub(crate) fn images(disk: &Disk, limit: u64, random: &mut impl FnMut(u64) -> u64, mut each: impl FnMut(Image)) -> Enumerated {
    for (whole_sectors, found) in [(false, Enumerated::EveryByte), (true, Enumerated::EverySector)] {
        let mut all = Vec::new();
        let mut odometer = Odometer::new(whole_sectors);
        while !odometer.is_at_end && all.len() as u64 <= limit {
            all.push(disk.image(&mut |choice| odometer.choose(choice)));
            odometer.advance();
        }
        if odometer.is_at_end {
            all.into_iter().for_each(each);
            return found;
        }
    }
    each(disk.image(&mut |_| 0));
    each(disk.everything());
    for _ in 2..limit {
        each(disk.image(&mut |choice| choice.at_random(random)));
    }
    Enumerated::Sampled
}

/// Enumerates all combinations of choices, depth first. `wheels` holds the current and largest answer for each choice. Its length varies,
/// because earlier answers determine which choices follow.
struct Odometer {
    wheels: Vec<(u64, u64)>,
    next: usize,
    whole_sectors: bool,
    is_at_end: bool,
}

impl Odometer {
    fn new(whole_sectors: bool) -> Self {
        Self { wheels: Vec::new(), next: 0, whole_sectors, is_at_end: false }
    }

    fn choose(&mut self, choice: Choice) -> u64 {
        let step = match choice {
            Choice::BytesOf(most) if self.whole_sectors => most,
            _ => 1,
        };
        if self.next == self.wheels.len() {
            self.wheels.push((0, choice.most() / step));
        }
        let (position, _) = self.wheels[self.next];
        self.next += 1;
        position * step
    }

    fn advance(&mut self) {
        self.next = 0;
        while let Some((position, last)) = self.wheels.last_mut() {
            if position < last {
                *position += 1;
                return;
            }
            self.wheels.pop();
        }
        self.is_at_end = true;
    }
}

/// How thoroughly `images` covered the possible images.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Enumerated {
    /// All images, with writes torn at every byte.
    EveryByte,
    /// All images, with writes torn at every sector.
    EverySector,
    /// A random sample.
    Sampled,
}
