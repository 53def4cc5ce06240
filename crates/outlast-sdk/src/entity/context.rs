//! What an operation can do besides changing its state: delete it, signal others, start orchestrations.
//!
//! These actions commit atomically with the state change, and are discarded if the operation fails.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use outlast_proto::durable_task as pb;
use pb::operation_action::OperationActionType as Action;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{EntityId, EntityInterface, Via, sealed};
use crate::definition::{Given, Orchestration};
use crate::failure::Failure;
use crate::resources::Resources;
use crate::{time, value};

/// Context of an entity operation. To receive it, declare a parameter `ctx: &mut EntityContext`.
///
/// ```
/// # use outlast_sdk::{entity, EntityContext};
/// # use serde::{Deserialize, Serialize};
/// #[derive(Default, Serialize, Deserialize)]
/// struct Cart {
///     items: Vec<String>,
/// }
///
/// #[entity]
/// impl Cart {
///     fn check_out(&mut self, ctx: &mut EntityContext) -> Vec<String> {
///         ctx.delete();
///         std::mem::take(&mut self.items)
///     }
/// }
/// ```
#[derive(Debug)]
pub struct EntityContext {
    id: EntityId,
    resources: Resources,
    actions: Arc<Mutex<Vec<Action>>>,
    is_deleted: bool,
    trace: Option<pb::TraceContext>,
}

impl EntityContext {
    pub(super) fn new(id: EntityId, resources: Resources, trace: Option<pb::TraceContext>) -> Self {
        Self { id, resources, actions: Arc::default(), is_deleted: false, trace }
    }

    /// Returns the requested actions and whether to delete the state.
    pub(super) fn end(self) -> (Vec<Action>, bool) {
        let actions = std::mem::take(&mut *self.actions.lock().unwrap_or_else(PoisonError::into_inner));
        (actions, self.is_deleted)
    }

    /// Returns this entity's id.
    ///
    /// ```
    /// # fn example(ctx: &mut outlast_sdk::EntityContext) {
    /// println!("{}", ctx.id().key());
    /// # }
    /// ```
    pub fn id(&self) -> &EntityId {
        &self.id
    }

    /// Returns the signal's W3C `traceparent`, if any; see
    /// [`Client::signal_traced`](crate::Client::signal_traced). It propagates to the signals and
    /// orchestrations that this operation starts.
    ///
    /// ```
    /// # fn example(ctx: &mut outlast_sdk::EntityContext) {
    /// let is_traced = ctx.traceparent().is_some();
    /// # }
    /// ```
    pub fn traceparent(&self) -> Option<&str> {
        self.trace.as_ref().map(|trace| trace.trace_parent.as_str())
    }

    /// Returns the accompanying W3C `tracestate`, if any.
    ///
    /// ```
    /// # fn example(ctx: &mut outlast_sdk::EntityContext) {
    /// let headers = [("traceparent", ctx.traceparent()), ("tracestate", ctx.tracestate())];
    /// # }
    /// ```
    pub fn tracestate(&self) -> Option<&str> {
        self.trace.as_ref()?.trace_state.as_deref()
    }

    /// Deletes the state: the next operation begins with the default one.
    ///
    /// ```
    /// # fn example(ctx: &mut outlast_sdk::EntityContext) {
    /// ctx.delete();
    /// # }
    /// ```
    pub fn delete(&mut self) {
        self.is_deleted = true;
    }

