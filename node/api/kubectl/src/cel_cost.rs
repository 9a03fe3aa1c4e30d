//! Counts the bytes that an expression in CEL produces. The interpreter counts only iterations, and one iteration
//! can copy a whole object. Each operation pays before it runs, so no value above the limit is ever built.

use std::cell::Cell;
use std::sync::{Arc, LazyLock};

use ::cel::common::ast::{CallExpr, EntryExpr, Expr, LiteralValue};
use ::cel::common::types::{CelBytes, CelOptional, CelString, DYN_TYPE, Kind};
use ::cel::common::value::{CowVal, Val};
use ::cel::{Env, ExecutionError, IdedExpr, RuntimeOptions, extensions};

/// What one evaluation may produce. Kubernetes stops a rule at about 10 MB.
pub(crate) const BYTES_MAX: usize = 32 << 20;
const ITERATIONS_MAX: u64 = 250_000;
const VALUE_BYTES: usize = 64;
/// Returns its argument, which the caller is about to copy.
const COPY: &str = "@copy";
/// Calls the function that its first argument names.
const CALL: &str = "@call";
/// The methods that build a value from their target and arguments.
const METHODS: &str = "charAt format indexOf join lastIndexOf lowerAscii replace reverse split substring trim \
    upperAscii";

thread_local! {
    /// What the evaluation on this thread may still produce; `None` once it has asked for more.
    static LEFT: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Runs an evaluation. `None` if it has reached the limit.
pub(crate) fn limited<T>(evaluate: impl FnOnce() -> T) -> Option<T> {
    LEFT.set(Some(BYTES_MAX));
    let value = evaluate();
    LEFT.get().is_some().then_some(value)
}

/// The libraries, and the functions that [`instrument`] uses.
pub(crate) static ENV: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut env = Env::stdlib();
    for add in [extensions::strings, extensions::sets, extensions::network] {
        add(&mut env).expect("the libraries do not overlap");
    }
    let mut added = env.add_overload(COPY, COPY, vec![DYN_TYPE], copy);
    for count in 1..=5 {
        let arguments = Vec::from_iter((0..count).map(|_| DYN_TYPE));
        added = added.and(env.add_overload(CALL, &format!("{CALL}{count}"), arguments, call));
    }
    added.expect("no library has these names");
    env.set_options(RuntimeOptions::default().with_max_iterations(ITERATIONS_MAX));
    Arc::new(env)
});

/// Makes the operation at the top of `node` pay for what it produces.
pub(crate) fn instrument(node: &mut IdedExpr) {
    match &mut node.expr {
        Expr::List(list) => list.elements.iter_mut().for_each(pay_for_copy),
        Expr::Map(map) => {
            for entry in &mut map.entries {
                if let EntryExpr::MapEntry(it) = &mut entry.expr {
                    [&mut it.key, &mut it.value].into_iter().for_each(pay_for_copy);
                }
            }
        }
        Expr::Call(call) if call.func_name == "_+_" => call.args.iter_mut().for_each(pay_for_copy),
        Expr::Call(call) => {
            let library = call.target.as_deref().map(|it| &it.expr);
            let is_of_sets = matches!(library, Some(Expr::Ident(it)) if it == "sets")
                && matches!(&*call.func_name, "contains" | "equivalent" | "intersects");
            let name = if is_of_sets {
                call.target = None;
                format!("sets.{}", call.func_name)
            } else if call.target.is_some() && METHODS.split(' ').any(|it| it == call.func_name) {
                call.func_name.clone()
            } else {
                return;
            };
            let name =
                IdedExpr { id: node.id, expr: Expr::Literal(LiteralValue::String(name.into())) };
            call.args.splice(..0, [name].into_iter().chain(call.target.take().map(|it| *it)));
            CALL.clone_into(&mut call.func_name);
        }
        _ => {}
    }
}

fn pay_for_copy(node: &mut IdedExpr) {
    // The interpreter recognises the step of `map` and `filter` by its form, and appends in place.
    match &node.expr {
        Expr::Ident(name) if name.starts_with('@') => {}
        // These have paid for their parts. A further call would also double the depth of a long sum.
        Expr::List(_) | Expr::Map(_) => {}
        Expr::Call(call) if matches!(&*call.func_name, "_+_" | CALL) => {}
        _ => {
            let args = vec![IdedExpr { id: node.id, expr: std::mem::take(&mut node.expr) }];
            node.expr = Expr::Call(CallExpr { func_name: COPY.to_owned(), target: None, args });
        }
    }
}

fn pay(bytes: usize) -> Result<(), ExecutionError> {
    LEFT.set(LEFT.get().and_then(|it| it.checked_sub(bytes)));
    LEFT.get().map(drop).ok_or(ExecutionError::Interrupted)
}

fn copy<'b, 'v>(mut args: Vec<CowVal<'b, 'v>>) -> Result<CowVal<'b, 'v>, ExecutionError> {
    let value = args.swap_remove(0);
    pay(bytes(value.as_ref())).map(|()| value)
}

fn call<'b, 'v>(mut args: Vec<CowVal<'b, 'v>>) -> Result<CowVal<'b, 'v>, ExecutionError> {
    /// Comparing is faster than copying, and takes no memory.
    const COMPARISONS_PER_BYTE: usize = 64;
    let name = args.remove(0);
    let name = text(name.as_ref());
    let argument = |at: usize| args.get(at).map(|it| it.as_ref());
    let (string, size) = (|at| argument(at).map_or("", text), |at| argument(at).map_or(0, bytes));
    let count = |at| argument(at).and_then(|it| it.as_sizer()).map_or(0, |it| *it.size().inner());
    let count = |at| usize::try_from(count(at)).unwrap_or_default();
    let is_method = !name.starts_with("sets.");
    let growth = match name {
        "replace" => string(0).matches(string(1)).count().saturating_mul(string(2).len()),
        "split" => string(0).matches(string(1)).count() * VALUE_BYTES,
        "join" => count(0).saturating_mul(string(1).len()),
        "format" => string(0).matches('%').count() * 512,
        "indexOf" | "lastIndexOf" => size(0).saturating_mul(size(1)) / COMPARISONS_PER_BYTE / 8,
        _ if is_method => 0,
        _ => count(0).saturating_mul(size(1)) / COMPARISONS_PER_BYTE,
    };
    pay(growth.saturating_add((0..args.len()).map(size).sum()))?;
    let function = ENV.function(name).and_then(|it| it.find_overload(is_method, &args));
    function.ok_or_else(|| ExecutionError::function_error(name, "no such overload"))?(args)
}

fn text<'b>(value: &'b (dyn Val + '_)) -> &'b str {
    value.downcast_ref::<CelString<'_>>().map_or("", |it| it.inner())
}

/// The estimated memory of a copy.
fn bytes(value: &(dyn Val + '_)) -> usize {
    let mut all = VALUE_BYTES + text(value).len();
    if let Some(data) = value.downcast_ref::<CelBytes<'_>>() {
        all += data.inner().len();
    } else if let Some(optional) = value.downcast_ref::<CelOptional<'_>>() {
        all += optional.inner().map_or(0, bytes);
    } else if let Some(mut items) = value.as_iterable().map(|it| it.iter()) {
        let map = value.as_indexer().filter(|_| value.get_type().kind() == Kind::Map);
        while let Some(item) = items.next() {
            let field = map.and_then(|it| it.get(item).ok());
            all += bytes(item) + field.map_or(0, |it| bytes(it.as_ref()));
        }
    }
    all
}
