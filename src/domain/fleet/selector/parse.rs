//! Parses selectors: a tokenizer built with winnow, then recursive descent.
//!
//! `,` and `&&` are equivalent and bind more tightly than `||`. Mixing `,` and `||` requires parentheses,
//! because the precedence of a comma is not obvious.

use std::ops::Range;
use std::sync::Arc;

use winnow::ascii::multispace0;
use winnow::combinator::{alt, delimited, preceded, repeat};
use winnow::prelude::*;
use winnow::stream::{LocatingSlice, Location};
use winnow::token::{any, none_of, take_while};

use super::ast::{DEPTH_MAX, Expr, Key, PATTERN_BYTES_MAX, TERMS_MAX, Term, Test, VALUES_MAX};
use super::version::{Relation, is_version};

/// The maximum length of a selector's text.
pub const SOURCE_BYTES_MAX: usize = 4096;

/// Why a text is not a selector.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("at byte {offset}: {message}")]
pub struct SelectorError {
    /// The byte offset of the error, at most the length of the text.
    pub offset: usize,
    /// Describes the error and the expected input.
    pub message: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Lexeme {
    /// An unquoted key or value.
    Word(String),
    /// A quoted key or value.
    Quoted(String),
    Open,
    Close,
    Comma,
    And,
    Or,
    Not,
    Is,
    IsNot,
    Like,
    Relation(Relation),
}

pub(super) fn parse(text: &str) -> Result<Expr, SelectorError> {
    if text.len() > SOURCE_BYTES_MAX {
        return fail(SOURCE_BYTES_MAX, "a selector has at most 4096 bytes");
    }
    let mut parser = ExprParser { tokens: tokenize(text)?, position: 0, end: text.len(), terms: 0, depth: 0 };
    if parser.tokens.is_empty() {
        return fail(0, "the selector is empty; `*` is everyone");
    }
    let expr = parser.disjunction()?;
    match parser.peek() {
        None => Ok(expr),
        Some(Lexeme::Close) => fail(parser.offset(), "this `)` closes nothing"),
        Some(_) => fail(parser.offset(), "expected `,`, `&&`, `||` or the end"),
    }
}

fn fail<T>(offset: usize, message: &str) -> Result<T, SelectorError> {
    Err(SelectorError { offset, message: message.to_owned() })
}

fn tokenize(text: &str) -> Result<Vec<(Lexeme, Range<usize>)>, SelectorError> {
    let mut input = LocatingSlice::new(text);
    let parsed: ModalResult<Vec<_>> = repeat(0.., preceded(multispace0, token.with_span())).parse_next(&mut input);
    let parsed = parsed.unwrap_or_default();
    let rest: ModalResult<&str> = multispace0.parse_next(&mut input);
    let offset = rest.map_or(text.len(), |_| input.current_token_start());
    match text.get(offset..).and_then(|rest| rest.chars().next()) {
        None => Ok(parsed),
        Some('"' | '\'') => fail(offset, "this quote is never closed"),
        Some('&') => fail(offset, "expected `&&`"),
        Some('|') => fail(offset, "expected `||`"),
        Some(_) => fail(offset, "this character must stand in quotes"),
    }
}

fn token(input: &mut LocatingSlice<&str>) -> ModalResult<Lexeme> {
    alt((
        alt(("(".value(Lexeme::Open), ")".value(Lexeme::Close), ",".value(Lexeme::Comma))),
        alt(("&&".value(Lexeme::And), "||".value(Lexeme::Or))),
        "!=".value(Lexeme::IsNot),
        "!".value(Lexeme::Not),
        "=~".value(Lexeme::Like),
        alt(("==", "=")).value(Lexeme::Is),
        alt(("<=", "<", ">=", ">")).verify_map(|sign: &str| sign.parse().ok()).map(Lexeme::Relation),
        alt((quoted('"'), quoted('\''))).map(Lexeme::Quoted),
        take_while(1.., is_word_char).map(|word: &str| Lexeme::Word(word.to_owned())),
    ))
    .parse_next(input)
}

fn quoted<'a>(quote: char) -> impl ModalParser<LocatingSlice<&'a str>, String, winnow::error::ContextError> {
    let character = alt((none_of([quote, '\\']), preceded('\\', any)));
    let characters = repeat(0.., character).fold(String::new, |mut text, character| {
        text.push(character);
        text
    });
    delimited(quote, characters, quote)
}

fn is_word_char(character: char) -> bool {
    is_key_char(character) || matches!(character, '*' | '?')
}

/// Returns `true` if a key can contain the character without quotes.
pub(super) fn is_key_char(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '/' | '-' | ':' | '@' | '+')
}

