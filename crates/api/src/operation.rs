//! The `operations!` macro, which declares each admin operation once.
//!
//! The server's router, permission check and OpenAPI document, the typed client and the CLI's arguments all read
//! the [`Operation`] that it implements. See docs/contributing/add-an-admin-operation.md.

use std::fmt::Display;
use std::str::FromStr;

use serde::Serialize;
use serde::de::DeserializeOwned;
use utoipa::openapi::path::Parameter;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{IntoParams, ToSchema};

use crate::{Declaration, ParameterKind, Request};

/// One request of an admin operation: its path parameters, query and body.
pub trait Operation: Sized + Send + 'static {
    /// Route, permission and policy.
    const DECLARATION: Declaration;
    /// The query parameter that may be repeated, and its field.
    const REPEATED: Option<Repeated<Self::Query>> = None;

    /// The query parameters, or `()`.
    type Query: DeserializeOwned;
    /// The request body, or `()`.
    type Body: DeserializeOwned;
    /// The response body, or `()`.
    type Response: Serialize;

    /// `None` if a number in the path is invalid, or a declared query or object is missing.
    fn from_parts(path: &[String], query: Option<Self::Query>, body: Option<Self::Body>) -> Option<Self>;

    /// Whether this request leaves the cluster as it is.
    fn is_dry_run(&self) -> bool {
        false
    }

    /// The HTTP request.
    fn request(&self) -> Request<Self::Response>;

    /// The OpenAPI descriptions of its types.
    fn schemas() -> Schemas;
}

