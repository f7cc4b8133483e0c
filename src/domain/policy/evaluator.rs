//! Finds the policies that a group breaks, and tells new violations from existing ones.
//!
//! An *inventory* is the configuration of one collector. Its *entries* are the components, the pipelines and the other
//! settings of `service`.

use std::cell::{LazyCell, OnceCell};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use ampora_api_types::checks::Severity;
use ampora_api_types::policies::Violation;
use ampora_collector::files::{check_files, is_valid_after_merge};
use ampora_collector::inventory::{self, Entry, Inventory};
use ampora_collector::parts::{Merged, Origin};
use ampora_collector::yaml::SyntaxError;
use ampora_fleet::records::{Policy, PolicyMode};
use ampora_fleet::selector::Selector;
use serde_json::Value;

use crate::blame::{Cause, blame};
use crate::budget::{Budget, TOO_COSTLY};
use crate::expression::{Expression, Verdict};
use crate::scope::{ClauseId, FileValues, GroupContext, PolicyClause, Scope};
use crate::{change_value, mode_name};

/// Evaluates a set of policies. Each is parsed on first use, and has one evaluation budget for all groups.
pub struct PolicyEvaluator {
    rules: Vec<Rule>,
}

struct Rule {
    policy: Arc<Policy>,
    /// The condition, and the expression that selects the groups. Parsing can fail if another version of Ampora has
    /// stored the policy.
    parsed: OnceLock<Result<(Expression, Option<Expression>), String>>,
}

/// The facts about a group apart from its files.
#[derive(Clone, Debug, Default)]
pub struct GroupFacts {
    /// The name of the group.
    pub name: Arc<str>,
    /// The group's team. Its policies apply in addition to those without a team.
    pub team: Option<Arc<str>>,
    /// The variable `group`. Without it, the conditions that read it are left out.
    pub group: Option<Value>,
    /// The variable `change`. Without it, the conditions that read it are left out.
    pub change: Option<Value>,
    /// The variable `group` before the change. Without it, every violation is new.
    pub earlier: Option<Value>,
    /// Whether the change leaves all files as they are. Files that cannot be evaluated are then no new violation.
    pub keeps_files: bool,
}

/// The files that some members of a group get.
#[derive(Clone, Debug)]
pub enum Files {
    /// The group has no configuration, so the conditions that read files are left out.
    None,
    /// The files cannot be judged, for this reason.
    Unknown(String),
    /// The files, with their variables filled in.
    Merged(Merged),
}

/// The evaluation of all policies on one group. It collects the violations of each combination of parts.
pub struct GroupEvaluation<'a> {
    name: Arc<str>,
    setting: GroupContext,
    earlier: Option<GroupContext>,
    keeps_files: bool,
    /// Whether the group gets another collector. Violations of policies that mention `collector` then count as new.
    has_new_collector: bool,
    applying: Vec<ApplyingPolicy<'a>>,
    /// One violation for each broken policy, by the policy's index. A new violation replaces an existing one.
    found: BTreeMap<usize, FoundViolation>,
    /// The names of the policies that read a variable which is not given.
    pub unjudged: Vec<Arc<str>>,
}

/// A policy that selects the group.
struct ApplyingPolicy<'a> {
    /// The index in `PolicyEvaluator::rules`.
    number: usize,
    policy: &'a Policy,
    expression: &'a Expression,
    /// Whether the policy also applied before the change. Otherwise every violation is new.
    applied_before: bool,
}

struct FoundViolation {
    is_new: bool,
    violation: Violation,
}

/// The inventories of some files, or the reason why they have none.
type Inventories = Result<Vec<Inventory>, String>;

impl Files {
    /// The files of a group whose parts allow too many combinations.
    #[must_use]
    pub fn too_many() -> Self {
        let max = Selector::SETS_MAX;
        Self::Unknown(format!(
            "the parts allow more than {max} combinations; give them selectors that exclude each other"
        ))
    }

    fn read(&self) -> Inventories {
        match self {
            Self::None => Ok(Vec::new()),
            Self::Unknown(reason) => Err(reason.clone()),
            Self::Merged(merged) => inventory::of(&merged.files)
                .ok_or_else(|| "the files are not a collector's, or are ambiguous".to_owned()),
        }
    }

    /// Returns `true` if no collector starts with these files, because they need another part.
    fn are_incomplete(&self) -> bool {
        let Self::Merged(merged) = self else { return false };
        let findings = check_files(&merged.files).report.findings;
        findings.iter().any(|finding| {
            !is_valid_after_merge(finding) && (finding.severity == Severity::Error || finding.rule == "missing_setting")
        })
    }
}

impl PolicyEvaluator {
    /// Creates an evaluator without parsing the policies yet.
    pub fn new(policies: impl IntoIterator<Item = Arc<Policy>>) -> Self {
        Self { rules: policies.into_iter().map(|policy| Rule { policy, parsed: OnceLock::new() }).collect() }
    }

