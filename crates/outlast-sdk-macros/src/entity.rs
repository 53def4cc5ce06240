//! Expands `#[entity]` into a caller interface and a worker implementation.
//!
//! The interface is the entity's name and an `…Operations` proxy that forwards each method to a `Via`. The
//! implementation is `perform`, which dispatches by operation name. A trait yields the interface, an `impl`
//! of that trait yields the implementation, and an inherent `impl` yields both.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::{
    Attribute, Error, FnArg, Ident, ImplItem, Item, ItemImpl, ItemTrait, Pat, Path, Receiver, ReceiverKind,
    ReturnType, Signature, TraitItem, Type, Visibility, parse_quote,
};

use crate::function::{Inputs, owned, pattern, unraw};
use crate::options::Name;

/// One operation.
struct Operation<'a> {
    attributes: &'a [Attribute],
    vis: &'a Visibility,
    signature: &'a Signature,
    takes_context: bool,
    inputs: Inputs<'a>,
    /// The parameter names from the source, where present.
    names: Vec<Ident>,
}

pub(crate) fn expand(options: &Name, item: &Item) -> syn::Result<TokenStream> {
    match item {
        Item::Trait(item) => of_trait(options, item),
        Item::Impl(item) => match &item.trait_ {
            Some((path, _)) => of_trait_for_state(options, item, path),
            None => of_state(options, item),
        },
        other => Err(Error::new_spanned(other, "#[entity] requires a trait or an `impl` block")),
    }
}

