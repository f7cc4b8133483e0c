//! Reads and merges the files that policies judge, away from the threads that serve agents.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::policies::Violation;
use ampora_base::tasks::heavy;
use ampora_collector::composition::{Composition, CompositionError, Layer};
use ampora_collector::parts::MergeError;
use ampora_fleet::records::{Group, Policy};
use ampora_ids::ConfigHash;
use ampora_policy::{Facts, Files as Judged, Judge};
use ampora_proto::config::Files;
use ampora_redact::REPLACEMENT;

use crate::possible::Step;
use crate::versions::read_files;
use crate::{Bodies, ChangeError, hidden};

/// The maximum total size of the combinations that one reader judges.
const JUDGED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// All that is judged of one group.
pub(super) struct Dossier {
    pub(super) facts: Facts,
    /// Each step with whether members make it.
    steps: Vec<(Step, bool)>,
    /// The files that stand for all steps that are missing.
    gap: Judged,
}

impl Dossier {
    pub(super) fn new(facts: Facts) -> Self {
        Self { facts, steps: Vec::new(), gap: Judged::None }
    }

    /// Adds steps, which are `None` if there are too many. `in_use` has the layers that members get.
    pub(super) fn add(&mut self, steps: Option<Vec<Step>>, in_use: &[Vec<Layer>]) {
        let Some(steps) = steps else {
            self.gap = Judged::too_many();
            return;
        };
        let hashes = |layers: &[Layer]| Vec::from_iter(layers.iter().map(|layer| layer.source.hash));
        let in_use: BTreeSet<_> = in_use.iter().map(|layers| hashes(layers)).collect();
        self.steps.extend(steps.into_iter().map(|step| {
            let is_made = in_use.contains(&hashes(&step.wanted));
            (step, is_made)
        }));
    }
}

/// Judges groups one after another, within one budget.
pub(super) struct Reader<'a> {
    bodies: &'a dyn Bodies,
    new_files: &'a BTreeMap<ConfigHash, Files>,
    policies: Vec<Arc<Policy>>,
    /// The judge is away while it works on another thread.
    judge: Option<Judge>,
    /// Whether the result must not depend on secrets or on the values of variables.
    hides_secrets: bool,
    bytes_left: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        bodies: &'a dyn Bodies,
        new_files: &'a BTreeMap<ConfigHash, Files>,
        policies: Vec<Arc<Policy>>,
        hides_secrets: bool,
    ) -> Self {
        Self { bodies, new_files, policies, judge: None, hides_secrets, bytes_left: JUDGED_BYTES_MAX }
    }

    /// Returns `true` if some policy belongs to the team of a group, or to none.
    pub(super) fn reaches(&self, group: &Group) -> bool {
        self.policies.iter().any(|policy| policy.reaches(group))
    }

    /// Returns one violation for each policy that the group breaks.
    pub(super) async fn judge(&mut self, mut dossier: Dossier) -> Result<Vec<Violation>, ChangeError> {
        if self.policies.is_empty() {
            return Ok(Vec::new());
        }
        let mut read = BTreeMap::new();
        let mut is_disguised = false;
        let layers =
            dossier.steps.iter_mut().flat_map(|(step, _)| step.had.iter_mut().flatten().chain(&mut step.wanted));
        for layer in Vec::from_iter(layers) {
            if let Entry::Vacant(vacant) = read.entry(layer.source.template) {
                let files = self.files(layer.source.template).await?;
                let is_redacted = || files.iter().any(|file| String::from_utf8_lossy(&file.body).contains(REPLACEMENT));
                is_disguised |= self.hides_secrets && is_redacted();
                vacant.insert(files);
            }
            if self.hides_secrets {
                is_disguised |= !layer.variables.is_empty();
                layer.variables = hidden::variables(&layer.variables);
            }
        }
        let size = |layer: &Layer| read.get(&layer.source.template).into_iter().flatten().map(|file| file.body.len());
        match self.bytes_left.checked_sub(dossier.steps.iter().flat_map(|(step, _)| &step.wanted).flat_map(size).sum())
        {
            Some(rest) => self.bytes_left = rest,
            None => {
                let gap =
                    format!("the combinations of the judged groups have more than {JUDGED_BYTES_MAX} bytes in total");
                dossier.steps = Vec::new();
                dossier.gap = Judged::Unknown(gap);
            }
        }
        let judge = self.judge.take().unwrap_or_else(|| Judge::new(self.policies.iter().cloned()));
        let task = heavy(move || (run(&judge, dossier, &read), judge));
        let (mut found, judge) = task.await.map_err(ChangeError::unchecked)?;
        self.judge = Some(judge);
        if is_disguised {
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

fn run(judge: &Judge, Dossier { facts, steps, gap }: Dossier, read: &BTreeMap<ConfigHash, Files>) -> Vec<Violation> {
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
    let mut case = judge.case(&facts);
    case.judge(&gap, || Judged::None, true);
    for (Step { had, wanted }, is_made) in steps {
        if !case.is_decided() {
            case.judge(&merge(wanted), || had.map_or(Judged::None, merge), is_made);
        }
    }
    case.violations()
}
