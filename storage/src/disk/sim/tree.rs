//! The directory tree of a simulated disk: its current state, its durable state, and the changes between the two.
//!
//! *Which core*: the simulation's one thread.
//! *Invariants*: a change to directory entries is durable once every affected directory has been flushed. A rename is a
//! single, atomic change. A crash may keep or lose each change that was not durable, but always loses the changes that
//! depend on a lost change.
//! *Not here*: the contents of files (image.rs).

use super::super::{DirEntry, DiskErrorReason};
use super::image::{Loss, Sequence, SimInode};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

/// Identifies a file or directory, independently of its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NodeId(pub(super) u64);

const ROOT: NodeId = NodeId(0);

type Outcome<T> = Result<T, DiskErrorReason>;

#[derive(Debug)]
enum Node {
    Dir { entries: BTreeMap<String, NodeId>, durable: BTreeMap<String, NodeId> },
    File(SimInode),
}

/// A change of names: `node` loses the name `from`, or gets the name `to`, or both.
#[derive(Clone, Debug)]
struct NameChange {
    sequence: Sequence,
    node: NodeId,
    from: Option<(NodeId, String)>,
    to: Option<(NodeId, String)>,
    /// Those directories of `from` and `to` that were not flushed since the change.
    unflushed: Vec<NodeId>,
}

#[derive(Debug)]
pub(super) struct Tree {
    nodes: BTreeMap<NodeId, Node>,
    opens: BTreeMap<NodeId, u32>,
    dirty: BTreeSet<NodeId>,
    changes: Vec<NameChange>,
    next_node: u64,
    sequence: Sequence,
}

fn failed<T>(text: &str) -> Outcome<T> {
    Err(DiskErrorReason::Io(text.to_owned()))
}

impl Tree {
    pub(super) fn new() -> Tree {
        let root = Node::Dir { entries: BTreeMap::new(), durable: BTreeMap::new() };
        Tree {
            nodes: BTreeMap::from([(ROOT, root)]),
            opens: BTreeMap::new(),
            dirty: BTreeSet::new(),
            changes: Vec::new(),
            next_node: 1,
            sequence: 0,
        }
    }
    /// Number of the latest completed change.
    pub(super) fn sequence(&self) -> Sequence {
        self.sequence
    }

    fn entries(&self, dir: NodeId) -> Outcome<&BTreeMap<String, NodeId>> {
        match self.nodes.get(&dir) {
            Some(Node::Dir { entries, .. }) => Ok(entries),
            Some(Node::File(_)) => failed("not a directory"),
            None => Err(DiskErrorReason::NotFound),
        }
    }
    fn entries_mut(&mut self, dir: NodeId) -> &mut BTreeMap<String, NodeId> {
        match self.nodes.get_mut(&dir) {
            Some(Node::Dir { entries, .. }) => entries,
            Some(Node::File(_)) | None => unreachable!("a resolved directory is one"),
        }
    }
    pub(super) fn resolve(&self, path: &Path) -> Outcome<NodeId> {
        names_of(path)
            .try_fold(ROOT, |dir, name| self.entries(dir)?.get(&name).copied().ok_or(DiskErrorReason::NotFound))
    }
    fn resolve_parent(&self, path: &Path) -> Outcome<(NodeId, String)> {
        let (Some(parent), Some(name)) = (path.parent(), names_of(path).last()) else {
            return failed("the root has no parent");
        };
        let dir = self.resolve(parent)?;
        self.entries(dir)?;
        Ok((dir, name))
    }
    /// Returns a node's file for modification, with a new sequence number for the change.
    pub(super) fn file_mut(&mut self, node: NodeId) -> Outcome<(&mut SimInode, Sequence)> {
        match self.nodes.get_mut(&node) {
            Some(Node::File(file)) => {
                self.sequence += 1;
                self.dirty.insert(node);
                Ok((file, self.sequence))
            }
            Some(Node::Dir { .. }) => failed("is a directory"),
            None => failed("gone"),
        }
    }
    pub(super) fn file(&self, node: NodeId) -> Outcome<&SimInode> {
        match self.nodes.get(&node) {
            Some(Node::File(file)) => Ok(file),
            Some(Node::Dir { .. }) => failed("is a directory"),
            None => failed("gone"),
        }
    }
    /// Counts an open handle. A file with open handles is kept, even after its name was removed.
    pub(super) fn opened(&mut self, node: NodeId) {
        *self.opens.entry(node).or_default() += 1;
    }
    /// Releases a handle that [`Tree::opened`] counted.
    pub(super) fn closed(&mut self, node: NodeId) {
        if let Some(count) = self.opens.get_mut(&node) {
            *count -= 1;
            if *count == 0 {
                self.opens.remove(&node);
            }
        }
    }
    pub(super) fn handles(&self, node: NodeId) -> u32 {
        self.opens.get(&node).copied().unwrap_or(0)
    }
    #[cfg(test)]
    pub(super) fn open_count(&self) -> usize {
        self.opens.len()
    }
    /// Number of blocks in use: those of files with a name or an open handle.
    pub(super) fn block_count(&self) -> u64 {
        let is_named = self.reachable(false);
        let held = self.nodes.iter().filter(|(node, _)| is_named(node) || self.opens.contains_key(node));
        held.map(|(_, node)| if let Node::File(file) = node { file.block_count() } else { 0 }).sum()
    }

