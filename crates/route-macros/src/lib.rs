//! One declaration per HTTP route, for both the router and the OpenAPI document.
//!
//! The server needs only a route's method and path. The code that builds its OpenAPI entry is slow to compile, so it
//! exists only in the tests that keep the checked-in documents fresh.

use proc_macro::TokenStream;
use proc_macro2::{Ident, TokenStream as Tokens, TokenTree};
use quote::{format_ident, quote};

/// Declares a handler's route. The arguments are those of `utoipa::path`, and must start with `METHOD, path = "…"`.
#[proc_macro_attribute]
pub fn route(arguments: TokenStream, handler: TokenStream) -> TokenStream {
    let (arguments, handler) = (Tokens::from(arguments), Tokens::from(handler));
    let name = handler.clone().into_iter().skip_while(|token| token.to_string() != "fn").nth(1);
    match (name, &Vec::from_iter(arguments.clone())[..]) {
        (Some(name), [TokenTree::Ident(method), _, TokenTree::Ident(key), _, path, ..]) if key == "path" => {
            let (constant, method) = (constant_of(&name.to_string()), method.to_string().to_uppercase());
            quote! {
                const #constant: (&str, &str) = (#method, #path);
                #[cfg_attr(test, utoipa::path(#arguments))]
                #handler
            }
        }
        _ => quote!(compile_error!("expected `#[route(METHOD, path = \"…\", …)]` on a function");),
    }
    .into()
}

/// The method and path of a handler in the same module, as in `("GET", "/healthz")`.
#[proc_macro]
pub fn endpoint(handler: TokenStream) -> TokenStream {
    let constant = constant_of(&handler.to_string());
    quote!(#constant).into()
}

fn constant_of(handler: &str) -> Ident {
    format_ident!("ENDPOINT_OF_{}", handler.to_uppercase())
}
