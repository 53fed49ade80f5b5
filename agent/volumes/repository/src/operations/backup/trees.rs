//! Builds the trees of a snapshot. Files that are unchanged since the parent snapshot aren't read.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use chunker::Chunker;
use rustic_core::TreeId;
use rustic_core::repofile::{BlobType, Node, SnapshotSummary, Tree};

use super::queue::{PendingId, Queue};
use crate::child::progress;
use crate::nodes;
use crate::operations::index::Index;

const ROOT_IS_OPEN: &str = "the root is closed last";

/// Takes the entries of a snapshot in the order of their absolute paths.
pub struct TreeBuilder<'a> {
    index: &'a Index<'a>,
    queue: &'a Queue,
    chunker: Chunker,
    /// The folders from the root to the latest entry.
    open: Vec<OpenFolder>,
    summary: SnapshotSummary,
    is_parent_damaged: bool,
}

pub struct Trees {
    pub root: TreeId,
    pub summary: SnapshotSummary,
    /// True if a tree or a chunk of the parent snapshot is missing or unreadable.
    pub is_parent_damaged: bool,
}

struct OpenFolder {
    path: PathBuf,
    node: Node,
    children: Vec<Child>,
    /// The same folder in the parent snapshot.
    previous: Option<Tree>,
}

struct Child {
    node: Node,
    /// The chunks of a file that has been read, or the tree of a folder.
    blobs: Vec<PendingId>,
}

impl<'a> TreeBuilder<'a> {
    pub fn new(
        index: &'a Index<'a>,
        queue: &'a Queue,
        chunker: Chunker,
        parent: Option<TreeId>,
    ) -> Self {
        let mut builder = Self {
            index,
            queue,
            chunker,
            open: Vec::new(),
            summary: SnapshotSummary::default(),
            is_parent_damaged: false,
        };
        builder.open_folder(Path::new("/"), nodes::ancestor(OsStr::new("")), parent);
        builder
    }

    /// Adds a folder, and the missing folders above it.
    pub fn add_folder(&mut self, path: &Path, node: Node) {
        self.enter_folder_of(path);
        let previous = self.previous(&node).and_then(|previous| previous.subtree);
        self.open_folder(path, node, previous);
    }

    /// Adds an entry that is no folder, and returns its size. Only a regular file's `content` is read.
    pub fn add_file(
        &mut self,
        path: &Path,
        mut node: Node,
        content: &mut dyn Read,
    ) -> io::Result<u64> {
        self.enter_folder_of(path);
        let mut blobs = Vec::new();
        if !self.reuse_content(&mut node) && node.is_file() {
            node.content = Some(Vec::new());
            node.meta.size = 0;
            self.chunker.cut(content, &mut |chunk| {
                blobs.push(self.queue.add(BlobType::Data, chunk));
                node.meta.size += chunk.len() as u64;
                progress::advance(chunk.len() as u64);
            })?;
        }
        let size = node.meta.size;
        self.summary.total_files_processed += 1;
        self.summary.total_bytes_processed += size;
        self.add_child(Child { node, blobs });
        Ok(size)
    }

    pub fn finish(mut self) -> Trees {
        self.close_folders_outside(Path::new("/"));
        let root = self.close_folder().into_node();
        Trees {
            root: root.subtree.expect("a folder has a tree"),
            summary: self.summary,
            is_parent_damaged: self.is_parent_damaged,
        }
    }

    /// Gives an unchanged file the chunks that it has in the parent snapshot. Returns false if the file has to be read.
    fn reuse_content(&mut self, node: &mut Node) -> bool {
        let Some(previous) = self.previous(node) else {
            self.summary.files_new += 1;
            return false;
        };
        if !is_unchanged(previous, node) {
            self.summary.files_changed += 1;
            return false;
        }
        let mut chunks = previous.content.iter().flatten();
        if !chunks.all(|id| self.index.has_intact(BlobType::Data, **id)) {
            self.is_parent_damaged = true;
            self.summary.files_new += 1;
            return false;
        }
        node.content.clone_from(&previous.content);
        self.summary.files_unmodified += 1;
        progress::advance(node.meta.size);
        true
    }

    fn current(&self) -> &OpenFolder {
        self.open.last().expect(ROOT_IS_OPEN)
    }

    fn add_child(&mut self, child: Child) {
        self.open
            .last_mut()
            .expect(ROOT_IS_OPEN)
            .children
            .push(child);
    }

    /// Returns the entry with the same name that the current folder has in the parent snapshot.
    fn previous(&self, node: &Node) -> Option<&Node> {
        let nodes = &self.current().previous.as_ref()?.nodes;
        let position = nodes.binary_search_by_key(&node.name(), Node::name).ok()?;
        Some(&nodes[position])
    }

    fn enter_folder_of(&mut self, path: &Path) {
        let folder = path.parent().expect("the paths are checked");
        self.close_folders_outside(folder);
        if self.current().path != folder {
            let name = folder.file_name().expect("the paths are checked");
            self.add_folder(folder, nodes::ancestor(name));
        }
    }

    fn open_folder(&mut self, path: &Path, node: Node, previous_id: Option<TreeId>) {
        let previous = previous_id.and_then(|id| self.index.tree(&id).ok());
        self.is_parent_damaged |= previous_id.is_some() && previous.is_none();
        self.open.push(OpenFolder {
            path: path.to_owned(),
            node,
            children: Vec::new(),
            previous,
        });
    }

    /// Closes the folders that neither are nor contain `path`.
    fn close_folders_outside(&mut self, path: &Path) {
        while !path.starts_with(&self.current().path) {
            let folder = self.close_folder();
            self.add_child(folder);
        }
    }

    fn close_folder(&mut self) -> Child {
        let folder = self.open.pop().expect(ROOT_IS_OPEN);
        let tree = Tree {
            nodes: folder.children.into_iter().map(Child::into_node).collect(),
        };
        match folder.previous {
            None => self.summary.dirs_new += 1,
            Some(previous) if previous.nodes == tree.nodes => self.summary.dirs_unmodified += 1,
            Some(_) => self.summary.dirs_changed += 1,
        }
        let mut json = serde_json::to_vec(&tree).expect("a tree is valid JSON");
        json.push(b'\n');
        self.summary.total_dirs_processed += 1;
        self.summary.total_dirsize_processed += json.len() as u64;
        Child {
            node: folder.node,
            blobs: vec![self.queue.add(BlobType::Tree, &json)],
        }
    }
}

impl Child {
    /// Waits until the blobs are hashed, and enters their IDs.
    fn into_node(mut self) -> Node {
        for blob in self.blobs {
            let id = *blob.wait();
            if self.node.is_dir() {
                self.node.subtree = Some(id.into());
            } else {
                self.node.content.get_or_insert_default().push(id.into());
            }
        }
        self.node
    }
}

fn is_unchanged(previous: &Node, node: &Node) -> bool {
    previous.node_type == node.node_type
        && previous.meta.size == node.meta.size
        && previous.meta.mtime == node.meta.mtime
        && previous.meta.ctime == node.meta.ctime
        && previous.meta.inode == node.meta.inode
}
