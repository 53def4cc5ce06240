//! Joins the pages of a list into one document.
//!
//! Its `next` is the cursor after the last item, and its `as_of` is that of the stalest page.

use serde::de::DeserializeOwned;

use super::instance::local::hint_age;
use crate::args::{Form, Global};
use crate::client::Client;
use crate::failed::Failed;
use crate::output::{self, Document, cell};

/// The largest page that the server returns.
const PAGE_MAX: usize = 1000;
/// The length of a list without `--limit`, on the server too.
pub(crate) const LIMIT_DEFAULT: usize = 100;

/// Whether a list continues to its end. The formats for pipes cannot show that there is more, so only `--limit` cuts them.
pub(crate) fn lists_all<T>(limit: Option<T>, global: &Global) -> bool {
    matches!((limit, global.output), (None, Form::Ids | Form::Jsonl | Form::Csv))
}

/// The most items that `--limit` and `--all` ask for.
pub(crate) fn limit(limit: Option<usize>, all: bool, global: &Global) -> usize {
    if all || lists_all(limit, global) { usize::MAX } else { limit.unwrap_or(LIMIT_DEFAULT) }
}

/// Parses `--limit`.
pub(crate) fn at_least_one() -> fn(&str) -> Result<usize, &'static str> {
    |text| text.parse().ok().filter(|count| *count > 0).ok_or("use a whole number above 0")
}

/// Explains how to fetch the next page. The cursor is quoted because it may contain spaces.
pub(crate) fn hint_cursor(next: Option<&str>, global: &Global) {
    if let Some(next) = next {
        global.hint(&format!("there may be more; continue with --cursor '{next}'"));
    }
}

/// One page of a list response.
pub(crate) trait Page: DeserializeOwned {
    type Item: Clone;
    /// The JSON field that holds the items.
    const FIELD: &str;
    /// The options that show more items.
    const MORE: &str = "--all or --limit";

    /// The items, the next cursor, and the age of a stale read.
    fn parts(&self) -> (&[Self::Item], Option<&str>, Option<&api::AsOf>);
    /// What `--where` has examined.
    fn scan(&self) -> Option<api::Scan> {
        None
    }
}

/// Adds a page's scan to the total, and shows the progress of a search that goes on.
pub(crate) fn add_scan(
    total: &mut Option<api::Scan>,
    page: Option<api::Scan>,
    goes_on: bool,
    global: &Global,
) {
    api::Scan::add(total, page);
    match total {
        Some(total) if goes_on => global.hint(&format!("examined {} so far", total.examined)),
        // A JSON document has the scan itself.
        Some(total) if !global.quiet || global.output != Form::Json => {
            total.warning().iter().for_each(|it| output::note(&cell::plain(it)));
        }
        Some(_) | None => {}
    }
}

impl Page for api::InstanceList {
    type Item = api::Instance;
    const FIELD: &str = "instances";

    fn parts(&self) -> (&[Self::Item], Option<&str>, Option<&api::AsOf>) {
        (&self.instances, self.next.as_deref(), self.as_of.as_ref())
    }
    fn scan(&self) -> Option<api::Scan> {
        self.scan.clone()
    }
}

impl Page for api::EntityList {
    type Item = api::Entity;
    const FIELD: &str = "entities";

    fn parts(&self) -> (&[Self::Item], Option<&str>, Option<&api::AsOf>) {
        (&self.entities, self.next.as_deref(), self.as_of.as_ref())
    }
    fn scan(&self) -> Option<api::Scan> {
        self.scan.clone()
    }
}

impl Page for api::History {
    type Item = api::HistoryEvent;
    const FIELD: &str = "events";
    const MORE: &str = "--limit";

    fn parts(&self) -> (&[Self::Item], Option<&str>, Option<&api::AsOf>) {
        (&self.events, self.next.as_deref(), self.as_of.as_ref())
    }
}

/// Reads up to `limit` items, with a hint if there are more or if they are stale.
pub(crate) async fn read<P: Page>(
    limit: usize,
    request: impl Fn(api::PageQuery) -> api::Request<P>,
    global: &Global,
) -> Result<Document<Vec<Document<P::Item>>>, Failed> {
    let client = Client::of(global);
    let (mut items, mut cursor, mut scan) = (Vec::new(), None, None);
    let mut stalest: Option<Document<api::AsOf>> = None;
    loop {
        let size = (limit - items.len()).clamp(1, PAGE_MAX);
        let page = client.send(request(api::PageQuery { limit: Some(size), cursor })).await?;
        let (more, next, as_of) = page.parts();
        items.extend(page.items(P::FIELD, more));
        let as_of = as_of.map(|as_of| page.field("as_of", as_of));
        stalest = as_of.into_iter().chain(stalest).max_by_key(|it| it.age_ms.unwrap_or(u64::MAX));
        cursor = next.map(str::to_owned);
        let goes_on = cursor.is_some() && items.len() < limit;
        add_scan(&mut scan, page.scan(), goes_on, global);
        if !goes_on {
            break;
        }
    }
    let mut list = Document::list(P::FIELD, items);
    if let Some(next) = cursor {
        global.hint(&format!("showing the first {limit}; use {} to see more", P::MORE));
        list.annotate("next", next);
    }
    if let Some(scan) = scan {
        list.annotate("scan", Document::new(scan).json);
    }
    hint_age(stalest.as_deref(), global);
    if let Some(as_of) = stalest {
        list.annotate("as_of", as_of.json);
    }
    Ok(list)
}
