//! Cursors of lists: opaque to callers, bound to the list that gave them.
//!
//! A cursor is hex: eight characters that stand for the list and its filter, then the place. A
//! cursor of another list is refused instead of silently skipping things.

use engine::id::PartitionId;
use server::lists::Place;
use server::observe::codes;

use super::problem::Problem;

/// Makes a cursor for a place in the list that `list` describes.
pub(super) fn write(list: &str, place: &str) -> String {
    tag(list) + &hex::encode(place)
}

/// The place, if the cursor belongs to the list that `list` describes.
pub(super) fn read(list: &str, cursor: &str) -> Result<String, Problem> {
    let place = cursor.strip_prefix(tag(list).as_str()).and_then(unhex);
    place.ok_or_else(|| Problem::new(&codes::CURSOR_INVALID, "the cursor does not belong to this list"))
}

/// A place in a list of all partitions: the partition, and the key after which to go on.
pub(super) fn list_text(Place { partition, after }: Place<impl ToString>) -> String {
    format!("{partition} {}", after.map(|key| key.to_string()).unwrap_or_default())
}

/// What [`list_text`] was given; without a text, the beginning.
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

/// A place in a history: the engine's, and how many events come before it.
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
