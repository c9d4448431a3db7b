//! WASI for modules that usual toolchains build. WASI has hundreds of functions and no list of them is needed: by
//! default, the result of a function is created from its type and means "nothing exists". Only a few functions do
//! something: standard output and error go to the module's log, and clocks and random numbers come from the call's time
//! and seed.
//!
//! Not here: the other imports of modules (`imports`).

use std::sync::Arc;

use wasmtime::StoreContextMut;
use wasmtime::bail;
use wasmtime::component::types::{ComponentFunc, Type};
use wasmtime::component::{Resource, ResourceAny, Val};

use crate::imports::charge;
use crate::state::{OutputStream, State};

/// The maximum number of random bytes that one call of a function returns.
const RANDOM_BYTES_MAX: u64 = 64 << 10;
/// The maximum number of values in a result that is created from its type. The largest of WASI have a dozen.
const EMPTY_VALUES_MAX: usize = 1_000;
/// The maximum number of bytes that a module may write to an output stream in one call.
const WRITE_BYTES_MAX: u64 = 64 << 10;
/// The numbers of the two resources that do something.
const STANDARD_OUTPUT: u32 = 1;
const STANDARD_ERROR: u32 = 2;

/// Any resource of WASI. Its number is one of the constants above, or 0.
pub(crate) struct WasiResource;

/// A function of WASI, by its name.
#[derive(Clone, Debug)]
pub(crate) struct WasiFunction {
    /// The function's interface, without the version.
    interface: Arc<str>,
    name: Arc<str>,
}

impl WasiFunction {
    pub(crate) fn new(interface: &str, name: &str) -> Self {
        let interface = interface.split('@').next().unwrap_or(interface);
        Self { interface: interface.into(), name: name.into() }
    }

    pub(crate) fn call(
        &self,
        mut store: StoreContextMut<'_, State>,
        ty: &ComponentFunc,
        arguments: &[Val],
        results: &mut [Val],
    ) -> wasmtime::Result<()> {
        if &*self.interface == "wasi:cli/exit" {
            bail!("the module exits");
        }
        charge(&mut store, arguments.iter().map(length).sum())?;
        let known = self.call_known(&mut store, arguments)?;
        if !self.writes() {
            arguments.iter().try_for_each(|value| release(value, &mut store))?;
        }
        let mut left = EMPTY_VALUES_MAX;
        for (result, ty) in results.iter_mut().zip(ty.results()) {
            *result = match &known {
                Some(value) => value.clone(),
                None => self.empty_value(&ty, &mut store, &mut left)?,
            };
        }
        Ok(())
    }

    fn writes(&self) -> bool {
        let names = ["[method]output-stream.write", "[method]output-stream.blocking-write-and-flush"];
        &*self.interface == "wasi:io/streams" && names.contains(&&*self.name)
    }

    /// Calls one of the functions that do something. Returns none for all others.
    fn call_known(&self, store: &mut StoreContextMut<'_, State>, arguments: &[Val]) -> wasmtime::Result<Option<Val>> {
        let nanos = store.data().moment.time.0.max(0).cast_unsigned().saturating_mul(1_000_000);
        Ok(Some(match (&*self.interface, &*self.name) {
            ("wasi:cli/stdout", "get-stdout") => resource(STANDARD_OUTPUT, store)?,
            ("wasi:cli/stderr", "get-stderr") => resource(STANDARD_ERROR, store)?,
            ("wasi:io/streams", "[method]output-stream.check-write") => {
                Val::Result(Ok(Some(Box::new(Val::U64(WRITE_BYTES_MAX)))))
            }
            _ if self.writes() => {
                write(store, arguments)?;
                Val::Result(Ok(None))
            }
            ("wasi:io/streams", "[method]output-stream.flush" | "[method]output-stream.blocking-flush") => {
                Val::Result(Ok(None))
            }
            ("wasi:io/poll", "[method]pollable.ready") => Val::Bool(true),
            ("wasi:io/poll", "poll") => match arguments {
                [Val::List(pollables)] => Val::List((0..).take(pollables.len()).map(Val::U32).collect()),
                _ => return Ok(None),
            },
            ("wasi:clocks/monotonic-clock", "now") => Val::U64(nanos),
            ("wasi:clocks/wall-clock", "now") => Val::Record(vec![
                ("seconds".to_owned(), Val::U64(nanos / 1_000_000_000)),
                ("nanoseconds".to_owned(), Val::U32(u32::try_from(nanos % 1_000_000_000).expect("less than a second"))),
            ]),
            ("wasi:random/random" | "wasi:random/insecure", name) if name.ends_with("-u64") => {
                Val::U64(store.data_mut().random.draw())
            }
            ("wasi:random/random" | "wasi:random/insecure", name) if name.ends_with("-bytes") => match arguments {
                [Val::U64(wanted)] if *wanted <= RANDOM_BYTES_MAX => {
                    charge(store, usize::try_from(*wanted).expect("below the limit"))?;
                    Val::List((0..*wanted).map(|_| Val::U8(store.data_mut().random.draw().to_le_bytes()[0])).collect())
                }
                _ => bail!("a call returns at most {RANDOM_BYTES_MAX} random bytes"),
            },
            ("wasi:random/insecure-seed", _) => {
                Val::Tuple(vec![Val::U64(store.data_mut().random.draw()), Val::U64(store.data_mut().random.draw())])
            }
            _ => return Ok(None),
        }))
    }

