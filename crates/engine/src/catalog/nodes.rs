//! Node membership: join, re-registration, drain and removal.
//!
//! Node ids are never reused, so an allocated id without a row belongs to a removed node.

use std::collections::BTreeMap;

use crate::catalog::rows::{self, NodeRow, NumberRow, node_join_key, node_key, node_name_key, placed};
use crate::catalog::{NODES_MAX, NodeState, NodeView, Refusal, RegisterNode, Reply, SetNodeState, State};
use crate::id::NodeId;
use crate::rows::{KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};

/// Bytes of a node's name, and of each part of its domains.
const NAME_BYTES_MAX: usize = 64;
/// Bytes of an address: a host name has at most 253, and a port follows.
const ADDRESS_BYTES_MAX: usize = 260;
/// Maximum depth of a fault domain.
const DOMAIN_LEVELS_MAX: usize = 8;
/// Maximum labels per node.
const LABELS_MAX: usize = 64;
/// Size limit of a label's value.
const LABEL_BYTES_MAX: usize = 256;
/// Size of a join attempt id: enough to be unique.
const JOIN_BYTES: std::ops::RangeInclusive<usize> = 16..=64;

/// Letters, digits, `-`, `_` and `.`, at most 64.
pub fn is_node_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// A valid name, or empty. Nodes that specify no site share one.
pub(super) fn is_site(site: &str) -> bool {
    site.is_empty() || is_node_name(site)
}

/// Empty, or up to eight names, each preceded by `/`, outermost first.
pub fn is_domain_path(path: &str) -> bool {
    let Some(names) = path.strip_prefix('/') else { return path.is_empty() };
    names.split('/').all(is_node_name) && names.split('/').count() <= DOMAIN_LEVELS_MAX
}

/// `HOST:PORT`, with any host and a port that is not 0.
pub fn is_address(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    address.len() <= ADDRESS_BYTES_MAX
        && !host.is_empty()
        && host.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/')
        && port.parse().is_ok_and(|port: u16| port > 0)
}

/// At most 64 names, each with a text of at most 256 bytes and no control character.
pub fn are_labels(labels: &BTreeMap<String, String>) -> bool {
    let is_label = |(key, value): (&String, &String)| {
        is_node_name(key) && value.len() <= LABEL_BYTES_MAX && !value.chars().any(char::is_control)
    };
    labels.len() <= LABELS_MAX && labels.iter().all(is_label)
}

/// Why the registration is invalid, if it is.
fn complaint(command: &RegisterNode) -> Option<Refusal> {
    if !is_domain_path(&command.fault_domain) {
        return Some(Refusal::DomainInvalid);
    }
    let allowed = is_node_name(&command.name)
        && is_address(&command.address)
        && (command.upgrade_domain.is_empty() || is_node_name(&command.upgrade_domain))
        && is_site(&command.site)
        && are_labels(&command.labels)
        && JOIN_BYTES.contains(&command.join.len());
    (!allowed).then_some(Refusal::NodeInvalid)
}

