//! What a handler can learn about its request besides the operation: its headers, and its declared policy.

use api::Policy;
use engine::catalog::AdminOp;
use http::request::Parts;
use runtime::observe::codes;

use crate::App;
use crate::problem::Problem;

/// A request in progress.
#[derive(Debug)]
pub(crate) struct Call {
    pub(super) app: App,
    /// Method, URL and headers.
    pub(crate) head: Parts,
    pub(super) policy: Policy,
    pub(super) is_dry_run: bool,
}

/// The third argument of a handler.
pub(crate) trait FromCall: Sized {
    /// Fails if a header is invalid, before the handler runs.
    fn from_call(call: Call) -> Result<Self, Problem>;
}

impl FromCall for Call {
    fn from_call(call: Call) -> Result<Self, Problem> {
        Ok(call)
    }
}

impl Call {
    /// Fails if the cluster is locked. For [`Policy::IfChanged`], once the request is known to change `target`.
    pub(crate) async fn check_lock(&self, target: &str) -> Result<(), Problem> {
        self.app.check_lock(self.row()?, target, self.is_dry_run).await
    }

    /// Records the operation's audit event, for one that runs outside the catalog. Fails if its row forbids it.
    pub(crate) async fn audit(&self, target: &str, detail: String) -> Result<(), Problem> {
        self.app.note(self.row()?, target, detail).await
    }

    /// Like [`Self::audit`], for an operation that must work without the catalog. See `App::note_or_log`.
    pub(crate) async fn audit_or_log(&self, target: &str, detail: &str) -> Result<(), Problem> {
        self.app.note_or_log(self.row()?, target, detail).await
    }

    fn row(&self) -> Result<AdminOp, Problem> {
        match self.policy {
            Policy::Always(row) | Policy::IfChanged(row) => Ok(row),
            Policy::PerRequest | Policy::None => {
                Err(Problem::new(&codes::INTERNAL, "the operation declares no single policy"))
            }
        }
    }
}
