//! Finds nodes and task hubs in a layout.

use engine::catalog::{HubView, NodeView};
use engine::id::{HubId, NodeId};
use node::catalog::layout::Layout;

use super::AdminError;

/// Finds a node by ID or name. Text that matches two different nodes is an error.
pub fn find_node<'a>(layout: &'a Layout, text: &str) -> Result<&'a NodeView, AdminError> {
    let number = text.parse().ok().map(NodeId);
    let by_number = layout.nodes.iter().find(|node| Some(node.id) == number);
    let by_name = layout.nodes.iter().find(|node| node.name == text);
    if let Some((one, other)) = by_number.zip(by_name).filter(|(one, other)| one.id != other.id) {
        let (name, number) = (&one.name, other.id.0);
        let detail = format!(
            "{text:?} is both the ID of node {name:?} and the name of node {number}; use 0{text} or 0{number}"
        );
        return Err(AdminError::NodeNotFound(detail));
    }
    let found = by_number.or(by_name);
    found.ok_or_else(|| AdminError::NodeNotFound(format!("there is no node {text:?}")))
}

/// Finds a task hub by name, including a deleted one.
pub fn find_hub<'a>(layout: &'a Layout, name: &str) -> Result<&'a HubView, AdminError> {
    let found = layout.hubs.iter().find(|hub| hub.name == name);
    found.ok_or_else(|| AdminError::HubNotFound(format!("there is no task hub {name:?}")))
}

/// A hub's name; none for the catalog.
pub fn hub_name(layout: &Layout, id: HubId) -> Option<String> {
    layout.hubs.iter().find(|hub| hub.id == id).map(|hub| hub.name.clone())
}

/// Formats the result of [`hub_name`] for a message.
pub fn describe_hub(hub: Option<String>) -> String {
    hub.map_or_else(|| "the catalog".to_owned(), |name| format!("hub {name}"))
}
