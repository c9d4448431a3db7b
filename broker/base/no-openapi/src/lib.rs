//! Takes the place of `utoipa`'s macros in the program, which serves the committed OpenAPI document. Only a test
//! derives that document.
//!
//! rustc compiles each derived description, also if nothing calls it. So `levada_api` and `levada_http` import this
//! crate under the name `utoipa`, unless they are built for that test. Their types and handlers keep the usual
//! attributes.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::parse::ParseStream;
use syn::{Ident, ItemFn, LitStr, Token, parse_macro_input};

/// Derives nothing.
#[proc_macro_derive(ToSchema, attributes(schema, serde))]
pub fn to_schema(_item: TokenStream) -> TokenStream {
    TokenStream::new()
}

/// Derives nothing.
#[proc_macro_derive(IntoParams, attributes(into_params, param, serde))]
pub fn into_params(_item: TokenStream) -> TokenStream {
    TokenStream::new()
}

/// Keeps only the route of a description: `#[path(get, path = "/v1/topics", …)]` on the handler `list` adds the
/// constant `__ROUTE_LIST`, with the method and the path.
#[proc_macro_attribute]
pub fn path(arguments: TokenStream, handler: TokenStream) -> TokenStream {
    let (method, path) = parse_macro_input!(arguments with parse_route);
    let handler = parse_macro_input!(handler as ItemFn);
    let method = format_ident!("{}", method.to_string().to_uppercase());
    let name = format_ident!("__ROUTE_{}", handler.sig.ident.to_string().to_uppercase());
    let visibility = &handler.vis;
    quote! {
        #handler
        #visibility const #name: (::axum::routing::MethodFilter, &str) = (::axum::routing::MethodFilter::#method, #path);
    }
    .into()
}

fn parse_route(input: ParseStream<'_>) -> syn::Result<(Ident, LitStr)> {
    let method = input.parse()?;
    input.parse::<Token![,]>()?;
    let key: Ident = input.parse()?;
    if key != "path" {
        return Err(syn::Error::new(key.span(), "expected `path = \"…\"` after the method"));
    }
    input.parse::<Token![=]>()?;
    let path = input.parse()?;
    // The rest is only for the document.
    input.parse::<proc_macro2::TokenStream>()?;
    Ok((method, path))
}
