//! A task hub's own webhook subscriptions.
//!
//! They name files for their secrets, so neither the catalog nor a backup holds one. They are bound to the name under
//! which the hub subscribed, so no copy of the hub posts to its receivers, however it was made.

use std::collections::BTreeMap;

use prost::Message as _;

use super::{AdminOp, AuditText, HubLimits, Reply, State};
use crate::rows::Loaded;

/// Subscriptions per hub, and per node. Each runs a sender for every partition of its hub.
pub const SUBSCRIPTIONS_MAX: usize = 16;
/// The encoded size of a subscription, whose description must fit an audit event.
pub const SUBSCRIPTION_BYTES_MAX: usize = 2_048;
/// Names of removed subscriptions that are remembered.
const REMOVED_MAX: usize = 64;

/// Whether a subscription may have this name.
pub fn is_subscription_name(name: &str) -> bool {
    (1..=64).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}

/// Where and how a subscription's events are posted. Nodes parse the texts as they parse their settings.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Webhook {
    /// The receiver.
    #[prost(string, tag = "1")]
    pub url: String,
    /// The file with the signing secret; empty for unsigned requests.
    #[prost(string, tag = "2")]
    pub secret_file: String,
    /// The file with the value of each further header.
    #[prost(btree_map = "string, string", tag = "3")]
    pub header_files: BTreeMap<String, String>,
    /// Event types; empty for the default.
    #[prost(string, repeated, tag = "4")]
    pub types: Vec<String>,
    /// The envelope format.
    #[prost(string, tag = "5")]
    pub format: String,
    /// Maximum events per request.
    #[prost(uint32, tag = "6")]
    pub batch: u32,
}

/// The subscriptions of one hub.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HubSubscriptions {
    /// The hub's name when they were last changed.
    #[prost(string, tag = "1")]
    pub hub: String,
    /// By subscription name.
    #[prost(btree_map = "string, message", tag = "2")]
    pub webhooks: BTreeMap<String, Webhook>,
    /// Oldest first. A leader deletes the backlog only of a subscription that it knows to have ended.
    #[prost(string, repeated, tag = "3")]
    pub removed: Vec<String>,
}

impl HubSubscriptions {
    /// The same, with every subscription removed.
    pub fn ended(mut self) -> Self {
        self.removed.extend(std::mem::take(&mut self.webhooks).into_keys());
        self
    }
}

impl HubLimits {
    /// The subscriptions as they apply to a hub called `hub`.
    pub fn subscriptions_of(&self, hub: &str) -> HubSubscriptions {
        let stored = self.subscriptions.clone().unwrap_or_default();
        if stored.hub == hub { stored } else { HubSubscriptions { hub: hub.to_owned(), ..stored.ended() } }
    }
}

/// Adds, replaces or removes a subscription.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetSubscription {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub hub: String,
    /// The subscription's name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Absent to remove it.
    #[prost(message, optional, tag = "3")]
    pub webhook: Option<Webhook>,
}

impl SetSubscription {
    /// The limits after the command, or `None` if they would be invalid.
    pub fn apply_to(&self, before: &HubLimits) -> Option<HubLimits> {
        let mut next = before.subscriptions_of(&self.hub);
        if next.webhooks.get(&self.name) == self.webhook.as_ref() {
            return Some(before.clone());
        }
        next.removed.retain(|name| *name != self.name);
        if let Some(webhook) = &self.webhook {
            next.webhooks.insert(self.name.clone(), webhook.clone());
        } else {
            next.webhooks.remove(&self.name);
            next.removed.push(self.name.clone());
        }
        next.removed.drain(..next.removed.len().saturating_sub(REMOVED_MAX));
        let is_valid = is_subscription_name(&self.name)
            && next.webhooks.len() <= SUBSCRIPTIONS_MAX
            && self.webhook.as_ref().is_none_or(|it| it.encoded_len() <= SUBSCRIPTION_BYTES_MAX);
        is_valid.then(|| HubLimits {
            version: before.version + 1,
            subscriptions: Some(next),
            ..before.clone()
        })
    }

    /// Operation, target and detail of the audit event. They are hashed into the audit chain and never change.
    pub fn audit_text(&self) -> AuditText {
        let Some(Webhook { url, secret_file, header_files, types, format, batch }) = &self.webhook else {
            return (AdminOp::RemoveSubscription, self.hub.clone(), self.name.clone());
        };
        let mut parts = vec![format!("{} to {url} format {format} batch {batch}", self.name)];
        parts.extend((!types.is_empty()).then(|| format!("types {}", types.join(","))));
        parts.extend((!secret_file.is_empty()).then(|| format!("secret-file {secret_file}")));
        parts.extend(header_files.iter().map(|(name, file)| format!("header-file {name}={file}")));
        (AdminOp::SetSubscription, self.hub.clone(), parts.join(" "))
    }
}

impl State<'_> {
    pub(super) fn set_subscription(&mut self, command: &SetSubscription) -> Loaded<Reply> {
        self.change_limits(&command.hub, |before| command.apply_to(before))
    }
}