    /// Begins the evaluation of a group, and selects the policies that apply to it.
    #[must_use]
    pub fn case(&self, facts: &GroupFacts) -> GroupEvaluation<'_> {
        let no_change = change_value(0, Some(Default::default()));
        let mut case = GroupEvaluation {
            name: Arc::clone(&facts.name),
            setting: GroupContext::new(facts.group.as_ref(), facts.change.as_ref()),
            earlier: facts.earlier.as_ref().map(|group| GroupContext::new(Some(group), Some(&no_change))),
            keeps_files: facts.keeps_files,
            has_new_collector: facts
                .earlier
                .as_ref()
                .zip(facts.group.as_ref())
                .is_some_and(|(old, new)| old["collector"] != new["collector"]),
            applying: Vec::new(),
            found: BTreeMap::new(),
            unjudged: Vec::new(),
        };
        let is_for_team = |(_, rule): &(usize, &Rule)| rule.policy.team.is_none() || rule.policy.team == facts.team;
        for (number, Rule { policy, parsed }) in self.rules.iter().enumerate().filter(is_for_team) {
            let parse = || {
                let budget = Arc::new(Budget::new(policy.team.as_deref()));
                Ok((
                    Expression::of_policy(&policy.expression, Arc::clone(&budget))?,
                    policy.groups.as_deref().map(|groups| Expression::of_groups(groups, budget)).transpose()?,
                ))
            };
            match parsed.get_or_init(|| parse().map_err(|error: SyntaxError| error.to_string())) {
                Ok((expression, groups)) => case.add_policy(number, policy, expression, groups.as_ref()),
                Err(reason) => case.record(number, policy, true, &Verdict::Failed(reason.clone()), None),
            }
        }
        case
    }
}

impl<'a> GroupEvaluation<'a> {
    fn add_policy(
        &mut self,
        number: usize,
        policy: &'a Policy,
        expression: &'a Expression,
        groups: Option<&Expression>,
    ) {
        expression.budget.begin_group();
        let selects = |setting: &GroupContext| {
            let verdicts = groups.iter().flat_map(|expression| {
                expression.clauses.iter().map(|clause| setting.evaluate(expression, clause, FileValues::default()))
            });
            verdicts
                .filter(|verdict| *verdict != Verdict::Holds)
                .min_by_key(|verdict| *verdict != Verdict::Broken)
                .unwrap_or(Verdict::Holds)
        };
        let lacks_input =
            |expression: &Expression| expression.clauses.iter().any(|clause| self.setting.lacks_input_of(clause));
        let cannot_select = groups.is_some_and(lacks_input);
        let selection = if cannot_select { Verdict::Broken } else { selects(&self.setting) };
        if cannot_select || selection == Verdict::Holds && lacks_input(expression) {
            self.unjudged.push(Arc::clone(&policy.name));
        }
        match selection {
            Verdict::Broken => {}
            Verdict::Failed(_) => self.record(number, policy, true, &selection, None),
            Verdict::Holds => {
                let applied = self.earlier.as_ref().is_some_and(|earlier| selects(earlier) == Verdict::Holds);
                let is_judged_anew = self.has_new_collector && policy.expression.contains("collector");
                let applied_before = applied && !is_judged_anew;
                self.applying.push(ApplyingPolicy { number, policy, expression, applied_before });
            }
        }
    }

    /// Returns `true` if judging further files cannot change the result.
    #[must_use]
    pub fn is_decided(&self) -> bool {
        self.applying.iter().all(|applying| self.found.get(&applying.number).is_some_and(|found| found.is_new))
    }

