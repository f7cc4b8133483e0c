//! Lists the reported labels on which the group of an agent, its kind, its stage and its files depend.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_packaging::PLATFORM_ATTRIBUTE;

use crate::records::{KIND_KEYS, Stage};
use crate::selector::{Field, Key};
use crate::state::Fleet;

impl Fleet {
    /// Returns the keys of the reported labels that decide an agent's kind, or that a selector or a file reads in the
    /// groups that admit a team. Visits every group.
    pub fn deciding_labels(&self, team: Option<&Arc<str>>) -> BTreeSet<Arc<str>> {
        let mut keys = BTreeSet::from(KIND_KEYS.map(Arc::from));
        for group in self.groups.values().filter(|group| group.admits(team)) {
            let specs = || group.assigned.iter().chain(&group.settled).chain(&group.previous);
            let parts =
                || specs().flat_map(|spec| spec.parts()).chain(group.temporary.iter().map(|temporary| &temporary.part));
            let bases = specs().flat_map(|spec| &spec.recipe).map(|recipe| &recipe.base);
            let filled_in = bases.chain(parts().map(|part| &part.source)).flat_map(|source| &source.labels);
            keys.extend(filled_in.map(|label| Arc::clone(&label.key)));

            keys.extend(specs().find_map(|spec| spec.collector()).map(|_| PLATFORM_ATTRIBUTE.into()));
            let plans = self.open_rollout(&group.name).and_then(|open| open.staged_plan());
            let stages = plans.into_iter().chain(group.plan.as_deref()).flat_map(|plan| &plan.stages);
            let selectors = parts().flat_map(|part| &part.selector).chain(stages.filter_map(Stage::selector));
            for term in selectors.chain([&group.selector]).flat_map(|selector| selector.expr().terms()) {
                match &term.key {
                    Key::Label(key) | Key::Reported(key) => keys.extend([Arc::clone(key)]),
                    Key::Field(Field::Name) => keys.extend(["host.name", "service.instance.id"].map(Arc::from)),
                    Key::Field(Field::AgentVersion) => keys.extend(["service.version".into()]),
                    Key::Field(Field::AgentType) | Key::Server(_) => {}
                }
            }
        }
        keys
    }
}
