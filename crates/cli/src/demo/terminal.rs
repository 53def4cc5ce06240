//! Reads single key presses from the terminal.
//!
//! Signal keys such as Ctrl-C keep working.

use std::io::{Read, stdin};

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};
use tokio::sync::mpsc;

/// Key presses, without line ends. The reader thread runs until the process exits, because a terminal read
/// cannot be cancelled.
pub(super) fn pressed_keys() -> mpsc::Receiver<char> {
    let (pressed, keys) = mpsc::channel(16);
    std::thread::spawn(move || {
        for byte in stdin().lock().bytes() {
            let Ok(byte) = byte else { break };
            let key = char::from(byte).to_ascii_lowercase();
            if !matches!(key, '\n' | '\r') && pressed.blocking_send(key).is_err() {
                break;
            }
        }
    });
    keys
}

/// Turns off line buffering and echo until it is dropped.
pub(super) struct Terminal {
    saved: Option<Termios>,
}

impl Terminal {
    pub(super) fn single_keys() -> Self {
        let saved = tcgetattr(stdin()).ok();
        if let Some(mut modes) = saved.clone() {
            modes.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
            modes.special_codes[SpecialCodeIndex::VMIN] = 1;
            // If this fails, keys still work when followed by Enter.
            let _ = tcsetattr(stdin(), OptionalActions::Now, &modes);
        }
        Self { saved }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if let Some(saved) = &self.saved {
            // The terminal may have been closed.
            let _ = tcsetattr(stdin(), OptionalActions::Now, saved);
        }
    }
}
