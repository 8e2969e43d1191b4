//! The blocks of `http` with their includes expanded, and the inheritance of their settings.

use std::collections::BTreeMap;
use std::ops::Deref;

use super::marks::Insertion;
use super::report::Note;
use super::sources::{Source, is_context};
use super::syntax::Directive;

#[derive(Debug)]
pub(super) struct Tree<'a> {
    sources: &'a [Source],
    /// In the order of the text, so a block's descendants follow it. The first is the main context.
    blocks: Vec<Node<'a>>,
    directives: usize,
}

#[derive(Debug, Default)]
struct Node<'a> {
    head: Option<Entry<'a>>,
    parent: usize,
    /// The index after the last descendant.
    end: usize,
    entries: Vec<Entry<'a>>,
    by_name: BTreeMap<&'a str, Vec<Entry<'a>>>,
}

/// A directive in one of the contexts that include its file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry<'a> {
    directive: &'a Directive,
    source: &'a Source,
    file: usize,
    /// The directive itself, or the `include` that leads to it from the file of the enclosing block.
    pub(super) statement: &'a Directive,
    /// The index of the block that it opens.
    block: Option<usize>,
}

/// `http`, or a block within it. A file that is included twice yields its blocks twice.
#[derive(Clone, Copy, Debug)]
pub(super) struct Block<'a> {
    tree: &'a Tree<'a>,
    pub(super) index: usize,
    pub(super) head: Entry<'a>,
}

/// The index of a file, and an offset in it.
pub(super) type Position = (usize, usize);

impl<'a> Tree<'a> {
    pub(super) fn of(sources: &'a [Source]) -> Result<Self, Note> {
        let mut tree = Self { sources, blocks: vec![Node::default()], directives: 0 };
        tree.expand(0, 0, &sources[0].directives, None, 0)?;
        Ok(tree)
    }

    pub(super) fn http(&'a self) -> Option<Block<'a>> {
        self.block(1)
    }

    fn block(&'a self, index: usize) -> Option<Block<'a>> {
        Some(Block { tree: self, index, head: self.blocks.get(index)?.head? })
    }

    fn expand(
        &mut self,
        parent: usize,
        file: usize,
        directives: &'a [Directive],
        include: Option<&'a Directive>,
        depth: usize,
    ) -> Result<(), Note> {
        let sources = self.sources;
        for directive in directives {
            let statement = include.unwrap_or(directive);
            let mut entry = Entry { directive, source: &sources[file], file, statement, block: None };
            let included = entry.source.includes.get(&directive.span.start).map_or(&[][..], Vec::as_slice);
            self.directives += 1 + included.len();
            if self.directives > DIRECTIVES_MAX || depth > DEPTH_MAX {
                let limits = format!("{DIRECTIVES_MAX} directives or {DEPTH_MAX} levels");
                return Err(entry.note(format!("with its includes, the configuration exceeds {limits}")));
            }
            for file in included {
                self.expand(parent, *file, &sources[*file].directives, Some(statement), depth + 1)?;
            }
            let is_followed = if parent == 0 { directive.name == "http" } else { is_context(&directive.name) };
            if let Some(body) = directive.body.as_ref().filter(|_| is_followed) {
                let index = self.blocks.len();
                entry.block = Some(index);
                self.blocks.push(Node { head: Some(entry), parent, ..Node::default() });
                self.expand(index, file, &body.directives, None, depth + 1)?;
                self.blocks[index].end = self.blocks.len();
            }
            self.blocks[parent].entries.push(entry);
            self.blocks[parent].by_name.entry(&directive.name).or_default().push(entry);
        }
        Ok(())
    }
}

impl Entry<'_> {
    pub(super) fn note(&self, reason: impl Into<String>) -> Note {
        self.source.note(self.span.start, reason)
    }

    /// Whether it is in another file than its block.
    pub(super) fn is_included(&self) -> bool {
        !std::ptr::eq(self.statement, self.directive)
    }

    pub(super) fn position(&self) -> Position {
        (self.file, self.span.start)
    }
}

impl Deref for Entry<'_> {
    type Target = Directive;

    fn deref(&self) -> &Directive {
        self.directive
    }
}

impl<'a> Block<'a> {
    pub(super) fn entries(self) -> &'a [Entry<'a>] {
        &self.tree.blocks[self.index].entries
    }

    /// The directives of this name in the block itself.
    pub(super) fn own(self, name: &str) -> &'a [Entry<'a>] {
        self.tree.blocks[self.index].by_name.get(name).map_or(&[], Vec::as_slice)
    }

    /// The nearest block that has this directive. nginx inherits nothing from those above it.
    pub(super) fn defining_block(self, name: &str) -> Option<Self> {
        self.ancestry().find(|block| !block.own(name).is_empty())
    }

    /// The directives of this name that apply, whether own or inherited.
    pub(super) fn effective(self, name: &str) -> &'a [Entry<'a>] {
        self.defining_block(name).map_or(&[], |block| block.own(name))
    }

    /// The directive that applies, unless it says `off`.
    pub(super) fn enabled(self, name: &str) -> Option<&'a Entry<'a>> {
        self.effective(name).first().filter(|entry| entry.first() != "off")
    }

    /// This block and those that enclose it, up to `http`.
    pub(super) fn ancestry(self) -> impl Iterator<Item = Self> {
        std::iter::successors(Some(self), |block| block.tree.block(block.tree.blocks[block.index].parent))
    }

    /// This block and all within it.
    pub(super) fn subtree(self) -> impl Iterator<Item = Self> {
        (self.index..self.tree.blocks[self.index].end).filter_map(|index| self.tree.block(index))
    }

    pub(super) fn children(self, name: &str) -> impl Iterator<Item = Self> + use<'a> {
        self.own(name).iter().filter_map(|entry| self.tree.block(entry.block?))
    }

    /// Lines to add after an entry of this block, or at its start. Returns them with the index of their file.
    pub(super) fn insertion(self, after: Option<&Entry<'_>>, lines: Vec<String>) -> (usize, Insertion) {
        let (text, body) = (&self.head.source.unmarked, self.head.body.as_ref());
        let offset = after.map(|entry| entry.statement.span.end).or(body.map(|body| body.start)).unwrap_or_default();
        let indentation = body.and_then(|body| text.indentation(body.directives.first()?.span.start));
        let indentation =
            indentation.unwrap_or_else(|| text.indentation(self.head.span.start).unwrap_or_default() + "    ");
        (self.head.file, Insertion { offset, indentation, lines })
    }
}

/// Counts a file each time that it is included.
const DIRECTIVES_MAX: usize = 1_000_000;

/// Counts blocks and includes.
const DEPTH_MAX: usize = 64;