/// The name of a repeatable query parameter, and its field in the query `Q`.
pub type Repeated<Q> = (&'static str, fn(&mut Q) -> &mut Vec<String>);

/// The type of a path parameter.
pub trait PathValue: FromStr + Display {
    /// Its kind.
    const KIND: ParameterKind;
    /// What a client function takes.
    type Argument<'a>: Into<Self>;
}

impl PathValue for String {
    const KIND: ParameterKind = ParameterKind::Text;
    type Argument<'a> = &'a str;
}

impl PathValue for u32 {
    const KIND: ParameterKind = ParameterKind::U32;
    type Argument<'a> = Self;
}

impl PathValue for u64 {
    const KIND: ParameterKind = ParameterKind::U64;
    type Argument<'a> = Self;
}

/// The OpenAPI descriptions of an operation's types.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "utoipa's types have none")]
pub struct Schemas {
    /// The query parameters.
    pub query: Vec<Parameter>,
    /// Schema name of the request body, if that is an object.
    pub body: Option<String>,
    /// Schema name of the response, unless it is always empty.
    pub response: Option<String>,
    /// Those two schemas, and all that they refer to.
    pub components: Vec<(String, RefOr<Schema>)>,
}

impl Schemas {
    pub(crate) fn with_query<Q: IntoParams>(self) -> Self {
        Self { query: Q::into_params(|| None), ..self }
    }

    pub(crate) fn with_body<B: ToSchema>(mut self) -> Self {
        Self { body: Some(self.add::<B>()), ..self }
    }

    pub(crate) fn with_response<R: ToSchema>(mut self) -> Self {
        Self { response: Some(self.add::<R>()), ..self }
    }

    fn add<T: ToSchema>(&mut self) -> String {
        T::schemas(&mut self.components);
        self.components.push((T::name().into_owned(), T::schema()));
        T::name().into_owned()
    }
}

/// Declares operations. Each gets a request type that implements [`Operation`], and a client function.
///
/// ```text
/// /// The OpenAPI summary.
/// ///
/// /// Its description.
/// DrainNode = POST "/api/v1/nodes/{node}/drain" {
///     fn drain_node(node: String) -> ClusterNode, query: DrainQuery, dry_run: |it| it.query.dry_run;
///     need: Need::Node(Action::Administer),
///     policy: Policy::IfChanged(AdminOp::DrainNode),
/// }
/// ```
///
/// The signature names the path parameters and the response, then any `query`, `body` or `payload`, and which
/// requests are dry runs. `need` and the keys after it are fields of [`Declaration`].
macro_rules! operations {
    (@or_unit) => { () };
    (@or_unit $name:ty) => { $name };
    (@is_given $($given:tt)+) => { true };
    (@is_given) => { false };
    (@response $schemas:expr, ()) => { $schemas };
    (@response $schemas:expr, Option $name:ident) => { $schemas.with_response::<$name>() };
    (@response $schemas:expr, $name:ident) => { $schemas.with_response::<$name>() };
    (tag = $tag:literal; $(
        $(#[doc = $doc:literal])*
        $name:ident = $method:ident $path:literal {
            fn $function:ident($($parameter:ident: $kind:ty),*) -> $response:tt $(<$inner:ident>)?
                $(, query: $query:ident $(repeating $repeated:ident)?)?
                $(, body: $body:ident)?
                $(, payload: $payload:ident)?
                $(, dry_run: $dry_run:expr)?;
            need: $need:expr,
            $($key:ident: $value:expr,)*
        }
    )*) => {$(
        $(#[doc = $doc])*
        #[derive(Debug)]
        pub struct $name {
            $(pub $parameter: $kind,)*
            $(pub query: $query,)?
            $(pub body: $body,)?
            $(pub payload: Option<Box<$payload>>,)?
        }

        $(#[doc = $doc])*
        pub fn $function(
            $($parameter: <$kind as crate::PathValue>::Argument<'_>,)*
            $(query: &$query,)? $(body: &$body,)? $(payload: Option<&$payload>,)?
        ) -> crate::Request<$response $(<$inner>)?> {
            crate::Operation::request(&$name {
                $($parameter: $parameter.into(),)*
                $(query: <$query>::clone(query),)?
                $(body: <$body>::clone(body),)?
                $(payload: payload.map(<$payload>::to_owned),)?
            })
        }

        impl crate::Operation for $name {
            const DECLARATION: crate::Declaration = {
                use crate::declaration::*;
                let signature = Declaration {
                    name: stringify!($name),
                    doc: &[$($doc),*],
                    method: stringify!($method),
                    path: $path,
                    parameters: &[$((stringify!($parameter), <$kind as crate::PathValue>::KIND)),*],
                    has_query: operations!(@is_given $($query)?),
                    has_dry_run: operations!(@is_given $($dry_run)?),
                    tag: $tag,
                    input: if operations!(@is_given $($body)?) { Input::Object } else { Input::None },
                    ..Declaration::DEFAULT
                };
                Declaration { need: $need, $($key: $value,)* ..signature }
            };
            $($(const REPEATED: Option<crate::Repeated<$query>> =
                Some((stringify!($repeated), |query| &mut query.$repeated));)?)?

            type Query = operations!(@or_unit $($query)?);
            type Body = operations!(@or_unit $($body)? $(Box<$payload>)?);
            type Response = $response $(<$inner>)?;

            fn from_parts(path: &[String], _query: Option<Self::Query>, _body: Option<Self::Body>) -> Option<Self> {
                let [$($parameter),*] = path else { return None };
                Some(Self {
                    $($parameter: $parameter.parse().ok()?,)*
                    $(query: Option::<$query>::from(_query)?,)?
                    $(body: Option::<$body>::from(_body)?,)?
                    $(payload: Option::<Box<$payload>>::from(_body),)?
                })
            }

            $(fn is_dry_run(&self) -> bool {
                let is_dry_run: fn(&Self) -> bool = $dry_run;
                is_dry_run(self)
            })?

            fn request(&self) -> crate::Request<Self::Response> {
                let path = format!($path $(, $parameter = crate::percent_encode(&self.$parameter.to_string()))*);
                crate::Request::new(http::Method::$method, path, self.is_dry_run(), Self::DECLARATION.wait)
                    $(.with_query::<$query>(&self.query))?
                    $(.with_body::<$body>(Some(&self.body)))?
                    $(.with_body::<$payload>(self.payload.as_deref()))?
            }

            // Inline, so that only the test that writes the OpenAPI document compiles it.
            #[inline]
            fn schemas() -> crate::Schemas {
                let schemas = crate::Schemas::default() $(.with_query::<$query>())? $(.with_body::<$body>())?;
                operations!(@response schemas, $response $($inner)?)
            }
        }
    )*};
}
pub(crate) use operations;
