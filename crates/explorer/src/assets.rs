//! The stylesheet, scripts and icon, embedded in the binary.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;

/// File name, media type and content.
const ASSETS: [(&str, &str, &str); 5] = [
    ("explorer.css", "text/css; charset=utf-8", include_str!("../assets/explorer.css")),
    ("controls.js", "text/javascript", include_str!("../assets/controls.js")),
    ("live.js", "text/javascript", include_str!("../assets/live.js")),
    ("timeline.js", "text/javascript", include_str!("../assets/timeline.js")),
    ("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];

/// A query string that changes with the content, so that browsers can cache the assets.
pub(crate) static VERSION: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = DefaultHasher::new();
    ASSETS.hash(&mut hasher);
    format!("v={:x}", hasher.finish())
});

pub(crate) fn url(name: &str) -> String {
    format!("{name}?{}", *VERSION)
}

/// The media type and content of an asset.
pub(crate) fn find(name: &str) -> Option<(&'static str, &'static str)> {
    ASSETS.iter().find(|asset| asset.0 == name).map(|asset| (asset.1, asset.2))
}
