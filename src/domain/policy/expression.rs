//! Parses an expression, and evaluates it within a budget.
//!
//! The interpreter can limit only the number of iterations, and a few of those can build a value of any size. So every
//! read of a variable is wrapped in a call that charges the size of the value. No operator or function takes more than
//! linear time, apart from `matches`, which is replaced.

use std::fmt::Display;
use std::sync::Arc;
use std::thread;

use ampora_collector::inventory::correct_spelling;
use ampora_collector::yaml::SyntaxError;
use ampora_fleet::state::limits::EXPRESSION_BYTES_MAX;
use cel::common::ast::operators::{INDEX, LOGICAL_AND};
use cel::common::ast::{CallExpr, EntryExpr, Expr, LiteralValue};
use cel::common::types::{CelBool, CelInt, CelString, DYN_TYPE, INT_TYPE, STRING_TYPE};
use cel::common::value::{CowVal, Val};
use cel::context::VariableResolver;
use cel::{Context, Env, ExecutionError, IdedExpr};
use regex::bytes::{Regex, RegexBuilder};

use crate::budget::{Budget, TOO_COSTLY};
use crate::values::size;

/// The names of the variables, by their index in [`Variables`].
const VARIABLES: [&str; 4] = ["group", "change", "components", "config"];
/// The names that stand for types, and the namespace of optional values.
const TYPES: &str = "bool bytes double int list map null_type optional optional_type string type uint";

/// The functions of CEL's extension for strings that are offered. Most others can take more than linear time.
const STRING_FUNCTIONS: [&str; 6] = ["charAt", "lowerAscii", "split", "substring", "trim", "upperAscii"];
const COMPARE_VERSIONS: &str = "compareVersions";

/// The deepest nesting. It keeps the interpreter within the stack of any thread.
const DEPTH_MAX: u16 = 24;
/// The stack of the parser, which needs about 150 kB for each level of nesting unless it is optimized.
const PARSER_STACK_BYTES: usize = 32 * 1024 * 1024;
/// The cost of matching one byte with a regular expression.
const MATCHED_BYTE_COST: usize = 8;
/// The maximum size of a compiled regular expression.
const PATTERN_BYTES_MAX: usize = 32 * 1024;

/// The names of the functions that are added to an expression. They are not valid in CEL, so no user can call them.
const CHARGE: &str = "@charge";
const CHARGE_BYTES: &str = "@charge_bytes";
const MATCHES: &str = "@matches";

/// Returns an error that has no particular position.
pub(crate) fn error_at_start(message: impl Display) -> SyntaxError {
    SyntaxError { line: 1, column: 1, message: message.to_string() }
}

/// The result of an evaluation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Holds,
    Broken,
    /// The evaluation has failed. The reason contains no value of a variable.
    Failed(String),
}

/// The values of `group`, `change`, `components` and `config`.
#[derive(Default)]
pub(crate) struct Variables<'a>(pub(crate) [Option<&'a dyn Val>; 4]);

impl VariableResolver for Variables<'_> {
    fn resolve<'b>(&'b self, variable: &str) -> Option<CowVal<'b, 'b>> {
        Some(CowVal::Borrowed(self.0[VARIABLES.iter().position(|name| *name == variable)?]?))
    }
}

/// One of the conditions that an expression joins with `&&`. A group can break one and keep the others.
pub(crate) struct Clause {
    expr: IdedExpr,
    /// How often it names each variable.
    reads: [usize; 4],
    /// Whether it has the form `components.all(c, …)` and sees nothing else of the files, so that it holds if it holds for
    /// each component alone.
    pub(crate) is_per_component: bool,
}

impl Clause {
    pub(crate) fn reads(&self, variable: &str) -> bool {
        VARIABLES.iter().zip(self.reads).any(|(name, count)| *name == variable && count > 0)
    }

    pub(crate) fn reads_files(&self) -> bool {
        self.reads("components") || self.reads("config")
    }
}

/// A parsed expression with the budget of its policy.
pub(crate) struct Expression {
    pub(crate) clauses: Vec<Clause>,
    text: Arc<str>,
    env: Arc<Env>,
    pub(crate) budget: Arc<Budget>,
}

impl Expression {
    /// Parses the condition of a policy.
    pub(crate) fn of_policy(text: &str, budget: Arc<Budget>) -> Result<Self, SyntaxError> {
        Self::parse(text, &VARIABLES, budget)
    }

