//! The attribute that registers a test with the runner of `swarm-testing`.

use proc_macro::TokenStream;
use quote::quote;
use syn::parse::Parse as _;
use syn::{Expr, ItemFn, Token, parenthesized, parse_macro_input};

/// Marks a test: `#[test]`, or `#[test(needs(ROOT, CURL))]`. The names of `swarm_testing::needs` are in scope.
///
/// An async test gets tokio's runtime with several threads. `one_thread` selects the other runtime, and `paused`
/// also stops its clock.
#[proc_macro_attribute]
pub fn test(options: TokenStream, function: TokenStream) -> TokenStream {
    let (mut needs, mut flavor) = (Vec::new(), quote!());
    let parser = syn::meta::parser(|option| {
        if option.path.is_ident("needs") {
            let list;
            parenthesized!(list in option.input);
            needs.extend(list.parse_terminated(Expr::parse, Token![,])?);
        } else if option.path.is_ident("one_thread") {
            flavor = quote!(flavor = "current_thread");
        } else if option.path.is_ident("paused") {
            flavor = quote!(flavor = "current_thread", start_paused = true);
        } else {
            return Err(option.error("expected `needs(…)`, `one_thread` or `paused`"));
        }
        Ok(())
    });
    parse_macro_input!(options with parser);

    let function = parse_macro_input!(function as ItemFn);
    let is_foreign = |path: &syn::Path| path.is_ident("ignore") || path.is_ident("should_panic");
    if let Some(attribute) = function.attrs.iter().find(|it| is_foreign(it.path())) {
        let error =
            syn::Error::new_spanned(attribute, "this runner knows only `#[test(needs(…))]`");
        return error.into_compile_error().into();
    }
    let name = &function.sig.ident;
    let runtime = function.sig.asyncness.map(|_| quote!(#[::tokio::main(#flavor)]));
    // Clippy makes these exceptions only for the tests of Rust's own runner.
    quote! {
        #[allow(clippy::unwrap_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
        #runtime
        #function

        ::swarm_testing::submit! {
            ::swarm_testing::Test {
                path: concat!(module_path!(), "::", stringify!(#name)),
                needs: &const {
                    use ::swarm_testing::needs::*;
                    [#(#needs),*]
                },
                run: || ::swarm_testing::Outcome::into_result(#name()),
            }
        }
    }
    .into()
}
