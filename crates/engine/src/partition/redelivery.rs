//! The external events that a reset has yet to deliver again. Part of the log and row formats from cluster version 6.

use crate::partition::command::Parent;
use crate::time::StoredTimestamp;

/// The events of an instance, and of the discarded children that it has not started again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Redelivery {
    /// In their order of arrival.
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<BufferedEvent>,
    /// In scheduling order.
    #[prost(message, repeated, tag = "2")]
    pub children: Vec<Redelivery>,
    /// The discarded child's id.
    #[prost(string, tag = "3")]
    pub instance: String,
    #[prost(string, tag = "4")]
    pub(crate) name: String,
    /// A fingerprint.
    #[prost(fixed64, tag = "5")]
    pub(crate) input: u64,
    /// No other discarded child of its parent has this name.
    #[prost(bool, tag = "6")]
    pub(crate) has_unique_name: bool,
    /// Set if the child could still receive events after it was read.
    #[prost(message, optional, tag = "7")]
    pub(crate) unread: Option<Unread>,
}

impl Redelivery {
    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_empty() && self.children.is_empty()
    }

    /// The event data of the whole tree.
    pub(crate) fn payloads(&mut self) -> Vec<&mut String> {
        let own = self.events.iter_mut().filter_map(|it| it.input.as_mut());
        own.chain(self.children.iter_mut().flat_map(Self::payloads)).collect()
    }
}

/// An external event that is not in the inbox yet.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BufferedEvent {
    /// The event's name.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, optional, tag = "2")]
    pub(crate) input: Option<String>,
    #[prost(message, required, tag = "3")]
    pub(crate) at: StoredTimestamp,
    /// Keys of the steps that had finished between the previous event and this one.
    #[prost(fixed64, repeated, tag = "4")]
    pub(crate) after: Vec<u64>,
    /// It arrived after a discarded timer had fired, and may now precede that timer.
    #[prost(bool, tag = "5")]
    pub follows_timer: bool,
    /// Matches it to the step that sent it. Set only while the tree is collected.
    #[prost(fixed64, tag = "6")]
    pub(crate) key: u64,
}

/// Selects the events that reached a child after it was read for a reset.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Unread {
    #[prost(message, required, tag = "1")]
    pub(crate) step: Parent,
    /// Its partition's log time at the read.
    #[prost(message, required, tag = "2")]
    pub(crate) since: StoredTimestamp,
    /// How many events of that time or later were read.
    #[prost(uint32, tag = "3")]
    pub(crate) skip: u32,
}

/// Asks a discarded child to send its last events to its successor, which has another id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ForwardEvents {
    /// The discarded child.
    #[prost(string, tag = "1")]
    pub instance: String,
    #[prost(message, required, tag = "2")]
    pub(crate) unread: Unread,
    /// The successor.
    #[prost(string, tag = "3")]
    pub to: String,
}
