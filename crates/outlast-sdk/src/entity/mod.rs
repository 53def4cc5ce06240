//! Entities: small pieces of state with a name, changed by one operation at a time.
//!
//! - here: what an entity is, and how operations reach it;
//! - [`id`]: its name and key; [`context`]: what an operation can do besides changing the state;
//! - [`batch`]: runs the operations that the server has for one entity.
//!
//! Callers are in `orchestration::entities` and `client::entities`.

pub(crate) mod batch;
pub(crate) mod context;
pub(crate) mod id;

use std::future::Future;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use context::EntityContext;
pub(crate) use id::EntityId;

use crate::failure::Failure;

/// The caller's view of an entity: its name and operations.
///
/// Every [`Entity`] implements it. On a trait, [`#[entity]`](macro@crate::entity) implements it for
/// `dyn Trait`, so callers need neither the state nor the implementation, which may be in another program or
/// language.
///
/// ```
/// # use outlast_sdk::{entity, Context, EntityInterface, Failure};
/// #[entity]
/// pub trait Counter {
///     fn add(&mut self, amount: i64) -> i64;
/// }
///
/// async fn visit(ctx: Context) -> Result<i64, Failure> {
///     ctx.entity::<dyn Counter>("visits").add(1).await
/// }
/// assert_eq!(<dyn Counter as EntityInterface>::NAME, "counter");
/// ```
pub trait EntityInterface {
    /// Its name in the task hub, in lower case.
    const NAME: &'static str;
    /// A proxy with one method per operation.
    type Operations<V: Via>;

    /// Creates a proxy that sends operations through the given [`Via`].
    fn operations<V: Via>(via: V) -> Self::Operations<V>;
}

/// An entity's state and operations. [`#[entity]`](macro@crate::entity) implements it for an inherent `impl`
/// block or an implementation of an [interface](EntityInterface).
///
/// ```
/// # use outlast_sdk::{entity, EntityInterface, Failure};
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
///
///     fn take(&mut self, amount: i64) -> Result<i64, Failure> {
///         if amount > self.value {
///             return Err(Failure::new("TooLittle", format!("{} is left", self.value)));
///         }
///         self.value -= amount;
///         Ok(self.value)
///     }
/// }
/// assert_eq!(Counter::NAME, "counter");
/// ```
pub trait Entity: EntityInterface + Default + Serialize + DeserializeOwned + Send + 'static {
    /// Performs one operation on the state.
    fn perform(
        &mut self,
        ctx: &mut EntityContext,
        operation: &str,
        input: Option<&str>,
    ) -> impl Future<Output = Result<String, Failure>> + Send;
}

/// How an entity proxy delivers operations: as calls or as signals.
///
/// ```
/// # use outlast_sdk::{entity, Context, Failure};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Default, Serialize, Deserialize)]
/// # struct Counter { value: i64 }
/// # #[entity]
/// # impl Counter { fn add(&mut self, amount: i64) -> i64 { self.value += amount; self.value } }
/// # async fn example(ctx: Context) -> Result<(), Failure> {
/// let value: i64 = ctx.entity::<Counter>("a").add(1).await?; // a call returns a result
/// let nothing: () = ctx.signal::<Counter>("a").add(1); // a signal does not
/// # Ok(())
/// # }
/// ```
pub trait Via: sealed::Sealed {
    /// The return type of the proxy's methods.
    type Answer<O: DeserializeOwned + 'static, E: From<Failure> + 'static>;

    /// Sends an operation.
    #[doc(hidden)]
    #[track_caller]
    fn ask<I: Serialize, O: DeserializeOwned + 'static, E: From<Failure> + 'static>(
        &self,
        operation: &'static str,
        input: &I,
    ) -> Self::Answer<O, E>;
}

pub(crate) mod sealed {
    pub trait Sealed {}
}
