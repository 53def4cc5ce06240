//! What a gateway tells the partition about the SDK that ran a turn.

/// The first cluster version in which `apply` reads [`WorkerQuirks`], and clears a custom status that a turn lacks.
pub const QUIRKS_SINCE: u32 = 7;

/// How a turn's result differs from that of an ordinary worker.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub struct WorkerQuirks {
    /// An absent custom status means that it is unchanged.
    #[prost(bool, tag = "1")]
    pub keeps_status: bool,
    /// Its history lacked some scheduled entity signals, so it may request them again.
    #[prost(bool, tag = "2")]
    pub repeats_signals: bool,
    /// It may return no action if its code does not match the history. Set only if the hub holds such instances.
    #[prost(bool, tag = "3")]
    pub may_stop_silently: bool,
}
