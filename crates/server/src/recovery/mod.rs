//! Recovery of partitions that have permanently lost their quorum, while the catalog has one.