    /// Parses the condition that selects the groups of a policy.
    pub(crate) fn of_groups(text: &str, budget: Arc<Budget>) -> Result<Self, SyntaxError> {
        Self::parse(text, &VARIABLES[..1], budget)
    }

    fn parse(text: &str, variables: &[&str], budget: Arc<Budget>) -> Result<Self, SyntaxError> {
        if text.len() > EXPRESSION_BYTES_MAX {
            return Err(error_at_start(format!("an expression can have {EXPRESSION_BYTES_MAX} bytes")));
        }
        thread::scope(|scope| {
            let parser = thread::Builder::new().stack_size(PARSER_STACK_BYTES);
            let parser =
                parser.spawn_scoped(scope, || Self::parse_here(text, variables, budget)).map_err(error_at_start)?;
            parser.join().map_err(|_| error_at_start("the expression cannot be read"))?
        })
    }

    fn parse_here(text: &str, variables: &[&str], budget: Arc<Budget>) -> Result<Self, SyntaxError> {
        let mut env = Env::stdlib().with_optional_support(true);
        let parsed = env.parser().max_recursion_depth(DEPTH_MAX).parse_with_source_info(text);
        let (root, source) = parsed.map_err(|mut errors| {
            let (position, raw_message) =
                errors.errors.drain(..).next().map(|error| (error.pos, error.msg)).unwrap_or_default();
            let [line, column] = [position.0, position.1].map(|number| usize::try_from(number).unwrap_or(0).max(1));
            // Remove the parser's list of expected tokens, and replace messages that show its internal types.
            let message = match raw_message.split(" expecting {").next().unwrap_or_default() {
                text if text.contains("ParseError") => "the expression is nested too deeply",
                text => text,
            };
            SyntaxError { line, column, message: message.replace("'<EOF>'", "at the end") }
        })?;
        let mut rewriter = Rewriter::new(&env, variables);
        let mut pending = vec![root];
        let mut clauses = Vec::new();
        while let Some(mut expr) = pending.pop() {
            if let Expr::Call(call) = &mut expr.expr
                && call.func_name == LOGICAL_AND
            {
                pending.extend(call.args.drain(..).rev());
                continue;
            }
            let is_all = matches!(&expr.expr, Expr::Comprehension(comprehension)
                if comprehension.iter_range.expr == Expr::Ident("components".to_owned())
                    && matches!(&comprehension.loop_step.expr, Expr::Call(step) if step.func_name == LOGICAL_AND));
            rewriter.rewrite_clause(&mut expr).map_err(|(id, message)| {
                let before =
                    source.offset_for(id).and_then(|(start, _)| text.get(..start as usize)).unwrap_or_default();
                let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
                SyntaxError { line: before.matches('\n').count() + 1, column, message }
            })?;
            // The last two counts are those of `components` and `config`.
            let reads = std::mem::take(&mut rewriter.reads);
            clauses.push(Clause { expr, reads, is_per_component: is_all && reads[2..] == [1, 0] });
        }
        let patterns = rewriter.patterns;
        add_functions(&mut env, &budget, patterns).map_err(error_at_start)?;
        Ok(Self { clauses, text: text.into(), env: Arc::new(env), budget })
    }

    /// Evaluates one of the clauses.
    pub(crate) fn evaluate(&self, clause: &Clause, variables: &Variables<'_>) -> Verdict {
        // Each iteration is charged by the length of the expression, because it may build every literal in it.
        let iteration_cost = 1 + self.text.len() / 32;
        if !self.budget.begin_evaluation(iteration_cost) {
            return Verdict::Failed(TOO_COSTLY.to_owned());
        }
        let is_exhausted = || self.budget.charge(iteration_cost).is_err();
        let mut context = Context::with_env(Arc::clone(&self.env));
        context.set_variable_resolver(variables);
        context.set_interrupt(&is_exhausted);
        let reason = match context.resolve(&clause.expr) {
            _ if self.budget.is_exceeded() => TOO_COSTLY.to_owned(),
            Ok(cel::Value::Bool(holds)) => return if holds { Verdict::Holds } else { Verdict::Broken },
            Ok(_) => "the result is neither true nor false".to_owned(),
            Err(ExecutionError::NoSuchKey(key)) if self.text.contains(&**key) => format!("there is no key {key}"),
            Err(ExecutionError::NoSuchKey(_)) => "a key is missing".to_owned(),
            Err(error @ (ExecutionError::NoSuchOverload(_) | ExecutionError::UnexpectedType { .. })) => {
                error.to_string()
            }
            Err(_) => "a value does not suit its operator or function".to_owned(),
        };
        Verdict::Failed(reason)
    }
}