    fn record(&mut self, node: NodeId, from: Option<(NodeId, String)>, to: Option<(NodeId, String)>) {
        if let Some((dir, name)) = &from {
            self.entries_mut(*dir).remove(name);
        }
        if let Some((dir, name)) = &to {
            self.entries_mut(*dir).insert(name.clone(), node);
        }
        self.sequence += 1;
        let mut unflushed: Vec<NodeId> = from.iter().chain(&to).map(|(dir, _)| *dir).collect();
        unflushed.dedup();
        self.changes.push(NameChange { sequence: self.sequence, node, from, to, unflushed });
    }
    fn add(&mut self, path: &Path, node: Node) -> Outcome<NodeId> {
        let (dir, name) = self.resolve_parent(path)?;
        if self.entries(dir)?.contains_key(&name) {
            return failed("File exists");
        }
        let id = NodeId(self.next_node);
        self.next_node += 1;
        self.nodes.insert(id, node);
        self.record(id, None, Some((dir, name)));
        Ok(id)
    }
    pub(super) fn create(&mut self, path: &Path) -> Outcome<NodeId> {
        self.add(path, Node::File(SimInode::default()))
    }
    pub(super) fn make_dir(&mut self, path: &Path) -> Outcome<()> {
        self.add(path, Node::Dir { entries: BTreeMap::new(), durable: BTreeMap::new() }).map(drop)
    }
    /// Creates a file and its parent directories, all immediately durable.
    pub(super) fn put_durable(&mut self, path: &Path, file: SimInode) {
        let names: Vec<String> = names_of(path).collect();
        let (last, parents) = names.split_last().expect("a file has a name");
        let mut dir = ROOT;
        for name in parents {
            let empty = || Node::Dir { entries: BTreeMap::new(), durable: BTreeMap::new() };
            dir = self.put_entry(dir, name, empty, true);
        }
        self.put_entry(dir, last, || Node::File(file), false);
    }
    fn put_entry(&mut self, dir: NodeId, name: &str, node: impl FnOnce() -> Node, keep: bool) -> NodeId {
        let found = self.entries(dir).expect("a directory").get(name).copied().filter(|_| keep);
        let id = found.unwrap_or_else(|| {
            let id = NodeId(self.next_node);
            self.next_node += 1;
            self.nodes.insert(id, node());
            id
        });
        self.changes.retain(|change| [&change.from, &change.to].iter().all(|p| !is_place(p.as_ref(), dir, name)));
        if let Some(Node::Dir { entries, durable }) = self.nodes.get_mut(&dir) {
            entries.insert(name.to_owned(), id);
            durable.insert(name.to_owned(), id);
        }
        id
    }
    /// Lists the entries of a directory, sorted by name.
    pub(super) fn list(&self, path: &Path) -> Outcome<Vec<DirEntry>> {
        let entries = self.entries(self.resolve(path)?)?.iter();
        Ok(entries
            .map(|(name, node)| match &self.nodes[node] {
                Node::Dir { .. } => DirEntry { name: name.clone(), is_dir: true, bytes: 0 },
                Node::File(file) => DirEntry { name: name.clone(), is_dir: false, bytes: file.current().bytes },
            })
            .collect())
    }
    /// The files under `path` whose names are durable, with their durable contents.
    pub(super) fn durable_files(&self, path: &Path, zero_blocks_max: u64) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut found = BTreeMap::new();
        assert!(path.is_absolute(), "{} is relative", path.display());
        let top = path.iter().skip(1).try_fold(ROOT, |dir, name| match &self.nodes[&dir] {
            Node::Dir { durable, .. } => durable.get(name.to_str()?).copied(),
            Node::File(_) => None,
        });
        let mut todo = Vec::from_iter(top.map(|node| (path.to_owned(), node)));
        while let Some((name, node)) = todo.pop() {
            match &self.nodes[&node] {
                Node::File(file) => _ = found.insert(name, file.durable_contents(zero_blocks_max)),
                Node::Dir { durable, .. } => todo.extend(durable.iter().map(|(entry, node)| (name.join(entry), *node))),
            }
        }
        found
    }
    /// Like rename(2).
    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> Outcome<()> {
        let node = self.resolve(from)?;
        let (from_place, to_place) = (self.resolve_parent(from)?, self.resolve_parent(to)?);
        if from_place == to_place {
            return Ok(());
        }
        let moves_dir = matches!(self.nodes[&node], Node::Dir { .. });
        if moves_dir && to.starts_with(from) {
            return failed("Invalid argument");
        }
        if let Ok(target) = self.resolve(to) {
            match (&self.nodes[&target], moves_dir) {
                (Node::Dir { entries, .. }, true) if entries.is_empty() => {}
                (Node::Dir { .. }, true) => return failed("Directory not empty"),
                (Node::Dir { .. }, false) => return failed("Is a directory"),
                (Node::File(_), true) => return failed("Not a directory"),
                (Node::File(_), false) => {}
            }
        }
        self.record(node, Some(from_place), Some(to_place));
        Ok(())
    }
    /// Removes a file's name.
    pub(super) fn remove(&mut self, path: &Path) -> Outcome<()> {
        let node = self.resolve(path)?;
        if matches!(self.nodes[&node], Node::Dir { .. }) {
            return failed("Is a directory");
        }
        let place = self.resolve_parent(path)?;
        self.record(node, Some(place), None);
        Ok(())
    }
    /// Removes a directory and everything in it, deepest entries first.
    pub(super) fn remove_tree(&mut self, path: &Path) -> Outcome<()> {
        for name in self.entries(self.resolve(path)?)?.keys().cloned().collect::<Vec<_>>() {
            let child = path.join(name);
            match self.nodes[&self.resolve(&child)?] {
                Node::Dir { .. } => self.remove_tree(&child)?,
                Node::File(_) => self.remove(&child)?,
            }
        }
        let node = self.resolve(path)?;
        let place = self.resolve_parent(path)?;
        self.record(node, Some(place), None);
        Ok(())
    }

    /// Flushes a directory. The flush covers changes to its entries up to sequence number `upto`.
    pub(super) fn sync_dir(&mut self, path: &Path, upto: Sequence) -> Outcome<()> {
        let dir = self.resolve(path)?;
        self.entries(dir)?;
        self.sync_names(upto, |unflushed| unflushed == dir);
        Ok(())
    }
    /// Flushes all directories. The flush covers changes to their entries up to sequence number `upto`.
    pub(super) fn sync_all_dirs(&mut self, upto: Sequence) {
        self.sync_names(upto, |_| true);
    }
    fn sync_names(&mut self, upto: Sequence, is_flushed: impl Fn(NodeId) -> bool) {
        for change in self.changes.iter_mut().filter(|change| change.sequence <= upto) {
            change.unflushed.retain(|dir| !is_flushed(*dir));
        }
        let flushed: Vec<_> = self.changes.extract_if(.., |change| change.unflushed.is_empty()).collect();
        flushed.iter().for_each(|change| self.make_name_durable(change));
        if flushed.iter().any(|change| change.from.is_some()) {
            self.sweep();
        }
    }
    fn make_name_durable(&mut self, change: &NameChange) {
        if let Some((dir, name)) = &change.from
            && let Some(Node::Dir { durable, .. }) = self.nodes.get_mut(dir)
            && durable.get(name) == Some(&change.node)
        {
            durable.remove(name);
        }
        if let Some((dir, name)) = &change.to
            && let Some(Node::Dir { durable, .. }) = self.nodes.get_mut(dir)
        {
            durable.insert(name.clone(), change.node);
        }
    }
    /// Flushes a file, making its changes up to sequence number `upto` durable. If `device` is set, in-place overwrites
    /// in other files become durable too.
    pub(super) fn flush(&mut self, node: NodeId, upto: Sequence, device: bool) {
        self.each_dirty(|id, file| {
            if id == node {
                file.make_durable(upto);
            } else if device {
                file.make_durable_in_place(upto, 0..u64::MAX);
            }
        });
    }
    /// Visits every file with changes that are not durable, in the order of their ids.
    pub(super) fn each_dirty(&mut self, mut visit: impl FnMut(NodeId, &mut SimInode)) {
        let nodes = &mut self.nodes;
        self.dirty.retain(|id| match nodes.get_mut(id) {
            Some(Node::File(file)) => {
                visit(*id, file);
                !file.is_clean()
            }
            Some(Node::Dir { .. }) | None => false,
        });
    }
    /// Applies a power loss: each change that is not durable survives or is lost, and no handle stays open.
    pub(super) fn lose_power(&mut self, loss: &mut Loss<'_>) {
        let mut lost: Vec<NameChange> = Vec::new();
        for change in std::mem::take(&mut self.changes) {
            if lost.iter().any(|earlier| change.builds_on(earlier)) || !loss.dice.random_bool(loss.survival) {
                lost.push(change);
            } else {
                self.make_name_durable(&change);
            }
        }
        for node in self.nodes.values_mut() {
            match node {
                Node::Dir { entries, durable } => entries.clone_from(durable),
                Node::File(file) => file.lose_power(loss),
            }
        }
        self.dirty.clear();
        self.opens.clear();
        self.sweep();
    }
    /// Closes all handles, as the end of a process does.
    pub(super) fn close_all(&mut self) {
        self.opens.clear();
    }

    /// Tells whether a node is reachable from the root. If `ever` is set, includes nodes that could reappear after a
    /// crash.
    fn reachable(&self, ever: bool) -> impl Fn(&NodeId) -> bool + use<> {
        let mut changed_in: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
        for change in self.changes.iter().filter(|_| ever) {
            change.places().for_each(|(dir, _)| changed_in.entry(*dir).or_default().push(change.node));
        }
        let (mut found, mut todo) = (vec![false; self.next_node as usize], vec![ROOT]);
        while let Some(id) = todo.pop() {
            if std::mem::replace(&mut found[id.0 as usize], true) {
                continue;
            }
            if let Some(Node::Dir { entries, durable }) = self.nodes.get(&id) {
                todo.extend(entries.values());
                if ever {
                    todo.extend(durable.values());
                    todo.extend(changed_in.get(&id).into_iter().flatten());
                }
            }
        }
        move |id| found[id.0 as usize]
    }
    /// Drops nodes that have no name and no open handle, and that cannot reappear after a crash.
    fn sweep(&mut self) {
        let is_reachable = self.reachable(true);
        self.changes.retain(|change| change.places().any(|(dir, _)| is_reachable(dir)));
        let opens = &self.opens;
        self.nodes.retain(|id, _| is_reachable(id) || opens.contains_key(id));
    }
}

impl NameChange {
    fn places(&self) -> impl Iterator<Item = &(NodeId, String)> {
        self.from.iter().chain(&self.to)
    }
    fn builds_on(&self, earlier: &NameChange) -> bool {
        self.node == earlier.node || self.places().any(|place| earlier.places().any(|other| other == place))
    }
}

fn is_place(place: Option<&(NodeId, String)>, dir: NodeId, name: &str) -> bool {
    place.is_some_and(|(of, called)| *of == dir && called == name)
}

fn names_of(path: &Path) -> impl DoubleEndedIterator<Item = String> {
    path.components().filter_map(|component| match component {
        Component::Normal(name) => Some(name.to_string_lossy().into_owned()),
        Component::RootDir | Component::Prefix(_) | Component::CurDir | Component::ParentDir => None,
    })
}
