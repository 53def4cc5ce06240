//! Registers orchestrations, activities, entities and resources with a worker.

use std::future::Future;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Worker;
use crate::activity::ActivityContext;
use crate::definition::{ActivityCode, Orchestration, OrchestrationCode};
use crate::entity::Entity;
use crate::failure::Failure;
use crate::observe::{Observer, WorkerEvent};
use crate::orchestration::context::Context;

impl Worker {
    /// Registers an orchestration.
    ///
    /// ```
    /// # use outlast_sdk::{orchestration, Context, Failure, Worker};
    /// #[orchestration]
    /// async fn answer(_: Context, _: ()) -> Result<u32, Failure> {
    ///     Ok(42)
    /// }
    /// let worker = Worker::new("http://localhost:4001").orchestration(answer);
    /// ```
    #[must_use]
    pub fn orchestration<O: OrchestrationCode>(self, orchestration: O) -> Self {
        let name = orchestration.name().to_owned();
        self.orchestration_fn(name, O::run)
    }

    /// Registers a closure as an orchestration. It must be deterministic; see [`Context`].
    ///
    /// ```
    /// # use outlast_sdk::{Context, Failure, Worker};
    /// let worker = Worker::new("http://localhost:4001")
    ///     .orchestration_fn("answer", async |_: Context, _: ()| Ok::<_, Failure>(42));
    /// ```
    #[must_use]
    pub fn orchestration_fn<I, O, E, F, Fut>(mut self, name: impl Into<String>, code: F) -> Self
    where
        I: DeserializeOwned + 'static,
        O: Serialize,
        E: Into<Failure>,
        F: Fn(Context, I) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<O, E>> + 'static,
    {
        self.registry.add_orchestration(name.into(), code);
        self
    }

    /// Accepts only these versions of an orchestration, leaving other versions to other workers.
    ///
    /// By default, a worker accepts all versions. Versions are compared as strings, and `""` matches
    /// unversioned instances. The server applies the filter, so one without work item filters sends every
    /// version.
    ///
    /// ```
    /// # use outlast_sdk::{orchestration, Context, Failure, Worker};
    /// # #[orchestration]
    /// # async fn pay(_: Context, cents: u64) -> Result<u64, Failure> { Ok(cents) }
    /// let worker = Worker::new("http://localhost:4001").orchestration(pay).versions(pay, ["2.0", "2.1"]);
    /// ```
    #[must_use]
    pub fn versions<O: Orchestration>(
        mut self,
        orchestration: O,
        versions: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let known = self.registry.versions.entry(orchestration.name().to_owned()).or_default();
        known.extend(versions.into_iter().map(Into::<String>::into));
        self
    }

    /// Registers an activity. Each call runs as a Tokio task.
    ///
    /// ```
    /// # use outlast_sdk::{activity, ActivityContext, Failure, Worker};
    /// #[activity]
    /// async fn hello(_: ActivityContext, name: String) -> Result<String, Failure> {
    ///     Ok(format!("hello {name}"))
    /// }
    /// let worker = Worker::new("http://localhost:4001").activity(hello);
    /// ```
    #[must_use]
    pub fn activity<A: ActivityCode>(self, activity: A) -> Self {
        let name = activity.name().to_owned();
        self.activity_fn(name, A::run)
    }

    /// Registers a closure as an activity.
    ///
    /// ```
    /// # use outlast_sdk::{ActivityContext, Failure, Worker};
    /// let worker = Worker::new("http://localhost:4001")
    ///     .activity_fn("hello", |_: ActivityContext, name: String| async move {
    ///         Ok::<_, Failure>(format!("hello {name}"))
    ///     });
    /// ```
    #[must_use]
    pub fn activity_fn<I, O, E, F, Fut>(mut self, name: impl Into<String>, code: F) -> Self
    where
        I: DeserializeOwned + 'static,
        O: Serialize,
        E: Into<Failure>,
        F: Fn(ActivityContext, I) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<O, E>> + Send + 'static,
    {
        self.registry.add_activity(name.into(), code);
        self
    }

    /// Registers an entity type.
    ///
    /// ```
    /// # use outlast_sdk::{entity, Worker};
    /// # use serde::{Deserialize, Serialize};
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Counter {
    ///     value: i64,
    /// }
    ///
    /// #[entity]
    /// impl Counter {
    ///     fn add(&mut self, amount: i64) -> i64 {
    ///         self.value += amount;
    ///         self.value
    ///     }
    /// }
    /// let worker = Worker::new("http://localhost:4001").entity::<Counter>();
    /// ```
    #[must_use]
    pub fn entity<N: Entity>(mut self) -> Self {
        self.registry.add_entity::<N>();
        self
    }

    /// Registers a shared resource, such as a connection pool, that activities and entities look up by type.
    ///
    /// ```
    /// # use outlast_sdk::{activity, ActivityContext, Failure, Worker};
    /// struct Shop {
    ///     name: String,
    /// }
    ///
    /// #[activity]
    /// async fn welcome(ctx: ActivityContext) -> Result<String, Failure> {
    ///     Ok(format!("welcome to {}", ctx.resource::<Shop>().name))
    /// }
    /// let worker = Worker::new("http://localhost:4001")
    ///     .resource(Shop { name: "Pens & Ink".to_owned() })
    ///     .activity(welcome);
    /// ```
    #[must_use]
    pub fn resource<T: Send + Sync + 'static>(self, value: T) -> Self {
        self.registry.resources.insert(value);
        self
    }

    /// Sets a callback that receives worker events, for metrics.
    ///
    /// ```
    /// # use outlast_sdk::{Worker, WorkerEvent};
    /// let worker = Worker::new("http://localhost:4001").on_event(|event| match event {
    ///     WorkerEvent::ActivityDone { name, took, failed } => println!("{name} {took:?} {failed}"),
    ///     _ => {}
    /// });
    /// ```
    #[must_use]
    pub fn on_event(mut self, observer: impl Fn(&WorkerEvent<'_>) + Send + Sync + 'static) -> Self {
        self.registry.observer = Observer::new(observer);
        self
    }
}
