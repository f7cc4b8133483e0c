//! The syntax tree of a selector: its limits, canonical text and encoding.
//!
//! Trees are encoded as a flat list, so that malicious input cannot cause deep recursion in a decoder.

use std::fmt::{self, Display};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::parse::is_key_char;
use super::version::{Relation, is_version};

/// The maximum depth of a tree, which bounds the recursion of evaluation and printing.
pub const DEPTH_MAX: usize = 32;
/// The maximum number of comparisons and `*` in one selector.
pub const TERMS_MAX: usize = 64;
/// The maximum number of values in a list.
pub const VALUES_MAX: usize = 256;
/// The maximum length of a pattern. The cost of matching is the product of this and the value's length.
pub const PATTERN_BYTES_MAX: usize = 128;
/// The maximum number of nodes in a tree. It allows every term to be nested to the maximum depth.
const NODES_MAX: usize = TERMS_MAX * DEPTH_MAX;

/// The syntax tree of a selector.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<EncodedNode>", into = "Vec<EncodedNode>")]
pub enum Expr {
    /// `*`, which matches every agent.
    Everyone,
    /// A comparison.
    Term(Term),
    /// `!a`.
    Not(Box<Expr>),
    /// `a && b` or `a, b`, with two or more operands.
    And(Vec<Expr>),
    /// `a || b`, with two or more operands.
    Or(Vec<Expr>),
}

/// A comparison of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Term {
    pub key: Key,
    /// The condition for its value.
    pub test: Test,
}

/// The key of a comparison.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Key {
    /// A field of the description.
    Field(Field),
    /// A label: the server label if there is one, otherwise the reported label.
    Label(Arc<str>),
    /// `reported.KEY`: only the reported label.
    Reported(Arc<str>),
    /// `server.KEY`: only the server label.
    Server(Arc<str>),
}

/// Fields of the description that can be used as keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Field {
    /// `name`.
    Name,
    /// `agent_type`.
    AgentType,
    /// `agent_version`.
    AgentVersion,
}

/// A condition for a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Test {
    /// `key`: the key exists.
    Exists,
    /// `key=value`.
    Is(Arc<str>),
    /// `key!=value`; agents without the key match.
    IsNot(Arc<str>),
    /// `key in (a, b)`, with one or more values.
    In(Vec<Arc<str>>),
    /// `key notin (a, b)`; agents without the key match.
    NotIn(Vec<Arc<str>>),
    /// `key =~ pattern`, where `*` is any text and `?` one character.
    Like(Arc<str>),
    /// `key<version`, and likewise `<=`, `>` and `>=`; values that are not versions do not match.
    Version(Relation, Arc<str>),
}

/// A node of an encoded tree. Its children follow it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EncodedNode {
    /// See [`Expr::Everyone`].
    Everyone,
    /// See [`Expr::Term`].
    Term(Term),
    /// See [`Expr::Not`]. One child follows.
    Not,
    /// See [`Expr::And`]. This number of children follows.
    And(u32),
    /// See [`Expr::Or`]. This number of children follows.
    Or(u32),
}

/// The encoded tree does not correspond to any selector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the encoding of a selector is invalid")]
pub struct InvalidTree;

impl From<Expr> for Vec<EncodedNode> {
    fn from(expr: Expr) -> Self {
        let mut nodes = Vec::new();
        flatten(expr, &mut nodes);
        nodes
    }
}

fn flatten(expr: Expr, nodes: &mut Vec<EncodedNode>) {
    let (node, children) = match expr {
        Expr::Everyone => (EncodedNode::Everyone, Vec::new()),
        Expr::Term(term) => (EncodedNode::Term(term), Vec::new()),
        Expr::Not(child) => (EncodedNode::Not, vec![*child]),
        Expr::And(children) => (EncodedNode::And(child_count(&children)), children),
        Expr::Or(children) => (EncodedNode::Or(child_count(&children)), children),
    };
    nodes.push(node);
    for child in children {
        flatten(child, nodes);
    }
}

fn child_count(children: &[Expr]) -> u32 {
    u32::try_from(children.len()).unwrap_or(u32::MAX)
}

impl TryFrom<Vec<EncodedNode>> for Expr {
    type Error = InvalidTree;

    fn try_from(nodes: Vec<EncodedNode>) -> Result<Self, InvalidTree> {
        let leaves = nodes.iter().filter(|node| matches!(node, EncodedNode::Term(_) | EncodedNode::Everyone)).count();
        if leaves > TERMS_MAX || nodes.len() > NODES_MAX {
            return Err(InvalidTree);
        }
        let mut nodes = nodes.into_iter();
        let expr = decode_tree(&mut nodes, DEPTH_MAX)?;
        if nodes.next().is_some() { Err(InvalidTree) } else { Ok(expr) }
    }
}

