//! Finds the reasons why a restart or rewind may not do what its caller expects. Each API asks before it proposes one.

use std::fmt;

use engine::event::{EventKind, HistoryEvent};
use engine::id::InstanceId;
use engine::limits::RESET_DESCENDANTS_MAX;
use engine::partition::StatusName;
use engine::partition::command::Rewind;
use engine::partition::rewind_preview::{Ambiguous, Preview};
use futures_util::future::BoxFuture;
use partition::messages::Unavailable;
use partition::query;
use peers::bulk;
use prost::Message as _;
use runtime::observe::codes::{self, Code};

use crate::Hub;

/// History events per read.
const PAGE: usize = 500;

/// Why a restart or rewind needs the caller's explicit consent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Doubt {
    /// This instance has continued as new, so its first input is gone.
    Continued(InstanceId),
    /// This sub-orchestration was purged, and would start from its beginning.
    Purged(InstanceId),
    /// This sub-orchestration was terminated, and would start from its beginning.
    Terminated(InstanceId),
    /// The code of this instance may have caught a failure that would be retried.
    MaybeCaught(InstanceId, Ambiguous),
}

impl Doubt {
    /// The code of the refusal.
    pub fn code(&self) -> &'static Code {
        match self {
            Self::Continued(_) => &codes::FIRST_INPUT_GONE,
            Self::Purged(_) | Self::Terminated(_) | Self::MaybeCaught(..) => &codes::REWIND_REPEATS_WORK,
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const STARTS_OVER: &str = "so it would start from its beginning and repeat its steps";
        match self {
            Self::Continued(id) => {
                write!(f, "instance {:?} has continued as new, so its first input is gone", id.as_str())
            }
            Self::Purged(id) => {
                write!(f, "sub-orchestration {:?} is missing or was purged, {STARTS_OVER}", id.as_str())
            }
            Self::Terminated(id) => {
                write!(f, "sub-orchestration {:?} was terminated, {STARTS_OVER}", id.as_str())
            }
            Self::MaybeCaught(id, Ambiguous { name, end }) => write!(
                f,
                "instance {:?} may have caught the failure of {name:?}, which its own error does not mention; \
                 the rewind would run that step again, and a reset with `--to {end}` would keep its failure",
                id.as_str()
            ),
        }
    }
}

impl Hub {
    /// Checks that a restart of the instance would run it from its beginning.
    pub fn restart_doubt<'a>(
        &'a self,
        id: &'a InstanceId,
    ) -> BoxFuture<'a, Result<Option<Doubt>, Unavailable>> {
        Box::pin(async move {
            let Some(view) = self.instance(id, false).await? else { return Ok(None) };
            let (mut beginnings, mut next) = (Vec::new(), Some(0));
            while let Some(after) = next {
                let Some(page) = self.history(id, after, PAGE).await? else { return Ok(None) };
                let events = page.events.into_iter().filter_map(|it| HistoryEvent::decode(it.event).ok());
                beginnings.extend(events.filter(|it| {
                    matches!(it.kind, Some(EventKind::ExecutionStarted(_) | EventKind::ExecutionRewound(_)))
                }));
                // Only a later execution can have been rewound.
                next = page.next.filter(|_| view.first_execution.is_some() && beginnings.len() < 2);
            }
            Ok(view.has_continued(beginnings.iter()).then(|| Doubt::Continued(id.clone())))
        })
    }

    /// Checks a rewind without options.
    pub fn rewind_doubt<'a>(
        &'a self,
        id: &'a InstanceId,
    ) -> BoxFuture<'a, Result<Option<Doubt>, Unavailable>> {
        Box::pin(async move {
            let command = plain_rewind(id);
            let preview = self.preview_rewind(id, &command).await?;
            Ok(self.rewind_doubts(id, &command, &preview).await?.into_iter().next())
        })
    }

    /// Plans a rewind or reset.
    pub async fn preview_rewind(&self, id: &InstanceId, command: &Rewind) -> Result<Preview, Unavailable> {
        let query = query::RewindPreview(Box::new(command.clone()));
        self.query(id.partition(self.partitions()), query).await
    }

    /// The work that a previewed rewind may repeat, in the instance and in the descendants that it rewinds in turn.
    pub fn rewind_doubts<'a>(
        &'a self,
        id: &'a InstanceId,
        command: &'a Rewind,
        preview: &'a Preview,
    ) -> BoxFuture<'a, Result<Vec<Doubt>, Unavailable>> {
        Box::pin(async move {
            let (mut doubts, mut children) = read(id, preview);
            // A reset retries no child. The limit also ends a cycle of reused ids.
            let (retries, mut budget) = (command.to.is_none(), RESET_DESCENDANTS_MAX);
            while !children.is_empty() {
                children.truncate(budget);
                budget -= children.len();
                let checks =
                    bulk::each(std::mem::take(&mut children), |child| self.check_child(child, retries));
                for (found, below) in checks.await? {
                    doubts.extend(found);
                    children.extend(below);
                }
            }
            Ok(doubts)
        })
    }

    async fn check_child(&self, id: InstanceId, retries: bool) -> Result<Findings, Unavailable> {
        let Some(child) = self.instance(&id, false).await? else {
            return Ok((vec![Doubt::Purged(id)], Vec::new()));
        };
        if retries && child.status == StatusName::Terminated {
            return Ok((vec![Doubt::Terminated(id)], Vec::new()));
        }
        if !retries || child.status != StatusName::Failed {
            return Ok(Findings::default());
        }
        let preview = self.preview_rewind(&id, &plain_rewind(&id)).await?;
        Ok(read(&id, &preview))
    }
}

/// The doubts about one instance, and the children that it would await again.
type Findings = (Vec<Doubt>, Vec<InstanceId>);

fn read(id: &InstanceId, preview: &Preview) -> Findings {
    let doubt = preview.ambiguous.clone().map(|it| Doubt::MaybeCaught(id.clone(), it));
    let children = preview.awaited.iter().filter_map(|child| InstanceId::parse(child).ok());
    (Vec::from_iter(doubt), children.collect())
}

fn plain_rewind(id: &InstanceId) -> Rewind {
    Rewind { instance: id.as_str().to_owned(), ..Rewind::default() }
}