    /// Evaluates the files of one combination of parts. `old_files` returns the files that the same members have before
    /// the change.
    pub fn evaluate(&mut self, files: &Files, old_files: impl FnOnce() -> Files) {
        // Incomplete files may never have run, so their violations count as new once the files are complete.
        let baseline = || Some(old_files()).filter(|old| !old.are_incomplete() || files.are_incomplete());
        let new = LazyCell::new(|| files.read());
        let old = LazyCell::new(|| baseline().unwrap_or(Files::None).read());
        let scopes = LazyCell::new(|| {
            Vec::from_iter(
                new.iter().flatten().map(|inventory| (Scope::whole(&self.setting, inventory), OnceCell::new())),
            )
        });
        let mut broken = Vec::new();
        for &ApplyingPolicy { number, policy, expression, applied_before } in &self.applying {
            // Finding the line is costly, so do it only for a policy's first violation, and for its first new one.
            let mut known_is_new = self.found.get(&number).map(|found| found.is_new);
            if known_is_new == Some(true) {
                continue;
            }
            let earlier = if applied_before { self.earlier.as_ref() } else { None };
            for (index, clause) in
                expression.clauses.iter().enumerate().filter(|(_, clause)| !self.setting.lacks_input_of(clause))
            {
                let test = PolicyClause { id: ClauseId { policy: number, clause: index }, expression, clause };
                let mut note = |is_new, verdict, blame: &dyn Fn() -> Option<Cause>| {
                    if known_is_new < Some(is_new) && !expression.budget.is_exceeded() {
                        known_is_new = Some(is_new);
                        broken.push((number, policy, is_new, verdict, blame()));
                    }
                };
                if !clause.reads_files() {
                    let [verdict, before] = [Some(&self.setting), earlier]
                        .map(|setting| Some(setting?.evaluate(expression, clause, FileValues::default())));
                    if let Some(verdict) = verdict.filter(|verdict| *verdict != Verdict::Holds) {
                        note(before.is_none_or(|before| before == Verdict::Holds), verdict, &|| None);
                    }
                } else if let Err(reason) = &*new {
                    note(earlier.is_none() || !self.keeps_files, Verdict::Failed(reason.clone()), &|| None);
                } else {
                    for (scope, difference) in &*scopes {
                        let verdict = scope.evaluate(test);
                        if verdict == Verdict::Holds {
                            continue;
                        }
                        let difference = earlier.and_then(|earlier| {
                            let old = old.iter().flatten().find(|old| old.name == scope.inventory.name)?;
                            Some(difference.get_or_init(|| Difference::new(Scope::whole(earlier, old), scope)))
                        });
                        match difference {
                            Some(difference) => note(difference.newly_breaks(test), verdict, &|| {
                                blame(test, scope, &difference.suspects)
                            }),
                            None => {
                                note(true, verdict, &|| blame(test, scope, &Vec::from_iter(&scope.inventory.entries)))
                            }
                        }
                    }
                }
            }
            // The evaluations that were cut short might have found a new violation.
            if expression.budget.is_exceeded() && known_is_new != Some(true) {
                broken.push((number, policy, true, Verdict::Failed(TOO_COSTLY.to_owned()), None));
            }
        }
        drop(scopes);
        for (number, policy, is_new, mut verdict, cause) in broken {
            if verdict == Verdict::Broken
                && let Some(Cause { unknown: Some(unknown), .. }) = cause
            {
                verdict = Verdict::Failed(unknown.to_owned());
            }
            let origin =
                if let Files::Merged(merged) = files { cause.map(|cause| merged.origin(&cause.place)) } else { None };
            self.record(number, policy, is_new, &verdict, origin);
        }
    }

    fn record(&mut self, number: usize, policy: &Policy, is_new: bool, verdict: &Verdict, origin: Option<Origin>) {
        let violation = Violation {
            name: Arc::clone(&policy.name),
            mode: mode_name(policy.mode),
            group: Arc::clone(&self.name),
            message: ampora_redact::arc_str(&policy.message),
            denies: is_new && policy.mode == PolicyMode::Deny,
            line: origin.as_ref().map(|origin| origin.line),
            file: origin.as_ref().map(|origin| ampora_redact::arc_str(&origin.file)),
            source: origin.map(|origin| origin.source),
            error: if let Verdict::Failed(reason) = verdict { Some(reason.clone()) } else { None },
        };
        self.found.insert(number, FoundViolation { is_new, violation });
    }

    /// Returns one violation for each policy that the group breaks: a new one, if there is any.
    #[must_use]
    pub fn violations(self) -> Vec<Violation> {
        self.found.into_values().map(|found| found.violation).collect()
    }
}

/// The difference between one collector's files before and after the change. All clauses share it, so that its values
/// are built only once.
struct Difference<'a> {
    old: Scope<'a>,
    /// The new files with only their changed entries.
    changed: Scope<'a>,
    /// The new files without any entry.
    empty: Scope<'a>,
    /// Whether entries have changed in files whose components are not all known.
    is_opaque: bool,
    /// All entries of the new files, changed ones first.
    suspects: Vec<&'a Entry>,
}

impl<'a> Difference<'a> {
    fn new(old: Scope<'a>, new: &Scope<'a>) -> Self {
        let by_path: BTreeMap<_, _> = old.inventory.entries.iter().map(|entry| (&entry.path, entry)).collect();
        let is_kept = |entry: &&Entry| by_path.get(&entry.path).is_some_and(|old| old.is_like(entry));
        let (kept, changed): (Vec<_>, Vec<_>) = new.inventory.entries.iter().partition(is_kept);
        Self {
            old,
            changed: new.only(changed.clone()),
            empty: new.only(Vec::new()),
            is_opaque: !new.inventory.knows_components && !changed.is_empty(),
            suspects: [changed, kept].concat(),
        }
    }

    /// Returns `true` if the violation of a clause by the new files is a new one.
    fn newly_breaks(&self, test: PolicyClause<'_>) -> bool {
        self.is_opaque
            || self.old.evaluate(test) == Verdict::Holds
            || self.changed.breaks_by_itself(test, &self.empty.evaluate(test))
    }
}
