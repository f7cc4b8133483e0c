//! Regions: the links to other clusters, and the rollouts that those clusters start here.

pub(crate) mod change_region;
