//! Expands an `async fn` into a definition type and a function of the same name that returns it.
//!
//! A function is used instead of a unit struct because `let order = …` can shadow only a function. The
//! original body becomes the type's associated function `run`.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::{Attribute, Error, FnArg, ItemFn, ReturnType, Type};

use crate::options::Name;

/// The attribute being expanded.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Orchestration,
    Activity,
}

/// A function's parameter types, without its context.
pub(crate) struct Inputs<'a>(pub(crate) Vec<&'a Type>);

impl Inputs<'_> {
    /// The combined input type: `()`, the only type, or a tuple.
    pub(crate) fn one_type(&self) -> TokenStream {
        match self.0.as_slice() {
            [] => quote!(()),
            [only] => quote!(#only),
            several => quote!((#(#several),*)),
        }
    }

    pub(crate) fn names(&self) -> Vec<syn::Ident> {
        (0..self.0.len()).map(|number| format_ident!("input_{number}")).collect()
    }
}

/// The pattern that destructures the combined input, which is also the expression that builds it.
pub(crate) fn pattern(names: &[syn::Ident]) -> TokenStream {
    match names {
        [] => quote!(()),
        [only] => quote!(#only),
        several => quote!((#(#several),*)),
    }
}

pub(crate) fn expand(kind: Kind, options: &Name, item: &ItemFn) -> syn::Result<TokenStream> {
    check(kind, item)?;
    let inputs = inputs(item)?;
    let (definition, context, send) = match kind {
        Kind::Orchestration => (quote!(OrchestrationDefinition), quote!(Context), quote!()),
        Kind::Activity => (quote!(ActivityDefinition), quote!(ActivityContext), quote!(+ Send)),
    };
    let ReturnType::Type(_, returned) = &item.sig.output else {
        return Err(Error::new_spanned(&item.sig, "must return a `Result`"));
    };
    let (vis, struct_name) = (&item.vis, &item.sig.ident);
    let name = options.or(&unraw(struct_name));
    let docs: Vec<&Attribute> = attributes(item, |path| path.is_ident("doc"));
    let conditions: Vec<&Attribute> = attributes(item, |path| path.is_ident("cfg"));
    let others: Vec<&Attribute> = attributes(item, |path| !path.is_ident("cfg"));
    let (arguments, output, body) = (&item.sig.inputs, &item.sig.output, &item.block);
    let (one_type, names) = (inputs.one_type(), inputs.names());
    let pattern = pattern(&names);
    Ok(quote! {
        #(#conditions)*
        #(#docs)*
        #[allow(non_camel_case_types)]
        #[derive(Debug, Clone, Copy)]
        #vis struct #struct_name {}

        #(#conditions)*
        #(#docs)*
        #vis fn #struct_name() -> #struct_name {
            #struct_name {}
        }

        #(#conditions)*
        impl #struct_name {
            #(#others)*
            #vis async fn run(#arguments) #output #body
        }

        #(#conditions)*
        impl ::outlast_sdk::Definition for #struct_name {
            const NAME: &'static str = #name;
            type Input = #one_type;
            type Output = <#returned as ::outlast_sdk::__private::Returned>::Output;
            type Error = <#returned as ::outlast_sdk::__private::Returned>::Error;
        }

        #(#conditions)*
        impl ::outlast_sdk::#definition for #struct_name {
            fn run(
                ctx: ::outlast_sdk::#context,
                #pattern: Self::Input,
            ) -> impl ::core::future::Future<Output = ::core::result::Result<Self::Output, Self::Error>> #send {
                #struct_name::run(ctx, #(#names),*)
            }
        }
    })
}

fn check(kind: Kind, item: &ItemFn) -> syn::Result<()> {
    let refuse = |tokens: &dyn quote::ToTokens, why: &str| Err(Error::new_spanned(tokens, why));
    if item.sig.asyncness.is_none() {
        return refuse(&item.sig.fn_token, "must be an `async fn`");
    }
    if !item.sig.generics.params.is_empty() {
        return refuse(&item.sig.generics, "has one name in the task hub, so it cannot be generic");
    }
    if item.sig.inputs.is_empty() {
        let context = match kind {
            Kind::Orchestration => "the first parameter must be `ctx: Context`",
            Kind::Activity => "the first parameter must be `ctx: ActivityContext`",
        };
        return refuse(&item.sig, context);
    }
    Ok(())
}

fn inputs(item: &ItemFn) -> syn::Result<Inputs<'_>> {
    let mut types = Vec::new();
    for argument in &item.sig.inputs {
        match argument {
            FnArg::Receiver(receiver) => {
                return Err(Error::new_spanned(receiver, "must be a free function, without `self`"));
            }
            FnArg::Typed(typed) => types.push(typed.ty.as_ref()),
        }
    }
    let inputs = Inputs(types.split_off(1));
    owned(&inputs)?;
    Ok(inputs)
}

/// Rejects borrowed inputs, since inputs are deserialized into owned values.
pub(crate) fn owned(inputs: &Inputs<'_>) -> syn::Result<()> {
    match inputs.0.iter().find(|input| matches!(input, Type::Reference(_))) {
        Some(borrowed) => Err(Error::new_spanned(borrowed, "inputs must be owned: use `String`, not `&str`")),
        None => Ok(()),
    }
}

fn attributes(item: &ItemFn, wanted: impl Fn(&syn::Path) -> bool) -> Vec<&Attribute> {
    item.attrs.iter().filter(|attribute| wanted(attribute.path())).collect()
}

/// Strips the raw identifier prefix: `r#type` becomes `type`.
pub(crate) fn unraw(name: &syn::Ident) -> String {
    name.to_string().trim_start_matches("r#").to_owned()
}
