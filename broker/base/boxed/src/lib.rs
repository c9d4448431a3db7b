//! The attribute `#[boxed]`. The broker's crates get it from `levada_threads`.
//!
//! The crates `async-recursion` and `async-trait` do the same with one lifetime for each reference, and `where` clauses
//! between them. Under such a clause, rustc does not cache that a type is `Send`. It then proves that again for each
//! value in each future, which takes longer than all other checks of the engine together. Here, all references share
//! one lifetime.

use proc_macro::TokenStream;
use quote::ToTokens;
use syn::visit_mut::{self, VisitMut};
use syn::{
    ItemFn, Lifetime, ParenthesizedGenericArguments, Receiver, ReturnType, Type, TypeReference, parse_macro_input,
    parse_quote,
};

/// Makes an `async fn` return a boxed future, so that it is compiled once, in its own crate.
///
/// Rust compiles a plain `async fn`, with all that it awaits, in each crate that awaits it. So every public one of the
/// large crates has this attribute, unless it is generic. The price is one allocation for each call.
#[proc_macro_attribute]
pub fn boxed(_arguments: TokenStream, function: TokenStream) -> TokenStream {
    let mut function = parse_macro_input!(function as ItemFn);
    let signature = &mut function.sig;
    signature.asyncness = None;
    OneLifetime.visit_signature_mut(signature);
    signature.generics.params.insert(0, parse_quote!('call));
    let output: Type = match &signature.output {
        ReturnType::Default => parse_quote!(()),
        ReturnType::Type(_, output) => (**output).clone(),
    };
    signature.output = parse_quote!(-> ::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'call>>);
    let body = &function.block;
    function.block = parse_quote!({ Box::pin(async move #body) });
    function.into_token_stream().into()
}

/// Names each lifetime that a signature leaves out.
struct OneLifetime;

impl VisitMut for OneLifetime {
    fn visit_receiver_mut(&mut self, receiver: &mut Receiver) {
        if let syn::ReceiverKind::Reference(_, lifetime, _) = &mut receiver.kind {
            lifetime.get_or_insert_with(|| parse_quote!('call));
        }
        visit_mut::visit_receiver_mut(self, receiver);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        reference.lifetime.get_or_insert_with(|| parse_quote!('call));
        visit_mut::visit_type_reference_mut(self, reference);
    }

    /// The references in `Fn(&A) -> &B` have lifetimes of their own.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _arguments: &mut ParenthesizedGenericArguments) {}

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = parse_quote!('call);
        }
    }
}