    /// Returns a resource registered with [`Worker::resource`](crate::Worker::resource).
    ///
    /// ```
    /// # struct Database;
    /// # fn example(ctx: &mut outlast_sdk::EntityContext) {
    /// let database = ctx.resource::<Database>();
    /// # }
    /// ```
    ///
    /// # Panics
    /// If no resource of this type is registered.
    pub fn resource<T: Send + Sync + 'static>(&self) -> Arc<T> {
        self.resources.get()
    }

    /// Returns a proxy for signalling an entity.
    ///
    /// ```
    /// # use outlast_sdk::{entity, EntityContext};
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Default, Serialize, Deserialize)]
    /// # struct Total { value: i64 }
    /// # #[entity]
    /// # impl Total { fn add(&mut self, amount: i64) { self.value += amount; } }
    /// # fn example(ctx: &mut EntityContext) {
    /// ctx.signal::<Total>("all").add(1);
    /// # }
    /// ```
    pub fn signal<N: EntityInterface + ?Sized>(&self, key: &str) -> N::Operations<Sent> {
        N::operations(self.sent(EntityId::of::<N>(key), None))
    }

    /// Like [`Self::signal`], but delays delivery until the given time. An entity can signal itself to set a
    /// timer.
    ///
    /// ```
    /// # use outlast_sdk::{entity, EntityContext};
    /// # use serde::{Deserialize, Serialize};
    /// # use std::time::{Duration, SystemTime};
    /// # #[derive(Default, Serialize, Deserialize)]
    /// # struct Lamp { is_on: bool }
    /// # #[entity]
    /// # impl Lamp { fn off(&mut self) { self.is_on = false; } }
    /// # fn example(ctx: &mut EntityContext) {
    /// ctx.signal_at::<Lamp>("hall", SystemTime::now() + Duration::from_secs(60)).off();
    /// # }
    /// ```
    pub fn signal_at<N: EntityInterface + ?Sized>(&self, key: &str, at: SystemTime) -> N::Operations<Sent> {
        N::operations(self.sent(EntityId::of::<N>(key), Some(at)))
    }

    fn sent(&self, id: EntityId, at: Option<SystemTime>) -> Sent {
        Sent { id, actions: Arc::clone(&self.actions), at, trace: self.trace.clone() }
    }

    /// Starts an orchestration with the given instance id, unless the id is in use.
    ///
    /// ```
    /// # use outlast_sdk::{EntityContext, Failure, Named};
    /// const REORDER: Named<u32, ()> = Named::new("reorder");
    ///
    /// # fn example(ctx: &mut EntityContext) -> Result<(), Failure> {
    /// ctx.start(REORDER, "reorder-pens", 100)
    /// # }
    /// ```
    ///
    /// # Errors
    /// The input cannot be serialized as JSON.
    pub fn start<O: Orchestration>(
        &mut self,
        orchestration: O,
        instance_id: &str,
        input: impl Given<O::Input>,
    ) -> Result<(), Failure> {
        let start = pb::StartNewOrchestrationAction {
            instance_id: instance_id.to_owned(),
            name: orchestration.name().to_owned(),
            input: Some(input.write()?),
            request_time: Some(time::to_wire(SystemTime::now())),
            parent_trace_context: self.trace.clone(),
            ..Default::default()
        };
        let mut actions = self.actions.lock().unwrap_or_else(PoisonError::into_inner);
        actions.push(Action::StartNewOrchestration(start));
        Ok(())
    }
}

/// Sends operations as signals from an entity. See [`EntityContext::signal`].
///
/// ```
/// # use outlast_sdk::*;
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Stock { left: u32 }
/// # #[entity]
/// # impl Stock { fn add(&mut self, pieces: u32) -> u32 { self.left += pieces; self.left } }
/// # fn example(ctx: &mut EntityContext) {
/// let pens: <Stock as EntityInterface>::Operations<Sent> = ctx.signal::<Stock>("pens");
/// pens.add(12);
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Sent {
    id: EntityId,
    actions: Arc<Mutex<Vec<Action>>>,
    at: Option<SystemTime>,
    trace: Option<pb::TraceContext>,
}

impl sealed::Sealed for Sent {}

impl Via for Sent {
    type Answer<O: DeserializeOwned + 'static, E: From<Failure> + 'static> = ();

    fn ask<I: Serialize, O: DeserializeOwned + 'static, E: From<Failure> + 'static>(
        &self,
        operation: &'static str,
        input: &I,
    ) {
        let input = match value::write(input) {
            Ok(input) => input,
            Err(error) => panic!("the input of `{operation}` cannot be written as JSON: {error}"),
        };
        let signal = pb::SendSignalAction {
            instance_id: self.id.to_string(),
            name: operation.to_owned(),
            input: Some(input),
            scheduled_time: self.at.map(time::to_wire),
            request_time: Some(time::to_wire(SystemTime::now())),
            parent_trace_context: self.trace.clone(),
        };
        self.actions.lock().unwrap_or_else(PoisonError::into_inner).push(Action::SendSignal(signal));
    }
}
