//! Evaluates a clause on the entries of one collector's files, or on some of them.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::mem::discriminant;
use std::rc::Rc;

use ampora_collector::inventory::{Entry, Inventory};
use serde_json::Value;

use crate::budget::TOO_COSTLY;
use crate::expression::{Clause, Expression, Variables, Verdict};
use crate::values::{Data, data, list, size};

/// The CEL variables that depend on files.
#[derive(Clone, Copy, Default)]
pub(crate) struct FileValues<'a> {
    pub(crate) components: Option<&'a Data>,
    pub(crate) config: Option<&'a Data>,
}

/// A component with its cached verdicts. Most combinations of a group's parts have the same components.
struct Component {
    entry: Entry,
    value: Value,
    /// A list with only this component.
    alone: Data,
    /// The verdicts on `alone`.
    verdicts: RefCell<BTreeMap<ClauseId, Verdict>>,
}

/// The CEL variables that do not depend on files, and a cache of the components that were evaluated with them.
pub(crate) struct GroupContext {
    group: Option<Data>,
    change: Option<Data>,
    components: RefCell<BTreeMap<Vec<String>, Vec<Rc<Component>>>>,
}

/// The most *forms* of one component, which have the same ID and different settings, that are cached.
const FORMS_MAX: usize = 16;

impl GroupContext {
    pub(crate) fn new(group: Option<&Value>, change: Option<&Value>) -> Self {
        Self { group: group.map(data), change: change.map(data), components: RefCell::default() }
    }

    /// Returns `true` if a clause reads a variable that is not given.
    pub(crate) fn lacks_input_of(&self, clause: &Clause) -> bool {
        clause.reads("group") && self.group.is_none() || clause.reads("change") && self.change.is_none()
    }

    /// Evaluates a clause with these values of `components` and `config`.
    pub(crate) fn evaluate(&self, expression: &Expression, clause: &Clause, files: FileValues<'_>) -> Verdict {
        let all = [self.group.as_ref(), self.change.as_ref(), files.components, files.config];
        expression.evaluate(clause, &Variables(all.map(|variable| variable.map(|value| &**value))))
    }

    /// Evaluates a clause as if `component` were the only component. The verdict is not cached.
    pub(crate) fn evaluate_with(&self, expression: &Expression, clause: &Clause, component: Value) -> Verdict {
        let alone = data(&Value::Array(vec![component]));
        self.evaluate(expression, clause, FileValues { components: Some(&alone), config: None })
    }

    fn component(&self, entry: &Entry) -> Option<Rc<Component>> {
        let mut known = self.components.borrow_mut();
        if let Some(same) = known.get(&entry.path).and_then(|forms| forms.iter().find(|form| form.entry.is_like(entry)))
        {
            return Some(Rc::clone(same));
        }
        let value = entry.component()?;
        let alone = list(vec![data(&value)]);
        let component = Rc::new(Component { entry: entry.clone(), value, alone, verdicts: RefCell::default() });
        let forms = known.entry(entry.path.clone()).or_default();
        forms.extend((forms.len() < FORMS_MAX).then(|| Rc::clone(&component)));
        Some(component)
    }
}

/// The index of a policy, and that of a clause within it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClauseId {
    pub(crate) policy: usize,
    pub(crate) clause: usize,
}

/// One clause of one policy.
#[derive(Clone, Copy)]
pub(crate) struct PolicyClause<'a> {
    pub(crate) id: ClauseId,
    pub(crate) expression: &'a Expression,
    pub(crate) clause: &'a Clause,
}

/// Some entries of an inventory. Their values are built when a clause first reads them.
pub(crate) struct Scope<'a> {
    pub(crate) setting: &'a GroupContext,
    pub(crate) inventory: &'a Inventory,
    entries: Vec<&'a Entry>,
    components: OnceCell<Vec<Rc<Component>>>,
    list: OnceCell<Data>,
    config: OnceCell<Data>,
}

impl<'a> Scope<'a> {
    fn new(setting: &'a GroupContext, inventory: &'a Inventory, entries: Vec<&'a Entry>) -> Self {
        let (components, list, config) = Default::default();
        Self { setting, inventory, entries, components, list, config }
    }

    pub(crate) fn whole(setting: &'a GroupContext, inventory: &'a Inventory) -> Self {
        Self::new(setting, inventory, inventory.entries.iter().collect())
    }

    /// Returns the scope in which the files have only these entries.
    pub(crate) fn only<'b>(&self, entries: Vec<&'b Entry>) -> Scope<'b>
    where
        'a: 'b,
    {
        Scope::new(self.setting, self.inventory, entries)
    }

    /// Returns the [`size`] of the files in this scope.
    pub(crate) fn size(&self) -> usize {
        size(&**self.config())
    }

    fn config(&self) -> &Data {
        self.config.get_or_init(|| data(&self.inventory.config(self.entries.iter().copied())))
    }

    /// Returns `true` if these entries break a clause, and their verdict is of another kind than `empty_verdict`, the
    /// verdict on files without any entry.
    pub(crate) fn breaks_by_itself(&self, test: PolicyClause<'_>, empty_verdict: &Verdict) -> bool {
        let verdict = self.evaluate(test);
        verdict != Verdict::Holds && discriminant(&verdict) != discriminant(empty_verdict)
    }

    pub(crate) fn evaluate(&self, PolicyClause { id, expression, clause }: PolicyClause<'_>) -> Verdict {
        if clause.reads("components") && !self.inventory.knows_components {
            return Verdict::Failed("a reference or a malformed list decides which components are in use".to_owned());
        }
        // Even cached verdicts take time for each entry.
        if !expression.budget.begin_evaluation(self.entries.len()) {
            return Verdict::Failed(TOO_COSTLY.to_owned());
        }
        let components = || {
            let defined = self.entries.iter().filter(|entry| entry.is_component());
            self.components.get_or_init(|| defined.filter_map(|entry| self.setting.component(entry)).collect())
        };
        if clause.is_per_component {
            let verdicts = components().iter().map(|component| {
                let files = FileValues { components: Some(&component.alone), config: None };
                let evaluate = || self.setting.evaluate(expression, clause, files);
                component.verdicts.borrow_mut().entry(id).or_insert_with(evaluate).clone()
            });
            // As in CEL, a false result absorbs errors.
            let negative = verdicts.filter(|verdict| *verdict != Verdict::Holds);
            return negative.min_by_key(|verdict| *verdict != Verdict::Broken).unwrap_or(Verdict::Holds);
        }
        let all = || list(components().iter().map(|component| data(&component.value)).collect());
        let list = clause.reads("components").then(|| self.list.get_or_init(all));
        let config = clause.reads("config").then(|| self.config());
        self.setting.evaluate(expression, clause, FileValues { components: list, config })
    }
}