fn decode_tree(nodes: &mut std::vec::IntoIter<EncodedNode>, depth_left: usize) -> Result<Expr, InvalidTree> {
    let depth_left = depth_left.checked_sub(1).ok_or(InvalidTree)?;
    Ok(match nodes.next().ok_or(InvalidTree)? {
        EncodedNode::Everyone => Expr::Everyone,
        EncodedNode::Term(term) if is_valid(&term) => Expr::Term(term),
        EncodedNode::Term(_) => return Err(InvalidTree),
        EncodedNode::Not => Expr::Not(Box::new(decode_tree(nodes, depth_left)?)),
        EncodedNode::And(count) => Expr::And(decode_children(nodes, depth_left, count)?),
        EncodedNode::Or(count) => Expr::Or(decode_children(nodes, depth_left, count)?),
    })
}

fn decode_children(
    nodes: &mut std::vec::IntoIter<EncodedNode>,
    depth_left: usize,
    count: u32,
) -> Result<Vec<Expr>, InvalidTree> {
    if count < 2 {
        return Err(InvalidTree);
    }
    (0..count).map(|_| decode_tree(nodes, depth_left)).collect()
}

fn is_valid(term: &Term) -> bool {
    match &term.test {
        Test::Exists | Test::Is(_) | Test::IsNot(_) => true,
        Test::In(values) | Test::NotIn(values) => (1..=VALUES_MAX).contains(&values.len()),
        Test::Like(pattern) => pattern.len() <= PATTERN_BYTES_MAX,
        Test::Version(_, bound) => is_version(bound),
    }
}

impl Key {
    /// Parses an unquoted key.
    pub fn named(text: &str) -> Self {
        match text {
            "name" => Self::Field(Field::Name),
            "agent_type" => Self::Field(Field::AgentType),
            "agent_version" => Self::Field(Field::AgentVersion),
            _ => match (text.strip_prefix("reported."), text.strip_prefix("server.")) {
                (Some(key), _) if !key.is_empty() => Self::Reported(key.into()),
                (_, Some(key)) if !key.is_empty() => Self::Server(key.into()),
                (_, _) => Self::Label(text.into()),
            },
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field(Field::Name) => f.write_str("name"),
            Self::Field(Field::AgentType) => f.write_str("agent_type"),
            Self::Field(Field::AgentVersion) => f.write_str("agent_version"),
            Self::Label(key) if Self::named(key) == *self && needs_no_quotes(key) => f.write_str(key),
            Self::Label(key) => Quoted(key).fmt(f),
            Self::Reported(key) if needs_no_quotes(key) => write!(f, "reported.{key}"),
            Self::Reported(key) => write!(f, "reported.{}", Quoted(key)),
            Self::Server(key) if needs_no_quotes(key) => write!(f, "server.{key}"),
            Self::Server(key) => write!(f, "server.{}", Quoted(key)),
        }
    }
}

fn needs_no_quotes(key: &str) -> bool {
    !key.is_empty() && key.chars().all(is_key_char)
}

impl fmt::Display for Expr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Everyone => f.write_str("*"),
            Self::Term(term) => term.fmt(f),
            Self::Not(child) => {
                f.write_str("!")?;
                // A bare key needs no parentheses after `!`. Other terms do, because `!key=value` could be read as
                // `(!key)=value`.
                let is_unambiguous = matches!(**child, Self::Everyone | Self::Not(_));
                let is_bare_key = matches!(&**child, Self::Term(term) if term.test == Test::Exists);
                if is_unambiguous || is_bare_key { child.fmt(f) } else { write!(f, "({child})") }
            }
            Self::And(children) => write_joined(f, children, " && "),
            Self::Or(children) => write_joined(f, children, " || "),
        }
    }
}

fn write_joined(f: &mut fmt::Formatter<'_>, children: &[Expr], separator: &str) -> fmt::Result {
    for (index, child) in children.iter().enumerate() {
        if index > 0 {
            f.write_str(separator)?;
        }
        match child {
            Expr::And(_) | Expr::Or(_) => write!(f, "({child})")?,
            Expr::Everyone | Expr::Term(_) | Expr::Not(_) => child.fmt(f)?,
        }
    }
    Ok(())
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &self.key;
        match &self.test {
            Test::Exists => key.fmt(f),
            Test::Is(value) => write!(f, "{key}={}", Quoted(value)),
            Test::IsNot(value) => write!(f, "{key}!={}", Quoted(value)),
            Test::In(values) => write!(f, "{key} in {}", List(values)),
            Test::NotIn(values) => write!(f, "{key} notin {}", List(values)),
            Test::Like(pattern) => write!(f, "{key}=~{}", Quoted(pattern)),
            Test::Version(relation, bound) => write!(f, "{key}{relation}{}", Quoted(bound)),
        }
    }
}

struct Quoted<'a>(&'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("\"")?;
        for character in self.0.chars() {
            if matches!(character, '"' | '\\') {
                f.write_str("\\")?;
            }
            write!(f, "{character}")?;
        }
        f.write_str("\"")
    }
}

struct List<'a>(&'a [Arc<str>]);

impl fmt::Display for List<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(")?;
        for (index, value) in self.0.iter().enumerate() {
            let separator = if index > 0 { "," } else { "" };
            write!(f, "{separator}{}", Quoted(value))?;
        }
        f.write_str(")")
    }
}
