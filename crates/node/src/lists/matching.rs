//! Applies an expression to the pages of a list.

use std::sync::Arc;
use std::time::Duration;

use api::Scan;
use cel::{Deadline, Interrupt as _};
use engine::id::{EntityId, InstanceId};
use engine::partition::search::{Position, Search, Values};
use engine::partition::view::{EntitiesFilter, EntityView, InstanceView};
use futures_util::future::BoxFuture;
use partition::messages::Unavailable;

use super::expression::{Expression, Subject};
use super::page::{BYTES_MAX, Item, Place};
use super::{Detail, States};
use crate::Hub;

/// A request returns what it has after this long, so that its caller can show progress.
const REQUEST_TIME: Duration = Duration::from_secs(1);
/// Candidates that are read at once. The number starts at the page size, and grows.
const CANDIDATES_MAX: usize = 4_096;

/// The matches of one request.
#[derive(Debug)]
pub struct Found<T, Cursor> {
    /// Empty if they were only counted.
    pub items: Vec<T>,
    /// Their number.
    pub count: u64,
    /// Where to continue; `None` at the end.
    pub next: Option<Cursor>,
    /// Set if there was an expression.
    pub scan: Option<Scan>,
}

impl<T, Cursor> Found<T, Cursor> {
    fn of((items, next): (Vec<T>, Option<Cursor>)) -> Self {
        Self { count: items.len() as u64, items, next, scan: None }
    }
}

/// Selects instances.
#[derive(Debug, Clone)]
pub struct Selection {
    /// What the partitions check.
    pub search: Search,
    /// What this node checks.
    pub expression: Option<Arc<Expression>>,
}

impl From<Search> for Selection {
    fn from(search: Search) -> Self {
        Self { search, expression: None }
    }
}

impl Selection {
    /// Whether [`Self::matches`] needs a view with values.
    pub fn reads_values(&self) -> bool {
        self.search.reads_values() || self.expression.is_some()
    }

    /// Checks all conditions.
    pub fn matches(&self, view: &InstanceView) -> bool {
        self.search.matches(view) && self.expression.as_ref().is_none_or(|it| it.matches(view))
    }

    /// Up to `size` matches in id order.
    pub fn by_id<'a>(
        &'a self,
        hub: &'a Hub,
        detail: Detail,
        from: Place<InstanceId>,
        size: usize,
    ) -> BoxFuture<'a, Result<Found<InstanceView, Place<InstanceId>>, Unavailable>> {
        Box::pin(self.scan_by_id(hub, detail, from, Some(size)))
    }

    /// Counts matches in id order.
    pub fn count<'a>(
        &'a self,
        hub: &'a Hub,
        from: Place<InstanceId>,
    ) -> BoxFuture<'a, Result<Found<InstanceView, Place<InstanceId>>, Unavailable>> {
        Box::pin(async move {
            if self.expression.is_some() {
                return self.scan_by_id(hub, Detail::Bare, from, None).await;
            }
            let (count, next) = super::count(hub, &self.search, from).await?;
            Ok(Found { items: Vec::new(), count, next, scan: None })
        })
    }

    /// Up to `size` matches, newest first.
    pub fn newest<'a>(
        &'a self,
        hub: &'a Hub,
        detail: Detail,
        after: Position,
        size: usize,
    ) -> BoxFuture<'a, Result<Found<InstanceView, Position>, Unavailable>> {
        Box::pin(async move {
            let (search, reread) = &self.reading(detail);
            let read = |after, size| async move {
                super::newest(hub, search, *reread, after, size).await.map(|page| (page.instances, page.next))
            };
            let found = scan(self.expression.as_ref(), read, Position::of, (after, Some(size))).await?;
            Ok(without_values(found, detail))
        })
    }

    async fn scan_by_id(
        &self,
        hub: &Hub,
        detail: Detail,
        from: Place<InstanceId>,
        size: Option<usize>,
    ) -> Result<Found<InstanceView, Place<InstanceId>>, Unavailable> {
        let (search, reread) = &self.reading(detail);
        let read = |from, size| async move {
            let page = super::search(hub, search, *reread, from, size).await?;
            Ok((Vec::from_iter(page.items.into_iter().map(|it| it.1)), page.next))
        };
        let after = |it: &InstanceView| Place {
            partition: it.instance.partition(hub.partitions()),
            after: Some(it.instance.clone()),
        };
        Ok(without_values(scan(self.expression.as_ref(), read, after, (from, size)).await?, detail))
    }

    /// The search for the candidates, and the detail for which each is read again.
    fn reading(&self, detail: Detail) -> (Search, Detail) {
        let mut search = self.search.clone();
        let Some(expression) = &self.expression else { return (search, detail) };
        expression.narrow(&mut search);
        search.values = Some(if detail == Detail::Bare { expression.values() } else { Values::ALL });
        (search, Detail::Bare)
    }
}