impl State<'_> {
    pub(super) fn register(&mut self, command: &RegisterNode) -> Loaded<Reply> {
        if let Some(refusal) = complaint(command) {
            return Ok(Reply::Refused(refusal));
        }
        if command.id != 0 {
            return self.register_again(command);
        }
        let join = node_join_key(&command.join);
        self.tx.want([join.clone(), node_name_key(&command.name)])?;
        if let Some(number) = self.tx.get::<NumberRow>(&join)? {
            return Ok(self.known(number.id)?.map_or_else(Reply::Refused, |row| Reply::Node(row.view())));
        }
        let holder = self.tx.get::<NumberRow>(&node_name_key(&command.name))?.map(|row| row.id);
        if holder.is_some_and(|id| id != command.replaces) {
            return Ok(Reply::Refused(Refusal::NodeExists));
        }
        // The first node holds everything that was created before others joined.
        if command.witness && self.meta.nodes == 0 {
            return Ok(Reply::Refused(Refusal::WitnessInvalid));
        }
        if self.meta.nodes_now >= NODES_MAX {
            return Ok(Reply::Refused(Refusal::NodesFull));
        }
        if let Some(refusal) = holder.map(|id| self.set_aside(id)).transpose()?.flatten() {
            return Ok(Reply::Refused(refusal));
        }
        self.meta.nodes += 1;
        self.meta.nodes_now += 1;
        let id = self.meta.nodes;
        let row = NodeRow {
            id,
            incarnation: 1,
            state: NodeState::Active.into(),
            joined: self.at.into(),
            ..registration_row(command)
        };
        self.tx.put(join, &NumberRow { id })?;
        self.tx.put(node_name_key(&row.name), &NumberRow { id })?;
        self.tx.put(node_key(id), &row)?;
        Ok(Reply::Node(row.view()))
    }

    /// Renames and drains a node whose name goes to a successor. The successor gets a new id, because it remembers
    /// none of the old node's votes and log entries.
    fn set_aside(&mut self, id: u64) -> Loaded<Option<Refusal>> {
        let mut row = match self.known(id)? {
            Ok(row) => row,
            Err(refusal) => return Ok(Some(refusal)),
        };
        let suffix = format!("-replaced-{id}");
        row.name.truncate(NAME_BYTES_MAX - suffix.len());
        row.name += &suffix;
        if self.tx.get::<NumberRow>(&node_name_key(&row.name))?.is_some() {
            return Ok(Some(Refusal::NodeExists));
        }
        row.set_state(NodeState::Draining);
        // Plans and drains that counted on the node are out of date.
        self.meta.cluster_settings.get_or_insert_default().version += 1;
        self.tx.put(node_name_key(&row.name), &NumberRow { id })?;
        self.tx.put(node_key(id), &row).map(|()| None)
    }

    fn register_again(&mut self, command: &RegisterNode) -> Loaded<Reply> {
        let before = match self.known(command.id)? {
            Ok(row) if row.join == command.join => return Ok(Reply::Node(row.view())),
            Ok(row) => row,
            Err(refusal) => return Ok(Reply::Refused(refusal)),
        };
        if before.witness != command.witness {
            return Ok(Reply::Refused(Refusal::WitnessInvalid));
        }
        if before.name != command.name {
            let name = node_name_key(&command.name);
            if self.tx.get::<NumberRow>(&name)?.is_some() {
                return Ok(Reply::Refused(Refusal::NodeExists));
            }
            self.tx.remove(node_name_key(&before.name))?;
            self.tx.put(name, &NumberRow { id: before.id })?;
        }
        let row = NodeRow {
            id: before.id,
            incarnation: before.incarnation + 1,
            state: before.state,
            capacity: before.capacity,
            reserve: before.reserve,
            joined: before.joined,
            ..registration_row(command)
        };
        self.tx.put(node_key(row.id), &row)?;
        Ok(Reply::Node(row.view()))
    }

    pub(super) fn set_node_state(&mut self, command: &SetNodeState) -> Loaded<Reply> {
        let state = NodeState::try_from(command.state).unwrap_or(NodeState::Removed);
        if state == NodeState::Removed {
            return Ok(Reply::Refused(Refusal::NodeInvalid));
        }
        let mut row = match self.known(command.node)? {
            Ok(row) => row,
            Err(refusal) => return Ok(Reply::Refused(refusal)),
        };
        if command.version.is_some_and(|version| version != self.cluster_settings().version) {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        }
        row.set_state(state);
        self.tx.put(node_key(row.id), &row)?;
        Ok(Reply::Node(row.view()))
    }

    pub(super) fn remove_node(&mut self, id: u64) -> Loaded<Reply> {
        let mut row = match self.known(id)? {
            Ok(row) => row,
            Err(refusal) => return Ok(Reply::Refused(refusal)),
        };
        let holds_placed = !self.tx.range(&Range::all(placed(id), 1))?.is_empty();
        if holds_placed || (id == 1 && self.any_is_implied()?) {
            return Ok(Reply::Refused(Refusal::NodeInUse));
        }
        self.tx.remove(node_name_key(&row.name))?;
        self.tx.remove(node_key(id))?;
        self.meta.nodes_now = self.meta.nodes_now.saturating_sub(1);
        row.set_state(NodeState::Removed);
        Ok(Reply::Node(row.view()))
    }

    /// The node with this id, or why there is none.
    pub(super) fn known(&self, id: u64) -> Loaded<Result<NodeRow, Refusal>> {
        let was_given = (1..=self.meta.nodes).contains(&id);
        let refusal = if was_given { Refusal::NodeRemoved } else { Refusal::NodeNotFound };
        Ok(self.tx.get(&node_key(id))?.ok_or(refusal))
    }
}

/// A row with the registration's fields, but no id, state or earlier data yet.
fn registration_row(command: &RegisterNode) -> NodeRow {
    NodeRow {
        name: command.name.clone(),
        address: command.address.clone(),
        fault_domain: command.fault_domain.clone(),
        upgrade_domain: command.upgrade_domain.clone(),
        site: command.site.clone(),
        labels: command.labels.clone(),
        join: command.join.clone(),
        witness: command.witness,
        ..NodeRow::default()
    }
}

/// Nodes after `after`, in id order. A gap in the ids means a removed node.
pub fn nodes(rows: &WorkingSet, after: Option<NodeId>, limit: usize) -> Result<Vec<NodeView>, Needs> {
    let all = Range::all(KeyBuilder::table(rows::NODE), limit);
    let from = after.map_or_else(|| all.from.clone(), |after| node_key(after.0).next());
    let page = Transaction::new(rows).range(&Range { from, ..all })?;
    Ok(page.iter().map(|(_, bytes)| decode::<NodeRow>(bytes).view()).collect())
}

/// The node with this id, if it joined and was not removed.
pub fn node(rows: &WorkingSet, id: NodeId) -> Result<Option<NodeView>, Needs> {
    Ok(Transaction::new(rows).get::<NodeRow>(&node_key(id.0))?.map(|row| row.view()))
}
