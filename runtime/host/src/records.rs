//! The interface `records`: what a module can ask about the records of its call. Most modules never ask, so the answers
//! are computed at the first question.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use levada_extension::{CallBatch, NumberTypes, Seed, has_large_number};
use wasmtime::StoreContextMut;
use wasmtime::component::{ComponentType, Lift, Linker, WasmStr};

use crate::contract::RECORDS;
use crate::imports::charge;
use crate::state::State;

/// The records or the events of one call. The caller shares them with the instance.
#[derive(Default)]
pub(crate) struct CallRecords {
    batch: Option<CallBatch>,
    seeds: OnceLock<Vec<Seed>>,
    parts: OnceLock<Vec<Parts>>,
    number_types: OnceLock<Option<NumberTypes>>,
}

#[derive(Clone)]
struct Parts {
    key: Option<Bytes>,
    value: Option<Bytes>,
}

/// `records.number-types`.
#[derive(Clone, Copy, ComponentType, Lift)]
#[component(enum)]
#[repr(u8)]
#[expect(dead_code, reason = "modules create them, in their memory")]
enum DeclaredTypes {
    #[component(name = "doubles")]
    Doubles,
    #[component(name = "integers-and-doubles")]
    IntegersAndDoubles,
}

type Context<'a> = StoreContextMut<'a, State>;

impl CallRecords {
    pub(crate) fn of_batch(batch: &CallBatch) -> Arc<Self> {
        Arc::new(Self { batch: Some(batch.clone()), ..Self::default() })
    }

    pub(crate) fn of_seeds(seeds: Vec<Seed>) -> Arc<Self> {
        Arc::new(Self { seeds: seeds.into(), ..Self::default() })
    }

    /// Lets an instance ask about them until its call ends.
    pub(crate) fn lend(self: &Arc<Self>, state: &mut State) {
        self.number_types.get_or_init(|| state.number_types);
        state.records = Some(Arc::clone(self));
    }

    /// Returns the number types of the called instance, if it wants its digits restored.
    pub(crate) fn number_types(&self) -> Option<NumberTypes> {
        *self.number_types.get()?
    }

    fn seed(&self, index: u32) -> Option<Seed> {
        let seeds = self.seeds.get_or_init(|| self.batch.iter().flat_map(CallBatch::record_seeds).collect());
        seeds.get(index as usize).copied()
    }

    fn parts(&self, index: u32) -> Option<Parts> {
        let all = self.parts.get_or_init(|| {
            let sections = self.batch.iter().flat_map(|batch| &batch.sections);
            let parts = sections.flat_map(|section| {
                section.read().flatten().map(|record| Parts {
                    key: record.key.map(|key| section.records.slice_ref(key)),
                    value: record.value.map(|value| section.records.slice_ref(value)),
                })
            });
            parts.collect()
        });
        all.get(index as usize).cloned()
    }
}

pub(crate) fn link_records(linker: &mut Linker<State>) -> wasmtime::Result<()> {
    let mut records = linker.instance(RECORDS)?;
    records.func_wrap("time-ms", |mut store: Context<'_>, (): ()| {
        charge(&mut store, 0)?;
        Ok((store.data().moment.time.0,))
    })?;
    records.func_wrap("seed", |mut store: Context<'_>, (index,): (u32,)| {
        charge(&mut store, 0)?;
        let State { records, moment, .. } = store.data();
        let own = records.as_ref().and_then(|records| records.seed(index));
        let Seed(seed) = own.unwrap_or_else(|| Seed(moment.seed).with(index.into()));
        Ok(((u32::try_from(seed & 0xffff_ffff)?, u32::try_from(seed >> 32)?),))
    })?;
    records.func_wrap("key", |store: Context<'_>, (index,): (u32,)| Ok((part(store, index, |parts| parts.key)?,)))?;
    records
        .func_wrap("value", |store: Context<'_>, (index,): (u32,)| Ok((part(store, index, |parts| parts.value)?,)))?;
    records.func_wrap("text", |store: Context<'_>, (index,): (u32,)| {
        Ok((part(store, index, |parts| parts.value)?.and_then(|value| String::from_utf8(value).ok()),))
    })?;
    records.func_wrap("keep-digits", |mut store: Context<'_>, (types,): (DeclaredTypes,)| {
        store.data_mut().number_types = Some(match types {
            DeclaredTypes::Doubles => NumberTypes::Doubles,
            DeclaredTypes::IntegersAndDoubles => NumberTypes::IntegersAndDoubles,
        });
        charge(&mut store, 0)
    })?;
    records.func_wrap("has-large-number", |mut store: Context<'_>, (json,): (WasmStr,)| {
        let json = json.to_str(&store)?;
        let is_found = has_large_number(json.as_bytes());
        let bytes = json.len();
        charge(&mut store, bytes)?;
        Ok((is_found,))
    })
}

fn part(mut store: Context<'_>, index: u32, select: fn(Parts) -> Option<Bytes>) -> wasmtime::Result<Option<Vec<u8>>> {
    let Some(parts) = store.data().records.as_ref().and_then(|records| records.parts(index)) else {
        wasmtime::bail!("it asks for record {index}, but this is no call of a transform with such a record");
    };
    let part = select(parts);
    charge(&mut store, part.as_ref().map_or(0, Bytes::len))?;
    Ok(part.map(Vec::from))
}
