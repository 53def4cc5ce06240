//! Typed external events, shared as a constant between sender and receiver.
//!
//! On the wire, an event is a name and a JSON value. `Client` raises events and `Context` waits for them.

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

use serde::Serialize;

use crate::definition::Given;

/// The name of an external event and the type of its data.
///
/// ```
/// # use outlast_sdk::{Client, Context, Error, Event, Failure};
/// const APPROVED: Event<bool> = Event::new("approved");
///
/// async fn wait(ctx: Context) -> Result<bool, Failure> {
///     ctx.wait_event(APPROVED).await
/// }
/// async fn approve(client: Client, id: &str) -> Result<(), Error> {
///     client.raise(id, APPROVED, true).await
/// }
/// ```
pub struct Event<T> {
    name: Cow<'static, str>,
    data: PhantomData<fn() -> T>,
}

impl<T> Event<T> {
    /// Declares an event. Names are case-insensitive.
    ///
    /// ```
    /// const PACKED: outlast_sdk::Event<String> = outlast_sdk::Event::new("packed");
    /// ```
    pub const fn new(name: &'static str) -> Self {
        Self { name: Cow::Borrowed(name), data: PhantomData }
    }

    /// Returns the name as declared.
    ///
    /// ```
    /// assert_eq!(outlast_sdk::Event::<bool>::new("approved").name(), "approved");
    /// ```
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl<T> Clone for Event<T> {
    fn clone(&self) -> Self {
        Self { name: self.name.clone(), data: PhantomData }
    }
}

impl<T> fmt::Debug for Event<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Event").field(&self.name).finish()
    }
}

impl<T> From<&str> for Event<T> {
    fn from(name: &str) -> Self {
        Self { name: Cow::Owned(name.to_owned()), data: PhantomData }
    }
}

impl<T> From<String> for Event<T> {
    fn from(name: String) -> Self {
        Self { name: Cow::Owned(name), data: PhantomData }
    }
}

/// An event that can be raised with data of type `D`: a matching [`Event`], or an untyped name.
///
/// ```
/// # use outlast_sdk::{Client, Error, Event};
/// # const PACKED: Event<String> = Event::new("packed");
/// # async fn example(client: Client) -> Result<(), Error> {
/// client.raise("order-1", PACKED, "ann").await?;
/// client.raise("order-1", "packed", "ann").await?; // the data is not type-checked
/// # Ok(())
/// # }
/// ```
#[diagnostic::on_unimplemented(message = "`{D}` is not this event's data type")]
pub trait EventWith<D> {
    /// Returns the name and the data serialized as JSON.
    #[doc(hidden)]
    fn write(self, data: D) -> Result<(String, String), serde_json::Error>;
}

impl<T, D: Given<T>> EventWith<D> for Event<T> {
    fn write(self, data: D) -> Result<(String, String), serde_json::Error> {
        Ok((self.name.into_owned(), data.write()?))
    }
}

impl<D: Serialize> EventWith<D> for &str {
    fn write(self, data: D) -> Result<(String, String), serde_json::Error> {
        Ok((self.to_owned(), crate::value::write(&data)?))
    }
}
