//! The options that select instances for `list`, `count` and bulk actions.

use api::args::not_empty;
use clap::Args;

use crate::args::Global;
use crate::commands::relative_times;
use crate::failed::Failed;

/// All given conditions must match. Its arguments form the group `filter`.
#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct Filter {
    /// Only these statuses, comma-separated: pending, running, suspended, completed, failed, terminated,
    /// stuck, held
    #[arg(long, value_delimiter = ',', value_name = "STATUS", value_parser = not_empty(), group = "filter")]
    status: Vec<String>,
    #[command(flatten)]
    query: api::InstanceQuery,
    /// Only instances without a version
    #[arg(long, conflicts_with = "version", group = "filter")]
    unversioned: bool,
}

impl Filter {
    /// Fixes relative times, so that an action matches the same instances as its preview.
    pub(super) async fn with_fixed_times(mut self, global: &Global) -> Result<Self, Failed> {
        let times = [
            &mut self.query.created_from,
            &mut self.query.created_before,
            &mut self.query.updated_from,
            &mut self.query.updated_before,
        ];
        relative_times::fix(times, global).await?;
        Ok(self)
    }
}

impl From<Filter> for api::InstanceQuery {
    fn from(filter: Filter) -> Self {
        Self {
            status: (!filter.status.is_empty()).then(|| filter.status.join(",")),
            version: if filter.unversioned { Some(String::new()) } else { filter.query.version },
            ..filter.query
        }
    }
}
