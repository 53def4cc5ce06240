//! User values on the wire: JSON text, or absent.
//!
//! An absent value and JSON `null` differ on the wire but not to user code, so `()` and `Option` accept both.

use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) fn write<T: Serialize + ?Sized>(value: &T) -> Result<String, serde_json::Error> {
    serde_json::to_string(value)
}

pub(crate) fn read<T: DeserializeOwned>(text: Option<&str>) -> Result<T, serde_json::Error> {
    // Some SDKs send an empty string for an absent value.
    match text {
        None | Some("") => serde_json::from_str("null"),
        Some(text) => serde_json::from_str(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fraction_round_trips() {
        let sent = 985.690_694_632_869_5_f64;
        assert_eq!(read::<f64>(Some(&write(&sent).unwrap())).unwrap().to_bits(), sent.to_bits());
    }

    #[test]
    fn unset_reads_as_nothing() {
        assert_eq!(read::<Option<u32>>(None).unwrap(), None);
        assert_eq!(read::<Option<u32>>(Some("null")).unwrap(), None);
        read::<()>(None).unwrap();
        assert!(read::<u32>(None).is_err());
        assert_eq!(read::<u32>(Some("7")).unwrap(), 7);
    }
}
