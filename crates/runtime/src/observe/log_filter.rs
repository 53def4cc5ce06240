//! Parses `log.level`.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// Rejects a bare word that is not a level: it would parse as a module name and suppress all other logs.
pub(super) fn filter(text: &str) -> Option<EnvFilter> {
    let is_meant = |part: &str| part.contains('=') || part.trim().parse::<LevelFilter>().is_ok();
    EnvFilter::try_new(text).ok().filter(|_| text.split(',').all(is_meant))
}
