//! Lists instances with uncommon statuses from an index, avoiding the full scan of
//! `view::instances`.

use std::collections::BTreeSet;

use crate::id::InstanceId;
use crate::limits;
use crate::partition::state::instances::{Instance, InstanceRow};
use crate::partition::state::keys;
use crate::partition::state::listed::Listed;
use crate::partition::view::{InstanceView, InstancesFilter, InstancesPage, Waiting, bare};
use crate::rows::{KeyBuilder, Loaded, Range, Transaction};

/// A page ends once its instances' text reaches this size, because it may be sent to another node.
pub(super) const PAGE_BYTES: usize = 3 << 20;

impl InstanceView {
    /// Size of the user data: payloads, tags and failure.
    pub fn text_bytes(&self) -> usize {
        let Self { input, output, custom_status, tags, failure, .. } = self;
        let texts =
            [input, output, custom_status].into_iter().flatten().chain(tags.keys()).chain(tags.values());
        texts.map(String::len).sum::<usize>() + failure.as_ref().map_or(0, prost::Message::encoded_len)
    }

    /// Size of the fields that may be long in a listing: reason and tags.
    pub fn listed_bytes(&self) -> usize {
        let reason = match &self.waiting {
            Waiting::Resume { reason } | Waiting::Stuck { reason } | Waiting::Held { reason } => reason.len(),
            Waiting::Nothing | Waiting::Start(_) | Waiting::Worker | Waiting::Tasks(_) => 0,
        };
        reason + self.tags.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>()
    }
}

impl InstancesFilter {
    /// Whether an instance's status and creation time match. The id is not checked.
    pub fn accepts(&self, view: &InstanceView) -> bool {
        (self.statuses.is_empty() || self.statuses.contains(&view.status))
            && self.created_from.is_none_or(|from| view.created >= from)
            && self.created_to.is_none_or(|to| view.created < to)
    }

    /// The status lists that cover all matches, or `None` if the index does not cover them.
    pub(super) fn lists(&self) -> Option<BTreeSet<Listed>> {
        let lists: Option<BTreeSet<Listed>> =
            self.statuses.iter().map(|status| Listed::of(*status)).collect();
        lists.filter(|lists| !lists.is_empty())
    }
}

/// Instances of these lists after `after`, in order of their ids. Reads a bounded number of rows.
pub(super) fn instances(
    tx: &Transaction,
    filter: &InstancesFilter,
    lists: &BTreeSet<Listed>,
    after: Option<&InstanceId>,
    limit: usize,
) -> Loaded<InstancesPage> {
    let rows = limit.clamp(1, limits::CASCADE_ROWS_MAX);
    let (ids, more) = ids(tx, filter, lists, after, rows)?;
    tx.want(ids.iter().map(keys::instance))?;
    let (mut instances, mut bytes) = (Vec::new(), 0);
    for id in &ids {
        let Some(row) = tx.kept::<InstanceRow>(&keys::instance(id))? else { continue };
        let view = bare(&Instance::from_row(id.clone(), row));
        if filter.accepts(&view) {
            bytes += view.listed_bytes();
            instances.push(view);
        }
        if bytes >= PAGE_BYTES {
            return Ok(InstancesPage { instances, next: Some(id.clone()) });
        }
    }
    let next = ids.last().filter(|_| more).cloned();
    Ok(InstancesPage { instances, next })
}

/// The first `rows` ids of all lists together, and whether there may be more.
fn ids(
    tx: &Transaction,
    filter: &InstancesFilter,
    lists: &BTreeSet<Listed>,
    after: Option<&InstanceId>,
    rows: usize,
) -> Loaded<(Vec<InstanceId>, bool)> {
    let mut found = BTreeSet::new();
    for listed in lists {
        let prefix = KeyBuilder::table(keys::LISTED).byte(listed.number()).text(&filter.prefix);
        let all = Range::all(prefix, rows + 1);
        let from = after.map_or_else(
            || all.from.clone(),
            |after| keys::listed(listed.number(), after).next().max(all.from.clone()),
        );
        let page = tx.range(&Range { from, ..all })?;
        let id = |bytes: &[u8]| std::str::from_utf8(bytes.get(2..)?).ok().map(InstanceId::trusted);
        found.extend(page.iter().filter_map(|(key, _)| id(key.as_bytes())));
    }
    // The first `rows` of each list include the first `rows` of their union.
    let more = found.len() > rows;
    Ok((found.into_iter().take(rows).collect(), more))
}