/// `impl State`.
fn of_state(options: &Name, item: &ItemImpl) -> syn::Result<TokenStream> {
    let state = state(item)?;
    let operations = operations(item)?;
    let interface = interface(options, &state, &quote!(#state), &operations, &widest(&operations))?;
    let code = code(&state, &quote!(Self), &operations);
    Ok(quote!(#item #interface #code))
}

/// `trait Interface`, which callers name as `dyn Interface`.
fn of_trait(options: &Name, item: &ItemTrait) -> syn::Result<TokenStream> {
    if !item.generics.params.is_empty() {
        return Err(Error::new_spanned(&item.generics, "an entity cannot be generic"));
    }
    let declared = item.items.iter().map(|declared| match declared {
        TraitItem::Fn(method) if method.sig.receiver().is_some() && method.default.is_none() => {
            operation(&method.attrs, &item.vis, &method.sig)
        }
        // Dispatch is generated from the `impl` block, so it would miss default methods.
        other => Err(Error::new_spanned(other, "an entity trait may contain only methods without bodies")),
    });
    let operations = declared.collect::<syn::Result<Vec<_>>>()?;
    let (ident, vis) = (&item.ident, &item.vis);
    let interface = interface(options, ident, &quote!(dyn #ident), &operations, &quote!(#vis))?;
    let mut written = item.clone();
    for declared in &mut written.items {
        if let TraitItem::Fn(method) = declared
            && method.sig.asyncness.is_some()
        {
            // Keeps the trait dyn-compatible.
            method.sig.generics.make_where_clause().predicates.push(parse_quote!(Self: Sized));
        }
    }
    Ok(quote! {
        #[allow(async_fn_in_trait, reason = "it is checked for each state that its futures can be sent")]
        #written

        #interface
    })
}

/// `impl Interface for State`.
fn of_trait_for_state(options: &Name, item: &ItemImpl, path: &Path) -> syn::Result<TokenStream> {
    if let Some(name) = options.given() {
        return Err(Error::new_spanned(name, "set `name` on the trait, not on its implementation"));
    }
    let state = state(item)?;
    let code = code(&state, &quote!(<Self as #path>), &operations(item)?);
    let interface = quote!(<dyn #path as ::outlast_sdk::EntityInterface>);
    Ok(quote! {
        #item

        impl ::outlast_sdk::EntityInterface for #state {
            const NAME: &'static str = #interface::NAME;
            type Operations<V: ::outlast_sdk::Via> = #interface::Operations<V>;

            fn operations<V: ::outlast_sdk::Via>(via: V) -> Self::Operations<V> {
                #interface::operations(via)
            }
        }

        #code
    })
}

/// Generates the caller interface for the type `known_as`.
fn interface(
    options: &Name,
    ident: &Ident,
    known_as: &TokenStream,
    operations: &[Operation<'_>],
    vis: &TokenStream,
) -> syn::Result<TokenStream> {
    let name = options.or(&ident.to_string()).to_lowercase();
    if name.contains('@') {
        return Err(Error::new_spanned(ident, "an entity name must not contain `@`"));
    }
    let remote = format_ident!("{ident}Operations");
    let asking = operations.iter().map(ask);
    let about = format!("Proxy for calling or signalling the entity `{name}`.");
    Ok(quote! {
        impl ::outlast_sdk::EntityInterface for #known_as {
            const NAME: &'static str = #name;
            type Operations<V: ::outlast_sdk::Via> = #remote<V>;

            fn operations<V: ::outlast_sdk::Via>(via: V) -> #remote<V> {
                #remote { via }
            }
        }

        #[doc = #about]
        #[derive(Debug, Clone)]
        #vis struct #remote<V> {
            via: V,
        }

        impl<V: ::outlast_sdk::Via> #remote<V> {
            #(#asking)*
        }
    })
}

/// Generates the dispatch to the methods of `owner`.
fn code(state: &Ident, owner: &TokenStream, operations: &[Operation<'_>]) -> TokenStream {
    let performing = operations.iter().map(|operation| perform(owner, operation));
    quote! {
        impl ::outlast_sdk::Entity for #state {
            async fn perform(
                &mut self,
                ctx: &mut ::outlast_sdk::EntityContext,
                operation: &str,
                input: ::core::option::Option<&str>,
            ) -> ::core::result::Result<::std::string::String, ::outlast_sdk::Failure> {
                let _ = &ctx;
                let name = <Self as ::outlast_sdk::EntityInterface>::NAME;
                match operation {
                    #(#performing)*
                    _ => ::core::result::Result::Err(::outlast_sdk::__private::no_operation(name, operation)),
                }
            }
        }
    }
}

fn state(item: &ItemImpl) -> syn::Result<Ident> {
    if let Type::Path(path) = item.self_ty.as_ref()
        && let Some(name) = path.path.get_ident()
        && item.generics.params.is_empty()
    {
        return Ok(name.clone());
    }
    Err(Error::new_spanned(&item.self_ty, "expected the name of the entity's state type"))
}

fn operations(item: &ItemImpl) -> syn::Result<Vec<Operation<'_>>> {
    let methods = item.items.iter().filter_map(|item| match item {
        ImplItem::Fn(method) if method.sig.receiver().is_some() => Some(method),
        _ => None,
    });
    methods.map(|method| operation(&method.attrs, &method.vis, &method.sig)).collect()
}

/// The struct for callers is as visible as the most visible operation.
fn widest(operations: &[Operation<'_>]) -> TokenStream {
    let rank = |vis: &&Visibility| match vis {
        Visibility::Public(_) => 2,
        Visibility::Restricted(_) => 1,
        Visibility::Inherited => 0,
    };
    let widest = operations.iter().map(|operation| operation.vis).max_by_key(rank);
    quote!(#widest)
}

fn operation<'a>(
    attributes: &'a [Attribute],
    vis: &'a Visibility,
    signature: &'a Signature,
) -> syn::Result<Operation<'a>> {
    if !signature.generics.params.is_empty() {
        return Err(Error::new_spanned(&signature.generics, "an operation cannot be generic"));
    }
    if let Some(receiver) = signature.receiver().filter(|receiver| !is_borrowed(receiver)) {
        return Err(Error::new_spanned(receiver, "an operation must take `&self` or `&mut self`"));
    }
    let mut inputs = Vec::new();
    let mut names = Vec::new();
    let mut takes_context = false;
    for (number, argument) in signature.inputs.iter().skip(1).enumerate() {
        let FnArg::Typed(typed) = argument else { continue };
        if number == 0 && is_context(&typed.ty) {
            takes_context = true;
        } else {
            names.push(match typed.pat.as_ref() {
                Pat::Ident(name) => name.ident.clone(),
                _ => format_ident!("input_{number}"),
            });
            inputs.push(typed.ty.as_ref());
        }
    }
    let inputs = Inputs(inputs);
    owned(&inputs)?;
    Ok(Operation { attributes, vis, signature, takes_context, inputs, names })
}

fn is_borrowed(receiver: &Receiver) -> bool {
    matches!(receiver.kind, ReceiverKind::Reference(..))
}

fn is_context(ty: &Type) -> bool {
    let Type::Reference(reference) = ty else { return false };
    last_segment(&reference.elem).is_some_and(|name| name == "EntityContext")
}

fn last_segment(ty: &Type) -> Option<String> {
    let Type::Path(path) = ty else { return None };
    path.path.segments.last().map(|segment| segment.ident.to_string())
}

/// `<T as Outcome<…>>` for a method's return type. The compiler must resolve it, because a macro cannot see a `Result`
/// behind an alias.
fn outcome(returned: &ReturnType) -> TokenStream {
    let ReturnType::Type(_, ty) = returned else {
        return quote!(<() as ::outlast_sdk::__private::Outcome<false>>);
    };
    if last_segment(ty).is_some_and(|name| name == "Result") {
        return quote!(<#ty as ::outlast_sdk::__private::Outcome<true>>);
    }
    quote! {
        <#ty as ::outlast_sdk::__private::Outcome<{
            #[allow(unused_imports, reason = "a `Result` has a constant of its own")]
            use ::outlast_sdk::__private::CannotFail as _;
            <::outlast_sdk::__private::Returns<#ty>>::CAN_FAIL
        }>>
    }
}

/// The arm that performs an operation.
fn perform(owner: &TokenStream, operation: &Operation<'_>) -> TokenStream {
    let method = &operation.signature.ident;
    let name = unraw(method);
    let names = operation.inputs.names();
    let pattern = pattern(&names);
    let one_type = operation.inputs.one_type();
    let context = operation.takes_context.then(|| quote!(ctx,));
    let awaited = operation.signature.asyncness.map(|_| quote!(.await));
    let call = quote!(#owner::#method(self, #context #(#names),*) #awaited);
    let outcome = outcome(&operation.signature.output);
    quote! {
        #name => {
            let #pattern: #one_type = ::outlast_sdk::__private::read(input)?;
            let result = #outcome::into_result(#call);
            ::outlast_sdk::__private::write(&result.map_err(::outlast_sdk::Failure::from)?)
        }
    }
}

/// Generates the proxy method.
fn ask(operation: &Operation<'_>) -> TokenStream {
    let (vis, ident) = (operation.vis, &operation.signature.ident);
    let name = unraw(ident);
    let docs: Vec<&Attribute> =
        operation.attributes.iter().filter(|attribute| attribute.path().is_ident("doc")).collect();
    let (names, types) = (&operation.names, &operation.inputs.0);
    let value = pattern(names);
    let outcome = outcome(&operation.signature.output);
    let (output, error) = (quote!(#outcome::Output), quote!(#outcome::Error));
    quote! {
        #(#docs)*
        #[track_caller]
        #[allow(dead_code, reason = "not every operation is called from Rust")]
        #vis fn #ident(&self, #(#names: #types),*) -> V::Answer<#output, #error> {
            self.via.ask::<_, #output, #error>(#name, &#value)
        }
    }
}
