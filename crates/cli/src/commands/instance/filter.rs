//! The options that select instances for `list`, `count` and bulk actions.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use crate::args::Global;
use crate::commands::relative_times;
use crate::failed::Failed;

/// All given conditions must match. Empty text is rejected where an unset shell variable would select everything.
#[derive(Debug, Args)]
#[group(id = "filter", multiple = true)]
pub(super) struct Filter {
    /// Only these statuses, comma-separated: pending, running, suspended, completed, failed, terminated,
    /// stuck, held
    #[arg(long, value_delimiter = ',', value_name = "STATUS", value_parser = NonEmptyStringValueParser::new())]
    status: Vec<String>,
    /// Only ids with this prefix
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Only instances created at or after this time, such as 2027-01-05 or "10m ago"
    #[arg(long, value_name = "TIME")]
    created_from: Option<String>,
    /// Only instances created before this time, such as 2027-01-05 or "10m ago"
    #[arg(long, value_name = "TIME")]
    created_before: Option<String>,
    /// Only instances last changed or finished at or after this time, such as 2027-01-05 or "10m ago"
    #[arg(long, value_name = "TIME")]
    updated_from: Option<String>,
    /// Only instances last changed or finished before this time, such as 2027-01-05 or "10m ago"
    #[arg(long, value_name = "TIME")]
    updated_before: Option<String>,
    /// Only ids that contain this text
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    id_contains: Option<String>,
    /// Only this orchestration
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    name: Option<String>,
    /// Only this orchestration version
    #[arg(alias = "orchestration-version")]
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    version: Option<String>,
    /// Only instances without a version
    #[arg(long, conflicts_with = "version")]
    unversioned: bool,
    /// Only instances with this tag: KEY=VALUE, or KEY for any value. Repeat it to require several
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    tag: Vec<String>,
    /// Only instances whose custom status contains this text
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    custom_status: Option<String>,
    /// Only failed, held or stuck instances with this cause, from `outlast instance list --by-cause`
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    cause: Option<String>,
    /// Only instances that are not sub-orchestrations
    #[arg(long)]
    roots: bool,
}

impl Filter {
    /// Fixes relative times, so that an action matches the same instances as its preview.
    pub(super) async fn with_fixed_times(mut self, global: &Global) -> Result<Self, Failed> {
        let times = [
            &mut self.created_from,
            &mut self.created_before,
            &mut self.updated_from,
            &mut self.updated_before,
        ];
        relative_times::fix(times, global).await?;
        Ok(self)
    }
}

impl From<Filter> for api::InstanceQuery {
    fn from(filter: Filter) -> Self {
        Self {
            status: (!filter.status.is_empty()).then(|| filter.status.join(",")),
            prefix: filter.prefix,
            id_contains: filter.id_contains,
            name: filter.name,
            version: if filter.unversioned { Some(String::new()) } else { filter.version },
            cause: filter.cause,
            tag: filter.tag,
            roots: filter.roots.then_some(true),
            custom_status: filter.custom_status,
            created_from: filter.created_from,
            created_before: filter.created_before,
            updated_from: filter.updated_from,
            updated_before: filter.updated_before,
            ..Self::default()
        }
    }
}