    /// Creates the value of a type that means "nothing exists": zero, empty, none, or an error. The call fails if the
    /// type has no such value, or if the value would contain more than `left` others.
    fn empty_value(
        &self,
        ty: &Type,
        store: &mut StoreContextMut<'_, State>,
        left: &mut usize,
    ) -> wasmtime::Result<Val> {
        *left = left.checked_sub(1).ok_or_else(|| self.unsupported())?;
        Ok(match ty {
            Type::Bool => Val::Bool(false),
            Type::S8 => Val::S8(0),
            Type::U8 => Val::U8(0),
            Type::S16 => Val::S16(0),
            Type::U16 => Val::U16(0),
            Type::S32 => Val::S32(0),
            Type::U32 => Val::U32(0),
            Type::S64 => Val::S64(0),
            Type::U64 => Val::U64(0),
            Type::Float32 => Val::Float32(0.0),
            Type::Float64 => Val::Float64(0.0),
            Type::Char => Val::Char('\0'),
            Type::String => Val::String(String::new()),
            Type::List(_) => Val::List(Vec::new()),
            Type::Map(_) => Val::Map(Vec::new()),
            Type::Option(_) => Val::Option(None),
            Type::Flags(_) => Val::Flags(Vec::new()),
            Type::Enum(cases) => Val::Enum(cases.names().next().ok_or_else(|| self.unsupported())?.to_owned()),
            Type::Own(_) => resource(0, store)?,
            Type::Result(result) => {
                let error = result.err().map(|error| self.empty_value(&error, store, left)).transpose()?;
                Val::Result(Err(error.map(Box::new)))
            }
            Type::Variant(variant) => {
                // A case without a value, such as `closed`, is preferred.
                let cases: Vec<_> = variant.cases().collect();
                let plain = cases.iter().find(|case| case.ty.is_none());
                let case = plain.or(cases.first()).ok_or_else(|| self.unsupported())?;
                let value = case.ty.as_ref().map(|ty| self.empty_value(ty, store, left)).transpose()?;
                Val::Variant(case.name.to_owned(), value.map(Box::new))
            }
            Type::Record(record) => {
                let mut fields = Vec::new();
                for field in record.fields() {
                    fields.push((field.name.to_owned(), self.empty_value(&field.ty, store, left)?));
                }
                Val::Record(fields)
            }
            Type::Tuple(tuple) => {
                Val::Tuple(tuple.types().map(|ty| self.empty_value(&ty, store, left)).collect::<Result<_, _>>()?)
            }
            _ => return Err(self.unsupported()),
        })
    }

    fn unsupported(&self) -> wasmtime::Error {
        wasmtime::Error::msg(format!("modules cannot call {}#{}", self.interface, self.name))
    }
}

/// The number of bytes or items of a value, for the cost of a call.
fn length(value: &Val) -> usize {
    match value {
        Val::List(items) => items.len(),
        Val::String(text) => text.len(),
        _ => 0,
    }
}

/// Writes to an output stream.
fn write(store: &mut StoreContextMut<'_, State>, arguments: &[Val]) -> wasmtime::Result<()> {
    if let [Val::Resource(output), Val::List(bytes)] = arguments {
        let output = match Resource::<WasiResource>::try_from_resource_any(*output, &mut *store)?.rep() {
            STANDARD_OUTPUT => OutputStream::Stdout,
            STANDARD_ERROR => OutputStream::Stderr,
            _ => return Ok(()),
        };
        let bytes = bytes.iter().filter_map(|value| if let Val::U8(byte) = value { Some(*byte) } else { None });
        let bytes: Vec<u8> = bytes.collect();
        store.data_mut().write(output, &bytes);
    }
    Ok(())
}

/// Releases the resources that a module lent for a call.
fn release(value: &Val, store: &mut StoreContextMut<'_, State>) -> wasmtime::Result<()> {
    let parts: Vec<&Val> = match value {
        Val::Resource(resource) => return resource.resource_drop(&mut *store),
        Val::List(values) | Val::Tuple(values) | Val::FixedLengthList(values) => values.iter().collect(),
        Val::Record(fields) => fields.iter().map(|(_, value)| value).collect(),
        Val::Map(pairs) => pairs.iter().flat_map(|(key, value)| [key, value]).collect(),
        Val::Option(value) | Val::Variant(_, value) | Val::Result(Ok(value) | Err(value)) => {
            value.iter().map(|value| &**value).collect()
        }
        _ => Vec::new(),
    };
    parts.into_iter().try_for_each(|value| release(value, store))
}

fn resource(number: u32, store: &mut StoreContextMut<'_, State>) -> wasmtime::Result<Val> {
    let any: ResourceAny = Resource::<WasiResource>::new_own(number).try_into_resource_any(&mut *store)?;
    Ok(Val::Resource(any))
}
