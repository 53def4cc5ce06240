//! The orchestration context: identity, time, ids, custom status and continue-as-new.
//!
//! Its values are stable across replays. Further methods are in `calls`, `entities` and `patches`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::SystemTime;

use serde::Serialize;

use super::ids;
use super::turn::{Next, Phase, Turn};
use crate::failure::Failure;
use crate::{time, value};

/// An orchestration's API for scheduling work, waiting, and reading deterministic time and ids.
///
/// Calls are scheduled when they are made, not when they are awaited. Two calls made before either is awaited
/// run in parallel, and dropping a call's future does not cancel it.
///
/// ```
/// # use outlast_sdk::{activity, all, orchestration, ActivityContext, Context, Failure};
/// # #[activity]
/// # async fn hello(_: ActivityContext, name: String) -> Result<String, Failure> { Ok(name) }
/// #[orchestration]
/// async fn greet(ctx: Context, names: Vec<String>) -> Result<Vec<String>, Failure> {
///     let calls = names.iter().map(|name| ctx.call(hello, name));
///     all(calls).await.into_iter().collect()
/// }
/// ```
#[derive(Clone)]
pub struct Context {
    pub(super) turn: Rc<RefCell<Turn>>,
}

impl fmt::Debug for Context {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Context").field("identity", &self.turn.borrow().identity).finish()
    }
}

impl Context {
    pub(super) fn new(turn: Rc<RefCell<Turn>>) -> Self {
        Self { turn }
    }

    /// The id of this instance.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// let parcel_id = format!("{}-parcel-1", ctx.instance_id());
    /// # }
    /// ```
    pub fn instance_id(&self) -> String {
        self.turn.borrow().identity.instance.clone()
    }

    /// The id of this execution; it changes when the instance continues as new, and when it is rewound.
    ///
    /// After a rewind, replayed code also sees the new id, so use it for logging only.
    /// [`new_id`](Self::new_id) is stable across rewinds.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// tracing::info!(execution = ctx.execution_id(), "a new month begins");
    /// # }
    /// ```
    pub fn execution_id(&self) -> String {
        self.turn.borrow().identity.execution.clone()
    }

    /// The name under which this orchestration was started.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// assert_eq!(ctx.name(), "fulfil-order");
    /// # }
    /// ```
    pub fn name(&self) -> String {
        self.turn.borrow().identity.name.clone()
    }

    /// The version with which this orchestration was started, if any.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// let is_old = ctx.version().is_none();
    /// # }
    /// ```
    pub fn version(&self) -> Option<String> {
        self.turn.borrow().identity.version.clone()
    }

    /// The id of the instance that called this one, if any.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// let is_called = ctx.parent_id().is_some();
    /// # }
    /// ```
    pub fn parent_id(&self) -> Option<String> {
        self.turn.borrow().identity.parent.clone()
    }

    /// The tags with which this instance was started.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// let is_urgent = ctx.tags().get("priority").is_some_and(|tag| tag == "urgent");
    /// # }
    /// ```
    pub fn tags(&self) -> BTreeMap<String, String> {
        self.turn.borrow().identity.tags.clone()
    }

    /// Returns the current turn's timestamp, which is stable across replays and never decreases.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(ctx: outlast_sdk::Context) {
    /// let deadline = ctx.now() + Duration::from_secs(24 * 3600);
    /// # }
    /// ```
    pub fn now(&self) -> SystemTime {
        time::to_system(&self.turn.borrow().now)
    }

    /// Generates a UUID that is stable across replays.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// let reservation = ctx.new_id();
    /// # }
    /// ```
    pub fn new_id(&self) -> String {
        let mut turn = self.turn.borrow_mut();
        turn.ids_made += 1;
        ids::uuid(&turn)
    }

    /// Generates a pseudo-random number that is stable across replays. It is not cryptographically secure.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// let winner = ctx.random() % 100;
    /// # }
    /// ```
    pub fn random(&self) -> u64 {
        let mut turn = self.turn.borrow_mut();
        turn.ids_made += 1;
        ids::number(&turn)
    }

    /// Whether the orchestration is replaying its history.
    ///
    /// There is no need to check this before logging: `tracing` events are suppressed during replay.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// if !ctx.is_replaying() {
    ///     println!("this is shown once, more or less");
    /// }
    /// # }
    /// ```
    pub fn is_replaying(&self) -> bool {
        self.turn.borrow().phase == Phase::Replaying
    }

    /// Sets the custom status that clients see.
    ///
    /// A value that cannot be serialized as JSON leaves the status as it was.
    ///
    /// ```
    /// # fn example(ctx: outlast_sdk::Context) {
    /// ctx.set_custom_status("waiting for the warehouse");
    /// # }
    /// ```
    pub fn set_custom_status<T: Serialize>(&self, status: T) {
        match value::write(&status) {
            Ok(status) => self.turn.borrow_mut().custom_status = Some(status),
            Err(error) => tracing::warn!(%error, "custom status cannot be written as JSON"),
        }
    }

    /// Ends this execution and begins the next one with a new input and an empty history.
    ///
    /// On success, the future never resolves. Unprocessed external events carry over to the new execution.
    ///
    /// ```
    /// # use outlast_sdk::{orchestration, Context, Failure};
    /// # use std::time::Duration;
    /// #[orchestration]
    /// async fn every_hour(ctx: Context, count: u64) -> Result<(), Failure> {
    ///     ctx.timer(Duration::from_secs(3600)).await;
    ///     ctx.continue_as_new(count + 1).await
    /// }
    /// ```
    ///
    /// # Errors
    /// The input cannot be serialized as JSON.
    pub async fn continue_as_new<T, E: From<Failure>>(&self, input: impl Serialize) -> Result<T, E> {
        self.continue_with(input, None).await
    }

    /// Like [`Self::continue_as_new`], and sets the version of the new execution.
    ///
    /// Use it to move an eternal orchestration to new code or new workers
    /// ([`Worker::versions`](crate::Worker::versions)).
    ///
    /// ```
    /// # use outlast_sdk::{orchestration, Context, Failure};
    /// # use std::time::Duration;
    /// #[orchestration]
    /// async fn every_hour(ctx: Context, count: u64) -> Result<(), Failure> {
    ///     ctx.timer(Duration::from_secs(3600)).await;
    ///     ctx.continue_as_new_with_version(count + 1, "2.0").await
    /// }
    /// ```
    ///
    /// # Errors
    /// The input cannot be serialized as JSON.
    pub async fn continue_as_new_with_version<T, E: From<Failure>>(
        &self,
        input: impl Serialize,
        version: impl Into<String>,
    ) -> Result<T, E> {
        self.continue_with(input, Some(version.into())).await
    }

    async fn continue_with<T, E: From<Failure>>(
        &self,
        input: impl Serialize,
        version: Option<String>,
    ) -> Result<T, E> {
        let input = value::write(&input).map_err(|error| E::from(error.into()))?;
        self.turn.borrow_mut().continue_as_new = Some(Next { input, version });
        std::future::pending().await
    }
}