fn add_functions(env: &mut Env, budget: &Arc<Budget>, patterns: Vec<Regex>) -> Result<(), cel::DeclarationError> {
    env.add_extension(cel::extensions::strings)?;
    env.add_overload_with(COMPARE_VERSIONS, COMPARE_VERSIONS, vec![STRING_TYPE, STRING_TYPE], |args| {
        let version = |index: usize| {
            let text = args.get(index)?.as_ref().downcast_ref::<CelString<'_>>()?;
            semver::Version::parse(text.trim_start_matches('v')).ok()
        };
        let (left, right) = version(0).zip(version(1)).ok_or(ExecutionError::MissingArgumentOrTarget)?;
        Ok(CowVal::owned(CelInt::from(left.cmp_precedence(&right) as i64)))
    })?;
    let for_bytes = Arc::clone(budget);
    env.add_overload_with(CHARGE_BYTES, CHARGE_BYTES, vec![DYN_TYPE], move |mut args| {
        let value = args.pop().ok_or(ExecutionError::MissingArgumentOrTarget)?;
        let bytes = value.as_ref().downcast_ref::<CelString<'_>>().map_or(0, |text| text.len());
        for_bytes.charge(bytes).map(|()| value)
    })?;
    let for_reads = Arc::clone(budget);
    env.add_overload_with(CHARGE, CHARGE, vec![DYN_TYPE], move |mut args| {
        let value = args.pop().ok_or(ExecutionError::MissingArgumentOrTarget)?;
        for_reads.charge(size(value.as_ref())).map(|()| value)
    })?;
    let for_matches = Arc::clone(budget);
    env.add_overload_with(MATCHES, "matches", vec![STRING_TYPE, INT_TYPE], move |args| {
        let text = args.first().and_then(|argument| argument.as_ref().downcast_ref::<CelString<'_>>());
        let index =
            args.last().and_then(|argument| usize::try_from(**argument.as_ref().downcast_ref::<CelInt>()?).ok());
        let (text, pattern) =
            text.zip(index.and_then(|index| patterns.get(index))).ok_or(ExecutionError::MissingArgumentOrTarget)?;
        for_matches.charge(MATCHED_BYTE_COST * text.len())?;
        Ok(CowVal::owned(CelBool::from(pattern.is_match(text.as_bytes()))))
    })
}

fn wrap_in_call(function: &str, node: &mut IdedExpr) {
    let call = CallExpr { func_name: function.to_owned(), target: None, args: vec![std::mem::take(node)] };
    node.expr = Expr::Call(call);
}

/// The id of the node that has a mistake, and the mistake.
type Mistake = (u64, String);

/// Checks the names in an expression, and adds the calls that charge its budget.
struct Rewriter<'a> {
    env: &'a Env,
    variables: &'a [&'a str],
    /// The variables of the enclosing loops.
    bound: Vec<String>,
    reads: [usize; 4],
    patterns: Vec<Regex>,
    /// The fields that the clause selects, and its string literals with the ids of their nodes.
    fields: Vec<String>,
    texts: Vec<(u64, String)>,
}

