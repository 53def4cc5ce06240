//! Opaque list cursors.
//!
//! A cursor is hex: eight characters that hash the list and its filter, then the position. A cursor from
//! another list is rejected, because it would silently skip items.

use engine::id::PartitionId;
use engine::partition::search::Position;
use node::lists::Place;
use runtime::observe::codes;

use super::App;
use super::problem::Problem;

/// Identifies a list of a hub. Its positions mean nothing after a resize.
pub(super) async fn list(app: &App, hub: &str, name: String) -> String {
    match app.hub(hub).await.ok().and_then(|it| it.transferred_as()) {
        Some(id) => format!("{name} in hub {id}"),
        None => name,
    }
}

/// Encodes a position in the list identified by `list`.
pub(super) fn write(list: &str, place: &str) -> String {
    tag(list) + &hex::encode(place)
}

/// Decodes a position, if the cursor belongs to `list`.
pub(super) fn read(list: &str, cursor: &str) -> Result<String, Problem> {
    let place = cursor.strip_prefix(tag(list).as_str()).and_then(unhex);
    place.ok_or_else(|| Problem::new(&codes::CURSOR_INVALID, "the cursor does not belong to this list"))
}

/// Formats a cross-partition position: the partition and the last key returned.
pub(super) fn list_text(Place { partition, after }: Place<impl ToString>) -> String {
    format!("{partition} {}", after.map(|key| key.to_string()).unwrap_or_default())
}

/// The inverse of [`list_text`]. `None` is the start.
pub(super) fn list_place<Key, E>(
    text: Option<String>,
    key: fn(&str) -> Result<Key, E>,
) -> Result<Place<Key>, Problem> {
    let Some(text) = text else { return Ok(Place::default()) };
    let parsed = text.split_once(' ').and_then(|(partition, after)| {
        let after = if after.is_empty() { None } else { Some(key(after).ok()?) };
        Some(Place { partition: PartitionId(partition.parse().ok()?), after })
    });
    parsed.ok_or_else(|| Problem::new(&codes::CURSOR_INVALID, "the cursor does not belong to this list"))
}

/// Formats a position in the newest-first order.
pub(super) fn newest_text(Position { rank, id }: &Position) -> String {
    format!("{rank} {id}")
}

/// The inverse of [`newest_text`]. `None` is the start.
pub(super) fn newest_place(text: Option<&str>) -> Result<Position, Problem> {
    let Some(text) = text else { return Ok(Position::default()) };
    let parsed = text
        .split_once(' ')
        .and_then(|(rank, id)| Some(Position { rank: rank.parse().ok()?, id: id.to_owned() }));
    parsed.ok_or_else(|| Problem::new(&codes::CURSOR_INVALID, "the cursor does not belong to this list"))
}

/// Parses a history position: the engine's offset and the number of preceding events.
pub(super) fn history_place(place: Option<&str>) -> Result<(u64, u64), Problem> {
    let Some(place) = place else { return Ok((0, 0)) };
    let parsed = place
        .split_once(' ')
        .and_then(|(place, seen)| Some((place.parse().ok()?, seen.parse::<u32>().ok()?.into())));
    parsed.ok_or_else(|| Problem::new(&codes::CURSOR_INVALID, "the cursor does not belong to this history"))
}

fn tag(list: &str) -> String {
    blake3::hash(list.as_bytes()).to_hex().chars().take(8).collect()
}

fn unhex(text: &str) -> Option<String> {
    String::from_utf8(hex::decode(text).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_read_by_its_own_list_only() {
        let cursor = write("hub a", "3:注文");
        assert_eq!(read("hub a", &cursor), Ok("3:注文".to_owned()));
        assert!(read("hub b", &cursor).is_err());
        for broken in ["", "zz", &cursor[..cursor.len() - 1], "0123456789"] {
            assert!(read("hub a", broken).is_err(), "{broken}");
        }
    }
}