fn without_values<C>(mut found: Found<InstanceView, C>, detail: Detail) -> Found<InstanceView, C> {
    for view in found.items.iter_mut().filter(|_| detail == Detail::Bare) {
        (view.input, view.output, view.custom_status) = (None, None, None);
    }
    found
}

/// Up to `size` entities for which the expression is true, if there is one.
pub fn entities_where<'a>(
    hub: &'a Hub,
    (filter, expression): (&'a EntitiesFilter, Option<&'a Arc<Expression>>),
    from: Place<EntityId>,
    size: usize,
    states: States,
) -> BoxFuture<'a, Result<Found<EntityView, Place<EntityId>>, Unavailable>> {
    let read_states = if expression.is_some_and(|it| it.reads_state()) { States::Shown } else { states };
    let read = move |from, size| async move {
        let page = super::entities(hub, filter, from, size, read_states).await?;
        Ok((Vec::from_iter(page.items.into_iter().map(|it| it.1)), page.next))
    };
    let after = |it: &EntityView| Place {
        partition: it.entity.as_instance().partition(hub.partitions()),
        after: Some(it.entity.clone()),
    };
    Box::pin(async move {
        let mut found = scan(expression, read, after, (from, Some(size))).await?;
        found.items.iter_mut().filter(|_| states == States::Left).for_each(|it| it.state = None);
        Ok(found)
    })
}

/// Reads candidates until the page is full or the time is up. Without a `size`, it only counts.
async fn scan<T, C, Read>(
    expression: Option<&Arc<Expression>>,
    read: impl Fn(C, usize) -> Read,
    after: impl Fn(&T) -> C,
    (mut from, size): (C, Option<usize>),
) -> Result<Found<T, C>, Unavailable>
where
    T: Item + Subject + Send + 'static,
    Read: Future<Output = Result<(Vec<T>, Option<C>), Unavailable>>,
{
    let mut candidates = size.unwrap_or(CANDIDATES_MAX);
    let Some(expression) = expression else { return read(from, candidates).await.map(Found::of) };
    let (deadline, mut scan, mut bytes) = (Deadline::after(REQUEST_TIME), Scan::default(), 0);
    let mut found = Found::of((Vec::new(), None));
    loop {
        let (views, next) = read(from, candidates).await?;
        let (unread, expression) = (views.len(), Arc::clone(expression));
        let evaluated = tokio::task::spawn_blocking(move || evaluate(&expression, views, deadline)).await;
        let evaluated =
            evaluated.map_err(|_| Unavailable::Halted("the expression has panicked".to_owned()))?;
        let (count, mut is_full) = (evaluated.len(), false);
        for (position, (view, outcome)) in (1..).zip(evaluated) {
            let is_listed = outcome == Ok(true) && size.is_some();
            bytes += if is_listed { view.bytes() } else { 0 };
            scan.examined += 1;
            found.count += u64::from(outcome == Ok(true));
            if let Err(error) = outcome {
                scan.unevaluated += 1;
                scan.first_error.get_or_insert_with(|| format!("{:?}: {error}", view.id()));
            }
            is_full = is_listed && (size == Some(found.items.len() + 1) || bytes >= BYTES_MAX);
            let ends = (is_full || position == count) && position < unread;
            found.next = ends.then(|| after(&view));
            found.items.extend(is_listed.then_some(view));
            if ends {
                return Ok(Found { scan: Some(scan), ..found });
            }
        }
        match next {
            Some(next) if !is_full && !deadline.is_interrupted() => from = next,
            next => return Ok(Found { next, scan: Some(scan), ..found }),
        }
        candidates = CANDIDATES_MAX.min(4 * candidates).max(candidates);
    }
}

/// Evaluates at least one view, and further ones until the deadline.
fn evaluate<T: Subject>(
    expression: &Expression,
    views: Vec<T>,
    deadline: Deadline,
) -> Vec<(T, Result<bool, String>)> {
    let in_time = views.into_iter().enumerate().take_while(|(at, _)| *at == 0 || !deadline.is_interrupted());
    Vec::from_iter(in_time.map(|(_, view)| {
        let outcome = expression.evaluate(&view);
        (view, outcome)
    }))
}
