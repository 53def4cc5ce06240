//! The `[log]` settings.

/// `[log]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Log {
    /// `log.format`
    pub format: Format,
    /// `log.level`
    pub level: String,
    /// `log.color`
    pub color: Color,
}

/// Log output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Human-readable on a terminal, JSON otherwise.
    Auto,
    /// Human-readable text.
    Human,
    /// One JSON object a line.
    Json,
}

/// When human-readable logs use colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Color {
    /// On a terminal, unless `NO_COLOR` is set.
    Auto,
    /// Even if output is redirected.
    Always,
    /// Plain text only.
    Never,
}