struct ExprParser {
    tokens: Vec<(Lexeme, Range<usize>)>,
    /// The index of the next token.
    position: usize,
    /// The length of the text in bytes.
    end: usize,
    /// The number of comparisons and `*` parsed so far.
    terms: usize,
    /// An upper bound for the number of tree levels that the enclosing `!` and parentheses create.
    depth: usize,
}

impl ExprParser {
    fn peek(&self) -> Option<&Lexeme> {
        self.tokens.get(self.position).map(|(token, _)| token)
    }

    /// The offset of the next token.
    fn offset(&self) -> usize {
        self.tokens.get(self.position).map_or(self.end, |(_, span)| span.start)
    }

    /// Consumes the next token if it equals `wanted`. Returns whether it did.
    fn consume(&mut self, wanted: &Lexeme) -> bool {
        let found = self.peek() == Some(wanted);
        self.position += usize::from(found);
        found
    }

    /// Parses `a || b`.
    fn disjunction(&mut self) -> Result<Expr, SelectorError> {
        let mut comma_offset = None;
        let mut children = vec![self.conjunction(&mut comma_offset)?];
        let mut or_offset = None;
        while self.peek() == Some(&Lexeme::Or) {
            or_offset = Some(self.offset());
            self.position += 1;
            children.push(self.conjunction(&mut comma_offset)?);
        }
        if let (Some(offset), Some(_)) = (comma_offset, or_offset) {
            return fail(offset, "`,` beside `||` can be read in two ways; use parentheses");
        }
        Ok(combine_if_several(children, Expr::Or))
    }

    /// Parses `a && b` or `a, b`. Stores the offset of the first comma in `comma_offset`.
    fn conjunction(&mut self, comma_offset: &mut Option<usize>) -> Result<Expr, SelectorError> {
        let mut children = vec![self.unary()?];
        loop {
            let offset = self.offset();
            if self.consume(&Lexeme::Comma) {
                *comma_offset = comma_offset.or(Some(offset));
            } else if !self.consume(&Lexeme::And) {
                return Ok(combine_if_several(children, Expr::And));
            }
            children.push(self.unary()?);
        }
    }

    fn unary(&mut self) -> Result<Expr, SelectorError> {
        let offset = self.offset();
        // Each level of nesting in the text creates at most two levels in the tree: an `||` with an `&&` as a child.
        // The 3 stands for the two levels of the outermost expression and one for the term.
        if self.depth + 3 > DEPTH_MAX {
            return fail(offset, "nested too deeply");
        }
        if self.consume(&Lexeme::Not) {
            self.depth += 1;
            let child = self.negated()?;
            self.depth -= 1;
            return Ok(Expr::Not(Box::new(child)));
        }
        if self.consume(&Lexeme::Open) {
            self.depth += 2;
            let inner = self.disjunction()?;
            self.depth -= 2;
            if !self.consume(&Lexeme::Close) {
                return fail(self.offset(), "expected `)`");
            }
            return Ok(inner);
        }
        self.term()
    }

    /// Parses the operand of `!`: a key that must be absent, or an expression in parentheses.
    fn negated(&mut self) -> Result<Expr, SelectorError> {
        let offset = self.offset();
        let is_parenthesized = self.peek() == Some(&Lexeme::Open);
        let child = self.unary()?;
        if let Expr::Term(term) = &child
            && term.test != Test::Exists
            && !is_parenthesized
        {
            return fail(offset, "`!` before a comparison needs parentheses: `!(a=b)`");
        }
        Ok(child)
    }

    fn term(&mut self) -> Result<Expr, SelectorError> {
        let offset = self.offset();
        let key = match self.peek() {
            Some(Lexeme::Word(word)) if word == "*" => None,
            Some(Lexeme::Word(word)) => Some(parse_key(word, offset)?),
            Some(Lexeme::Quoted(key)) => Some(Key::Label(key.as_str().into())),
            Some(_) => return fail(offset, "expected a key, `!`, `(` or `*`"),
            None => return fail(offset, "expected a key, `!`, `(` or `*` before the end"),
        };
        self.position += 1;
        self.terms += 1;
        if self.terms > TERMS_MAX {
            return fail(offset, "a selector has at most 64 comparisons");
        }
        let Some(mut key) = key else {
            return Ok(Expr::Everyone);
        };
        if let Some(prefixed) = self.prefixed_key() {
            key = prefixed;
            self.position += 1;
        }
        let test = self.test()?;
        Ok(Expr::Term(Term { key, test }))
    }

