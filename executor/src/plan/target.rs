//! Positions of steps, clusters and adapters in the plan. Each has a type of its own, so that an
//! adapter's position cannot be used to look up a cluster.

use std::ops::{Index, IndexMut};

use typed_index_collections::TiVec;

/// Position of a step in the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct StepIx(pub(crate) u32);

/// Position of a cluster in the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ClusterIx(pub(crate) u16);

/// Position of an adapter's address among those of the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct AdapterIx(u16);

/// Maximum number of clusters and adapter addresses, together, in one plan.
pub(crate) const MAX_TARGETS: usize = u16::MAX as usize;

macro_rules! positions {
    ($($position:ident of $number:ty),+) => {$(
        impl From<usize> for $position {
            /// Panics if the position does not fit. `intake` keeps plans far below that size.
            fn from(position: usize) -> Self {
                Self(<$number>::try_from(position).expect("plans are bounded"))
            }
        }

        impl From<$position> for usize {
            fn from(position: $position) -> Self {
                position.0 as usize
            }
        }
    )+};
}

positions!(StepIx of u32, ClusterIx of u16, AdapterIx of u16);

/// One value per step, in the plan's order.
pub(crate) type Steps<T> = TiVec<StepIx, T>;
/// One value per cluster, in the plan's order.
pub(crate) type Clusters<T> = TiVec<ClusterIx, T>;
/// One value per adapter address, in the plan's order.
pub(crate) type PerAdapter<T> = TiVec<AdapterIx, T>;

/// Cluster or adapter address where a step is carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Target {
    Cluster(ClusterIx),
    Adapter(AdapterIx),
}

impl Target {
    /// Returns the cluster; `None` for an adapter.
    pub(crate) fn cluster(self) -> Option<ClusterIx> {
        if let Self::Cluster(cluster) = self { Some(cluster) } else { None }
    }
}

/// One value per target.
pub(crate) struct Targets<T> {
    pub(crate) clusters: Clusters<T>,
    pub(crate) adapters: PerAdapter<T>,
}

impl<T> Targets<T> {
    /// Converts each value with `of`.
    pub(crate) fn map<U>(&self, mut of: impl FnMut(&T) -> U) -> Targets<U> {
        Targets {
            clusters: self.clusters.iter().map(&mut of).collect(),
            adapters: self.adapters.iter().map(of).collect(),
        }
    }
}

impl<T> Index<Target> for Targets<T> {
    type Output = T;

    fn index(&self, target: Target) -> &T {
        match target {
            Target::Cluster(cluster) => &self.clusters[cluster],
            Target::Adapter(adapter) => &self.adapters[adapter],
        }
    }
}

impl<T> IndexMut<Target> for Targets<T> {
    fn index_mut(&mut self, target: Target) -> &mut T {
        match target {
            Target::Cluster(cluster) => &mut self.clusters[cluster],
            Target::Adapter(adapter) => &mut self.adapters[adapter],
        }
    }
}
