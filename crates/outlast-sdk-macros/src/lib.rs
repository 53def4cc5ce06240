//! Procedural macros for `outlast-sdk`, which re-exports them and has examples.
//!
//! - `function`: an `async fn` becomes a definition that can be called, registered and started;
//! - `entity`: the methods of a state or a trait become operations;
//! - `failure`: an error enum that keeps its variant and fields across the wire.
//!
//! The macros only implement the SDK's traits, which you can also implement manually.

#![deny(missing_docs)]

mod entity;
mod failure;
mod function;
mod options;

use proc_macro::TokenStream;
use syn::parse_macro_input;

use function::Kind;

/// Makes an `async fn(ctx: Context, input…) -> Result<Output, Error>` an orchestration.
///
/// Use the function's name to register, start or call it. Its body becomes the associated function `run`.
/// `#[orchestration(name = "…")]` overrides its name in the task hub.
#[proc_macro_attribute]
pub fn orchestration(options: TokenStream, item: TokenStream) -> TokenStream {
    function(Kind::Orchestration, options, item)
}

/// Makes an `async fn(ctx: ActivityContext, input…) -> Result<Output, Error>` an activity.
///
/// Use the function's name to register or call it. Its body becomes the associated function `run`.
/// `#[activity(name = "…")]` overrides its name in the task hub.
#[proc_macro_attribute]
pub fn activity(options: TokenStream, item: TokenStream) -> TokenStream {
    function(Kind::Activity, options, item)
}

fn function(kind: Kind, options: TokenStream, item: TokenStream) -> TokenStream {
    let options = parse_macro_input!(options as options::Name);
    let item = parse_macro_input!(item as syn::ItemFn);
    function::expand(kind, &options, &item).unwrap_or_else(|error| error.to_compile_error()).into()
}

/// Makes the methods of an `impl` block the operations of an entity, whose state is the type itself.
///
/// The state must implement `Default`, `Serialize` and `Deserialize`. The entity's name is the type's name in
/// lower case, unless `#[entity(name = "…")]` overrides it.
///
/// On a trait, the macro defines only the name and interface, which callers refer to as `dyn Trait`. On
/// `impl Trait for State`, it makes `State` implement that entity. The trait may contain only methods without
/// bodies, and must be at least as visible as its states.
#[proc_macro_attribute]
pub fn entity(options: TokenStream, item: TokenStream) -> TokenStream {
    let options = parse_macro_input!(options as options::Name);
    let item = parse_macro_input!(item as syn::Item);
    entity::expand(&options, &item).unwrap_or_else(|error| error.to_compile_error()).into()
}

/// Converts an error enum to and from `Failure`: variants map to kinds, and fields to properties.
///
/// Exactly one variant must hold a `Failure`, as the catch-all. Variants accept `#[failure(kind = "…")]` and
/// `#[failure(non_retriable)]`. Mark a source error with `#[failure(cause)]`, or with `thiserror`'s `#[from]`
/// or `#[source]`.
#[proc_macro_derive(Failure, attributes(failure))]
pub fn failure(item: TokenStream) -> TokenStream {
    let item = parse_macro_input!(item as syn::DeriveInput);
    failure::expand(&item).unwrap_or_else(|error| error.to_compile_error()).into()
}