    /// Parses `reported."KEY"` or `server."KEY"` after the first word was consumed. There is no space before the
    /// quote.
    fn prefixed_key(&self) -> Option<Key> {
        let (Lexeme::Word(word), prefix_span) = self.tokens.get(self.position.checked_sub(1)?)? else {
            return None;
        };
        let (Lexeme::Quoted(key), key_span) = self.tokens.get(self.position)? else {
            return None;
        };
        if prefix_span.end != key_span.start {
            return None;
        }
        match word.as_str() {
            "reported." => Some(Key::Reported(key.as_str().into())),
            "server." => Some(Key::Server(key.as_str().into())),
            _ => None,
        }
    }

    /// Parses the operator and the values after a key. Without an operator, the key only has to exist.
    fn test(&mut self) -> Result<Test, SelectorError> {
        if self.consume(&Lexeme::Is) {
            return self.value().map(Test::Is);
        }
        if self.consume(&Lexeme::IsNot) {
            return self.value().map(Test::IsNot);
        }
        if self.consume(&Lexeme::Like) {
            let offset = self.offset();
            let pattern = self.value()?;
            if pattern.len() > PATTERN_BYTES_MAX {
                return fail(offset, "a pattern has at most 128 bytes");
            }
            return Ok(Test::Like(pattern));
        }
        match self.peek() {
            Some(&Lexeme::Relation(relation)) => self.bound().map(|bound| Test::Version(relation, bound)),
            Some(Lexeme::Word(word)) if word == "in" => self.list().map(Test::In),
            Some(Lexeme::Word(word)) if word == "notin" => self.list().map(Test::NotIn),
            Some(Lexeme::Word(_) | Lexeme::Quoted(_)) => {
                fail(self.offset(), "expected `=`, `!=`, `=~`, `<`, `<=`, `>`, `>=`, `in` or `notin` after the key")
            }
            _ => Ok(Test::Exists),
        }
    }

    fn value(&mut self) -> Result<Arc<str>, SelectorError> {
        let value = match self.peek() {
            Some(Lexeme::Word(text) | Lexeme::Quoted(text)) => Arc::from(text.as_str()),
            _ => return fail(self.offset(), "expected a value; the empty one is `\"\"`"),
        };
        self.position += 1;
        Ok(value)
    }

    /// Parses `<1.2`, starting with the sign.
    fn bound(&mut self) -> Result<Arc<str>, SelectorError> {
        self.position += 1;
        let offset = self.offset();
        match self.value() {
            Ok(bound) if is_version(&bound) => Ok(bound),
            _ => fail(offset, "expected a version, such as `0.160` or `1.2.3-rc.1`"),
        }
    }

    /// Parses `in (a, b)`, starting with the word before the parenthesis.
    fn list(&mut self) -> Result<Vec<Arc<str>>, SelectorError> {
        self.position += 1;
        if !self.consume(&Lexeme::Open) {
            return fail(self.offset(), "expected `(` and a list of values");
        }
        let mut values = vec![self.value()?];
        while self.consume(&Lexeme::Comma) {
            if values.len() >= VALUES_MAX {
                return fail(self.offset(), "a list has at most 256 values");
            }
            values.push(self.value()?);
        }
        if !self.consume(&Lexeme::Close) {
            return fail(self.offset(), "expected `,` or `)`");
        }
        Ok(values)
    }
}

/// Parses an unquoted key.
fn parse_key(word: &str, offset: usize) -> Result<Key, SelectorError> {
    match word.find(|character| !is_key_char(character)) {
        Some(invalid_at) => fail(offset + invalid_at, "a key with this character must stand in quotes"),
        None => Ok(Key::named(word)),
    }
}

fn combine_if_several(mut children: Vec<Expr>, combine: impl FnOnce(Vec<Expr>) -> Expr) -> Expr {
    match children.pop() {
        Some(only) if children.is_empty() => only,
        Some(last) => {
            children.push(last);
            combine(children)
        }
        None => Expr::Everyone,
    }
}
