//! The Rust SDK for Outlast and other Durable Task servers.
//!
//! Write orchestrations with [`Context`], run them with a [`Worker`], manage them with a [`Client`], and test
//! them with [`testing`].

#![doc = ""]
#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

// Macro output uses the crate's external name, even in the crate's own tests.
extern crate self as outlast_sdk;

mod activity;
mod client;
mod definition;
mod entity;
mod error;
mod event;
mod failure;
#[cfg(test)]
mod log_tests;
mod observe;
mod orchestration;
mod registry;
mod resources;
pub mod state;
pub mod testing;
mod time;
#[cfg(test)]
mod typed_tests;
mod value;
mod worker;

pub use activity::ActivityContext;
pub use client::Client;
pub use client::access::Access;
pub use client::calls::{CalledByClient, ClientCall};
pub use client::entities::{EntityState, FromClient, Sending};
pub use client::handle::{Ended, Handle};
pub use client::history::Step;
pub use client::instance::{Instance, Status};
pub use client::query::Query;
pub use client::start::Start;
pub use client::task_hub::{SingletonGuard, TaskHub};
pub use definition::{
    Activity, ActivityCode, ActivityDefinition, Definition, Given, Named, Orchestration, OrchestrationCode,
    OrchestrationDefinition, Signature,
};
pub use entity::context::{EntityContext, Sent};
pub use entity::id::EntityId;
pub use entity::{Entity, EntityInterface, Via};
pub use error::Error;
pub use event::{Event, EventWith};
pub use failure::{
    ELAPSED, FOREIGN_AWAIT, Failure, LOCK_RULES, NON_DETERMINISM, PANIC, SERIALIZATION, TERMINATED,
};
pub use observe::WorkerEvent;
pub use orchestration::call::{Call, SubOrchestration};
pub use orchestration::context::Context;
pub use orchestration::entities::{Called, EntityCall, Guard, Lock, Signalled};
pub use orchestration::future::{Timer, WaitEvent};
pub use orchestration::join::{All, Either, First, Select2, all, first, select2};
pub use orchestration::retry::Retry;
pub use orchestration::timeout::{Elapsed, Timeout};
pub use outlast_sdk_macros::{Failure, activity, entity, orchestration};
pub use worker::{Running, Worker};

/// The program of the comparison page must compile.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/reference/rust-sdk-comparison.md")]
mod comparison {}

/// Support for macro-generated code. Not public API.
#[doc(hidden)]
pub mod __private {
    use crate::failure::Failure;

    /// Implemented by `Result`, so that macros can see through type aliases.
    pub trait Returned {
        /// The `Ok` type.
        type Output;
        /// The `Err` type.
        type Error;
    }

    impl<O, E> Returned for Result<O, E> {
        type Output = O;
        type Error = E;
    }

    /// Detects whether an operation is fallible: `<Returns<T>>::CAN_FAIL` resolves to the inherent constant
    /// for a `Result`, and to [`CannotFail`] otherwise.
    #[derive(Debug)]
    pub struct Returns<T>(pub std::marker::PhantomData<T>);

    impl<O, E> Returns<Result<O, E>> {
        /// It is a `Result`.
        pub const CAN_FAIL: bool = true;
    }

    /// Fallback for return types other than `Result`.
    pub trait CannotFail {
        /// Always false.
        const CAN_FAIL: bool = false;
    }

    impl<T> CannotFail for Returns<T> {}

    /// An operation's return type, as its caller sees it.
    pub trait Outcome<const CAN_FAIL: bool> {
        /// The `Ok` type.
        type Output;
        /// The `Err` type.
        type Error;

        /// Normalises the return value to a `Result`.
        fn into_result(self) -> Result<Self::Output, Self::Error>;
    }

    impl<T> Outcome<false> for T {
        type Output = T;
        type Error = Failure;

        fn into_result(self) -> Result<T, Failure> {
            Ok(self)
        }
    }

    impl<O, E> Outcome<true> for Result<O, E> {
        type Output = O;
        type Error = E;

        fn into_result(self) -> Result<O, E> {
            self
        }
    }

    /// Deserializes an operation's input.
    pub fn read<T: serde::de::DeserializeOwned>(text: Option<&str>) -> Result<T, Failure> {
        crate::value::read(text).map_err(|error| {
            let message = format!("input is not what the operation takes: {error}");
            Failure::new(crate::failure::SERIALIZATION, message)
        })
    }

    /// Serializes an operation's output.
    pub fn write<T: serde::Serialize>(value: &T) -> Result<String, Failure> {
        Ok(crate::value::write(value)?)
    }

    /// The failure for an unknown operation.
    pub fn no_operation(entity: &str, operation: &str) -> Failure {
        Failure::new("NoSuchOperation", format!("entity '{entity}' has no operation '{operation}'"))
    }
}
