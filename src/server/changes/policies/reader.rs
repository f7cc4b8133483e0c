//! Reads and merges the files on which policies are evaluated. The work runs outside the threads that serve agents.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use ampora_api_types::policies::Violation;
use ampora_base::tasks::heavy_cancellable;
use ampora_collector::composition::{Composition, CompositionError, Layer};
use ampora_collector::parts::MergeError;
use ampora_fleet::records::{Group, Policy};
use ampora_ids::ConfigHash;
use ampora_policy::{Files as Judged, GroupFacts, PolicyEvaluator};
use ampora_proto::config::Files;
use ampora_redact::REPLACEMENT;

use crate::possible::LayerChange;
use crate::versions::read_files;
use crate::{Bodies, ChangeError, hidden};

/// The maximum total size of the combinations that one reader evaluates for the groups of one team.
const JUDGED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The input for evaluating policies on one group.
pub(super) struct PolicyInput {
    pub(super) facts: GroupFacts,
    steps: Vec<LayerChange>,
    /// What is evaluated in place of the steps that were left out because of a limit.
    fallback: Judged,
}

impl PolicyInput {
    pub(super) fn new(facts: GroupFacts) -> Self {
        Self { facts, steps: Vec::new(), fallback: Judged::None }
    }

    /// Returns `true` if any steps were added, or too many.
    pub(super) fn has_files(&self) -> bool {
        !self.steps.is_empty() || !matches!(self.fallback, Judged::None)
    }

    /// Adds steps, which are `None` if there are too many.
    pub(super) fn add(&mut self, steps: Option<Vec<LayerChange>>) {
        match steps {
            Some(steps) => self.steps.extend(steps),
            None => self.fallback = Judged::too_many(),
        }
    }
}

/// Evaluates the policies on one group after another, within a shared size limit.
pub(super) struct Reader<'a> {
    bodies: &'a dyn Bodies,
    new_files: &'a BTreeMap<ConfigHash, Files>,
    policies: Vec<Arc<Policy>>,
    /// `None` before the first evaluation, and while the evaluator has been moved to a worker thread.
    evaluator: Option<PolicyEvaluator>,
    /// Whether the result must not depend on secrets or on the values of variables.
    hides_secrets: bool,
    /// The rest of [`JUDGED_BYTES_MAX`], by team.
    bytes_left: BTreeMap<Option<Arc<str>>, usize>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        bodies: &'a dyn Bodies,
        new_files: &'a BTreeMap<ConfigHash, Files>,
        policies: Vec<Arc<Policy>>,
        hides_secrets: bool,
    ) -> Self {
        Self { bodies, new_files, policies, evaluator: None, hides_secrets, bytes_left: BTreeMap::new() }
    }

    /// Returns `true` if some policy belongs to the team of a group, or to none.
    pub(super) fn reaches(&self, group: &Group) -> bool {
        self.policies.iter().any(|policy| policy.reaches(group))
    }

    /// Returns one violation for each policy that the group breaks.
    pub(super) async fn evaluate(&mut self, mut input: PolicyInput) -> Result<Vec<Violation>, ChangeError> {
        if self.policies.is_empty() {
            return Ok(Vec::new());
        }
        let mut read = BTreeMap::new();
        let mut has_hidden_values = false;
        let layers = input.steps.iter_mut().flat_map(|step| step.had.iter_mut().flatten().chain(&mut step.wanted));
        for layer in Vec::from_iter(layers) {
            if let Entry::Vacant(vacant) = read.entry(layer.source.template) {
                let files = self.files(layer.source.template).await?;
                let is_redacted = || files.iter().any(|file| String::from_utf8_lossy(&file.body).contains(REPLACEMENT));
                has_hidden_values |= self.hides_secrets && is_redacted();
                vacant.insert(files);
            }
            if self.hides_secrets {
                has_hidden_values |= !layer.variables.is_empty();
                layer.variables = hidden::variables(&layer.variables);
            }
        }
        let size = |layer: &Layer| read.get(&layer.source.template).into_iter().flatten().map(|file| file.body.len());
        let bytes_left = self.bytes_left.entry(input.facts.team.clone()).or_insert(JUDGED_BYTES_MAX);
        match bytes_left.checked_sub(input.steps.iter().flat_map(|step| &step.wanted).flat_map(size).sum()) {
            Some(rest) => *bytes_left = rest,
            None => {
                let reason =
                    format!("the combinations of the judged groups have more than {JUDGED_BYTES_MAX} bytes in total");
                input.steps = Vec::new();
                input.fallback = Judged::Unknown(reason);
            }
        }
        let evaluator = self.evaluator.take().unwrap_or_else(|| PolicyEvaluator::new(self.policies.iter().cloned()));
        let task = heavy_cancellable(move |is_cancelled| (run(&evaluator, input, &read, is_cancelled), evaluator));
        let (mut found, evaluator) = task.await.map_err(ChangeError::check_failed)?;
        self.evaluator = Some(evaluator);
        if has_hidden_values {
            for violation in &mut found {
                violation.denies = false;
                violation.error = Some("some values are hidden from viewers".to_owned());
            }
        }
        Ok(found)
    }

    async fn files(&self, hash: ConfigHash) -> Result<Files, ChangeError> {
        let files = match self.new_files.get(&hash) {
            Some(files) => files.clone(),
            None => read_files(self.bodies, hash).await?,
        };
        if self.hides_secrets { hidden::files(files).await } else { Ok(files) }
    }
}

fn run(
    evaluator: &PolicyEvaluator,
    PolicyInput { facts, steps, fallback }: PolicyInput,
    read: &BTreeMap<ConfigHash, Files>,
    is_cancelled: &dyn Fn() -> bool,
) -> Vec<Violation> {
    let merge = |layers: Vec<Layer>| {
        let with_files = |layer: Layer| (read.get(&layer.source.template).cloned().unwrap_or_default(), layer);
        match Composition::new(&Vec::from_iter(layers.into_iter().map(with_files).map(|(files, layer)| (layer, files))))
        {
            Ok(composition) => Judged::Merged(composition.into_merged()),
            // No agent is offered parts that conflict.
            Err(CompositionError::Merge(MergeError::Conflict { .. })) => Judged::None,
            Err(error) => Judged::Unknown(error.to_string()),
        }
    };
    let mut case = evaluator.case(&facts);
    case.evaluate(&fallback, || Judged::None);
    for LayerChange { had, wanted } in steps {
        if case.is_decided() || is_cancelled() {
            break;
        }
        case.evaluate(&merge(wanted), || had.map_or(Judged::None, merge));
    }
    case.violations()
}