impl<'a> Rewriter<'a> {
    fn new(env: &'a Env, variables: &'a [&'a str]) -> Self {
        let (bound, patterns, fields, texts) = Default::default();
        Self { env, variables, bound, reads: [0; 4], patterns, fields, texts }
    }

    /// Rewrites a clause. Also refuses a string that names a kind or type which no component can have, because a policy
    /// that forbids it would never be broken.
    fn rewrite_clause(&mut self, clause: &mut IdedExpr) -> Result<(), Mistake> {
        self.rewrite(clause)?;
        let fields = std::mem::take(&mut self.fields);
        let mut mistakes = self.texts.drain(..).filter_map(|(id, text)| {
            let (field, spelling) =
                correct_spelling(&text).filter(|(field, _)| fields.iter().any(|known| known == field))?;
            Some((id, format!("policies see the {field} {text} as {spelling}")))
        });
        mistakes.next().map_or(Ok(()), Err)
    }

    fn rewrite(&mut self, node: &mut IdedExpr) -> Result<(), Mistake> {
        if self.rewrite_within(node)? {
            wrap_in_call(CHARGE, node);
        }
        Ok(())
    }

    /// Rewrites the operands of a node. Returns `true` if the node reads a variable or a part of one.
    fn rewrite_within(&mut self, IdedExpr { id, expr }: &mut IdedExpr) -> Result<bool, Mistake> {
        match expr {
            Expr::Ident(name) => return self.is_variable(name).ok_or_else(|| (*id, self.unknown(name))),
            Expr::Select(select) => {
                self.fields.push(select.field.clone());
                return Ok(self.rewrite_within(&mut select.operand)? && !select.test);
            }
            Expr::Call(call) => match &mut call.args[..] {
                [container, index] if call.func_name == INDEX => {
                    return self.rewrite(index).and_then(|()| self.rewrite_within(container));
                }
                _ => self.rewrite_call(*id, call)?,
            },
            Expr::Comprehension(comprehension) => {
                [&mut comprehension.iter_range, &mut comprehension.accu_init]
                    .into_iter()
                    .try_for_each(|node| self.rewrite(node))?;
                self.bound.extend([comprehension.iter_var.clone(), comprehension.accu_var.clone()]);
                [&mut comprehension.loop_cond, &mut comprehension.loop_step, &mut comprehension.result]
                    .into_iter()
                    .try_for_each(|node| self.rewrite(node))?;
                self.bound.truncate(self.bound.len() - 2);
            }
            Expr::List(list) => list.elements.iter_mut().try_for_each(|node| self.rewrite(node))?,
            Expr::Map(map) => {
                for entry in &mut map.entries {
                    if let EntryExpr::MapEntry(entry) = &mut entry.expr {
                        [&mut entry.key, &mut entry.value].into_iter().try_for_each(|node| self.rewrite(node))?;
                    }
                }
            }
            Expr::Literal(LiteralValue::String(text)) => self.texts.push((*id, (**text).to_owned())),
            Expr::Literal(_) => {}
            Expr::Struct(_) | Expr::Unspecified => return Err((*id, "there is no such type".to_owned())),
        }
        Ok(false)
    }

    fn rewrite_call(&mut self, id: u64, call: &mut CallExpr) -> Result<(), Mistake> {
        call.target
            .iter_mut()
            .map(|target| &mut **target)
            .chain(&mut call.args)
            .try_for_each(|node| self.rewrite(node))?;
        let name = &*call.func_name;
        if STRING_FUNCTIONS.contains(&name)
            && let Some(target) = &mut call.target
        {
            // `split` can turn each byte into a value, so the bytes are charged before the call.
            wrap_in_call(CHARGE_BYTES, target);
            return Ok(());
        }
        if name != "matches" {
            let is_operator = !name.starts_with(|first: char| first.is_ascii_alphabetic());
            let is_known = |name: &str| self.env.function(name).is_some();
            let exists =
                is_operator || name == COMPARE_VERSIONS || is_known(name) || is_known(&format!("optional.{name}"));
            return if exists { Ok(()) } else { Err((id, format!("there is no function {name}"))) };
        }
        call.args.splice(..0, call.target.take().map(|target| *target));
        let [_, IdedExpr { id, expr: Expr::Literal(literal @ LiteralValue::String(_)) }] = &mut call.args[..] else {
            return Err((id, "the pattern of matches must be a text in quotes".to_owned()));
        };
        let index = LiteralValue::Int(CelInt::from(i64::try_from(self.patterns.len()).unwrap_or(i64::MAX)));
        if let LiteralValue::String(pattern) = std::mem::replace(literal, index) {
            let mut builder = RegexBuilder::new(&pattern);
            let compiled = builder.unicode(false).size_limit(PATTERN_BYTES_MAX).build();
            self.patterns.push(compiled.map_err(|_| (*id, "the pattern is not valid, or too large".to_owned()))?);
        }
        MATCHES.clone_into(&mut call.func_name);
        Ok(())
    }

    /// Returns whether a name stands for data that has to be charged; `None` if it is unknown.
    fn is_variable(&mut self, name: &str) -> Option<bool> {
        if self.bound.iter().any(|bound| bound == name) {
            // The accumulator of a macro, whose name starts with `@`, holds only values that were charged already.
            return Some(!name.starts_with('@'));
        }
        let Some(index) = self.variables.iter().position(|variable| *variable == name) else {
            return TYPES.split(' ').any(|type_name| type_name == name).then_some(false);
        };
        self.reads[index] += 1;
        Some(true)
    }

    fn unknown(&self, name: &str) -> String {
        format!("there is no variable {name}; this expression sees {}", self.variables.join(", "))
    }
}
