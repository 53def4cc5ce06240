//! Says what is wanted of a lease.
//!
//! The answer to a dry run is the lease as it would be. Not here: whether it can be so; the server says.

use serde_json::Value;

use crate::cli::Global;
use crate::client::{Api, path};
use crate::commands::tell_dry_run;
use crate::failed::Failed;

/// Changes what `body` names, and gives the lease.
pub(super) async fn want(api: &Api, hub: &str, body: &Value, global: &Global) -> Result<Value, Failed> {
    let dry_run = body["dry_run"] == true;
    let api = api.dry_if(dry_run);
    let lease = api.post(&format!("{}/lease/policy", path::hub(hub)), Some(body)).await?;
    tell_dry_run(dry_run, global);
    Ok(lease)
}
