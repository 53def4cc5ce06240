//! Parses the query that selects instances for a list, a count or a bulk action.

use api::{InstanceQuery, Status};
use engine::limits::TAGS_MAX;
use engine::partition::search::{Attributes, Period};
use engine::partition::view::InstanceView;
use engine::time::Timestamp;
use operations::admin::convert::resolve_time;
use runtime::observe::codes;

use crate::App;
use crate::extract::{page_size, parse_name};
use crate::instance_filter::{Filter, StatusFilter, parse_expression};
use crate::problem::Problem;

/// A validated [`InstanceQuery`].
#[derive(Debug)]
pub(super) struct Selection {
    pub(super) filter: Filter,
    /// Binds a cursor to the filter. It stays the same while a relative time moves.
    pub(super) identity: String,
    pub(super) limit: usize,
    pub(super) cursor: Option<String>,
}

impl Selection {
    pub(super) fn parse(app: &App, query: InstanceQuery) -> Result<Self, Problem> {
        Ok(Self {
            filter: parse_filter(&query, app.api.now())?,
            identity: format!("{:?}", parse_filter(&query, Timestamp::ZERO)?),
            limit: page_size(query.limit)?,
            cursor: query.cursor,
        })
    }
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(&codes::PARAMETER_INVALID, detail)
}

fn parse_filter(query: &InstanceQuery, now: Timestamp) -> Result<Filter, Problem> {
    let words = query.status.as_deref().unwrap_or("").split(',').filter(|word| !word.is_empty());
    let time =
        |field, text: &Option<String>| text.as_deref().map(|text| resolve_time(field, text, now)).transpose();
    if query.tag.len() > TAGS_MAX {
        return Err(invalid(format!("{} tags; an instance has at most {TAGS_MAX}", query.tag.len())));
    }
    if let Some(tag) = query.tag.iter().find(|tag| is_comparison(tag)) {
        return Err(invalid(format!(
            "the tag {tag:?} looks like a comparison, but a tag is `key` or `key=value`; compare with --where, \
             as in --where 'input.eur > 500' or --where 'int(tags.eur) > 500'"
        )));
    }
    if let Some(version) = query.version.as_deref().filter(|version| !version.is_empty()) {
        parse_name("version", version)?;
    }
    Ok(Filter {
        statuses: words.map(parse_status).collect::<Result<_, _>>()?,
        prefix: query.prefix.clone().unwrap_or_default(),
        created_from: time("created_from", &query.created_from)?,
        created_before: time("created_before", &query.created_before)?,
        values: query.values,
        expression: parse_expression::<InstanceView>(query.expression.as_deref(), now)?,
        roots: query.roots == Some(true),
        cause: query.cause.as_deref().map(parse_cause).transpose()?,
        sort: query.sort.unwrap_or_default(),
        attributes: Attributes {
            id_contains: query.id_contains.clone().unwrap_or_default(),
            name: query.name.as_deref().map(|name| parse_name("name", name)).transpose()?,
            version: query.version.clone(),
            tags: query.tag.clone(),
            custom_status: query.custom_status.clone(),
            updated: Period::new(
                time("updated_from", &query.updated_from)?,
                time("updated_before", &query.updated_before)?,
            ),
        },
    })
}

fn is_comparison(tag: &str) -> bool {
    let (key, value) = tag.split_once('=').unwrap_or((tag, ""));
    key.contains(['<', '>']) || (tag.contains('=') && key.ends_with(['!', ' '])) || value.starts_with('=')
}

fn parse_cause(text: &str) -> Result<u64, Problem> {
    let bytes = hex::decode(text).ok().and_then(|bytes| <[u8; 8]>::try_from(bytes).ok());
    bytes.map(u64::from_be_bytes).ok_or_else(|| {
        invalid("cause: expected an id of 16 hex digits; `outlast instance list --by-cause` shows them")
    })
}

fn parse_status(word: &str) -> Result<StatusFilter, Problem> {
    StatusFilter::parse(word).ok_or_else(|| {
        let words: Vec<&str> = Status::ALL
            .into_iter()
            .map(Status::as_str)
            .chain([StatusFilter::STUCK, StatusFilter::HELD])
            .collect();
        let shown: String = word.chars().take(32).collect();
        Problem::new(
            &codes::PARAMETER_INVALID,
            format!("status: {shown:?} is not one of {}", words.join(", ")),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparisons_are_told_from_tags() {
        assert!(["eur>500", "eur <= 5", "eur!=5", "eur==5", "eur = 5"].into_iter().all(is_comparison));
        assert!(!["eur", "eur=5", "key=YQ==", "to=<a@b.example>", "urgent!"].into_iter().any(is_comparison));
    }
}
