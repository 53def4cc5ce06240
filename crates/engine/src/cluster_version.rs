//! The range of cluster versions that this build supports (`docs/internals/cluster-version.md`).

/// The highest cluster version that this build supports. Policies and the `…_SINCE` constants gate
/// features on it.
pub const CLUSTER_VERSION: u32 = 7;
/// The lowest cluster version at which this build serves: that of the previous release. Outside the engine, features
/// up to it need no check, because a node opens no hub below it and accepts no peer that lacks it.
pub const CLUSTER_VERSION_MIN: u32 = 6;
/// The version that a cluster uses until its nodes agree on a later one. Nodes of version 2 report
/// it when joining.
pub const CLUSTER_VERSION_OLDEST: u32 = 1;
