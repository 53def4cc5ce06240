//! Collects the damage that readers meet, including what they work around. The caller decides whether to
//! [report](crate::damage::report) it, because some readers must not write to the store.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::Error;

/// An audit finds the rest.
const FINDINGS_MAX: usize = 256;

/// Damage that is not reported yet. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Findings(Arc<Mutex<Vec<Error>>>);

impl Findings {
    fn lock(&self) -> MutexGuard<'_, Vec<Error>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ignores an error that is not damage.
    pub(crate) fn note(&self, error: &Error) {
        let mut found = self.lock();
        if error.is_damage() && found.len() < FINDINGS_MAX && !found.contains(error) {
            found.push(error.clone());
        }
    }

    /// Whether there is nothing to report.
    pub fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// Removes and returns all of it.
    pub fn take(&self) -> Vec<Error> {
        std::mem::take(&mut *self.lock())
    }
}
