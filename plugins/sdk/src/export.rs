//! The macro that exports a module, and the code between the contract's functions and a module's traits.

/// Exports a module: `export!(MyModule: filter)`. After the colon, name one or more extension points: `filter` or
/// `transform`, `partitioner`, `assignor`, `aggregator`, `stateful`. The module must implement the traits of these
/// names.
#[macro_export]
macro_rules! export {
    ($module:ty: $($world:ident),+ $(,)?) => {
        const _: () = {
            ::std::thread_local! {
                static INSTANCE: ::std::cell::OnceCell<$module> = const { ::std::cell::OnceCell::new() };
            }

            impl $crate::glue::Installed for $module {
                fn slot<R>(run: impl FnOnce(&::std::cell::OnceCell<Self>) -> R) -> R {
                    INSTANCE.with(run)
                }
            }

            struct Exported;

            impl $crate::bindings::base::exports::levada::plugin::module::Guest for Exported {
                fn describe() -> $crate::glue::Description {
                    $crate::glue::describe::<$module>()
                }

                fn init(config: ::std::string::String) -> ::core::result::Result<(), ::std::string::String> {
                    $crate::glue::init::<$module>(&config)
                }
            }

            // A native test exports nothing: linkers reject these names, and tests do not need them.
            #[cfg(target_arch = "wasm32")]
            $crate::bindings::base::export!(Exported with_types_in $crate::bindings::base);
            #[cfg(not(target_arch = "wasm32"))]
            const _: fn() -> $crate::glue::Description =
                <Exported as $crate::bindings::base::exports::levada::plugin::module::Guest>::describe;
            $($crate::__export_world!($world, $module, Exported);)+
        };
    };
}

/// Exports one interface of a module.
#[doc(hidden)]
#[macro_export]
macro_rules! __export_world {
    (filter, $module:ty, $exported:ident) => {
        $crate::__export_world!(transform with filter, $module, $exported);
    };
    (transform, $module:ty, $exported:ident) => {
        $crate::__export_world!(transform with transform, $module, $exported);
    };
    (transform with $glue:ident, $module:ty, $exported:ident) => {
        impl $crate::bindings::transform::exports::levada::plugin::transform::Guest for $exported {
            fn transform(
                batch: ::std::vec::Vec<u8>,
            ) -> ::core::result::Result<$crate::glue::Verdicts, $crate::Fault> {
                $crate::glue::with(|module: &$module| $crate::glue::$glue(module, &batch))
            }
        }

        #[cfg(target_arch = "wasm32")]
        $crate::bindings::transform::export!($exported with_types_in $crate::bindings::transform);
    };
    (partitioner, $module:ty, $exported:ident) => {
        impl $crate::bindings::partitioner::exports::levada::plugin::partitioner::Guest for $exported {
            fn partition(keys: ::std::vec::Vec<u8>, partition_count: u32) -> ::std::vec::Vec<u32> {
                $crate::glue::with(|module: &$module| $crate::glue::partition(module, &keys, partition_count))
                    .expect("the broker initialises a module first, and sends valid keys")
            }
        }

        #[cfg(target_arch = "wasm32")]
        $crate::bindings::partitioner::export!($exported with_types_in $crate::bindings::partitioner);
    };
    (assignor, $module:ty, $exported:ident) => {
        impl $crate::bindings::assignor::exports::levada::plugin::assignor::Guest for $exported {
            fn assign(
                input: $crate::AssignorInput,
            ) -> ::core::result::Result<::std::vec::Vec<::std::vec::Vec<$crate::TopicPartition>>, $crate::Fault> {
                $crate::glue::with(|module: &$module| $crate::Assignor::assign(module, &input))
            }
        }

        #[cfg(target_arch = "wasm32")]
        $crate::bindings::assignor::export!($exported with_types_in $crate::bindings::assignor);
    };
    (aggregator, $module:ty, $exported:ident) => {
        impl $crate::bindings::aggregator::exports::levada::plugin::aggregator::Guest for $exported {
            fn fold(
                groups: ::std::vec::Vec<u8>,
                batch: ::std::vec::Vec<u8>,
                each_record: bool,
            ) -> $crate::glue::Answer {
                $crate::glue::with(|module: &$module| $crate::glue::fold(module, &groups, &batch, each_record))
            }

            fn result(groups: ::std::vec::Vec<u8>) -> $crate::glue::Answer {
                $crate::glue::with(|module: &$module| $crate::glue::result(module, &groups))
            }

            fn merge(groups: ::std::vec::Vec<u8>) -> $crate::glue::Answer {
                $crate::glue::with(|module: &$module| $crate::glue::merge(module, &groups))
            }

            fn subtract(groups: ::std::vec::Vec<u8>, batch: ::std::vec::Vec<u8>) -> $crate::glue::Answer {
                $crate::glue::with(|module: &$module| $crate::glue::subtract(module, &groups, &batch))
            }

            fn migrate(from_version: u32, groups: ::std::vec::Vec<u8>) -> $crate::glue::Answer {
                $crate::glue::with(|module: &$module| $crate::glue::migrate(module, from_version, &groups))
            }
        }

        #[cfg(target_arch = "wasm32")]
        $crate::bindings::aggregator::export!($exported with_types_in $crate::bindings::aggregator);
    };
    (stateful, $module:ty, $exported:ident) => {
        impl $crate::bindings::stateful::exports::levada::stateful::stateful::Guest for $exported {
            fn handle(events: ::std::string::String, time_ms: i64, seed: u64) -> $crate::glue::JsonAnswer {
                let call = $crate::Call { time_ms, seed };
                $crate::glue::with(|module: &$module| $crate::glue::handle(module, &events, call))
            }

            fn migrate(from_version: u32, states: ::std::string::String) -> $crate::glue::JsonAnswer {
                $crate::glue::with(|module: &$module| $crate::glue::migrate_states(module, from_version, &states))
            }
        }

        #[cfg(target_arch = "wasm32")]
        $crate::bindings::stateful::export!($exported with_types_in $crate::bindings::stateful);
    };
}

/// The functions that [`export!`](crate::export) calls. Not for authors: they may change in any version.
pub mod glue {
    use std::cell::OnceCell;

    use serde_json::value::RawValue;

    pub use crate::bindings::base::exports::levada::plugin::module::Description;
    pub use crate::bindings::transform::exports::levada::plugin::transform::Verdicts;
    use crate::layout::{
        AnswerWriter, Batch, GroupRef, Groups, Keys, LAYOUT_VERSION, LayoutError, ResultWriter, VerdictWriter,
        each_event,
    };
    use crate::{Aggregator, Call, Fault, Filter, Module, Partitioner, Record, Stateful, Transform, random};

    /// An answers layout.
    pub type Answer = Result<Vec<u8>, Fault>;

    /// A JSON array.
    pub type JsonAnswer = Result<String, Fault>;

    /// A module whose instance has its place.
    pub trait Installed: Module {
        /// Shows the instance's place.
        fn slot<R>(run: impl FnOnce(&OnceCell<Self>) -> R) -> R;
    }

    /// Counts the items of a call, each of which has its own random numbers.
    #[derive(Default)]
    struct Items(u32);

    impl Items {
        fn begin_next(&mut self) {
            random::begin(self.0);
            self.0 += 1;
        }
    }

    /// Describes a module.
    pub fn describe<M: Module>() -> Description {
        Description {
            layout_version: LAYOUT_VERSION.into(),
            fields: M::FIELDS,
            config_schema: M::CONFIG_SCHEMA.map(str::to_owned),
            state_version: M::STATE_VERSION,
        }
    }

    /// Initialises the instance.
    pub fn init<M: Installed>(config: &str) -> Result<(), String> {
        #[cfg(target_arch = "wasm32")]
        crate::host::log_panics();
        #[cfg(target_os = "wasi")]
        crate::host::keep_digits();
        let config = serde_json::from_str(config).map_err(|error| format!("invalid config: {error}"))?;
        let module = M::new(config)?;
        M::slot(|slot| slot.set(module)).map_err(|_| "the module is already initialised".to_owned())
    }

    /// Calls the instance.
    pub fn with<M: Installed, R>(run: impl FnOnce(&M) -> Result<R, Fault>) -> Result<R, Fault> {
        random::begin(0);
        M::slot(|slot| match slot.get() {
            Some(module) => run(module),
            None => Err(Fault::Failed("the module is not initialised".to_owned())),
        })
    }

    /// A filter's verdicts.
    pub fn filter<M: Filter>(module: &M, batch: &[u8]) -> Result<Verdicts, Fault> {
        let mut kept = Vec::new();
        Batch::parse(batch)?.each(|record| {
            random::begin(record.index);
            if module.keep(record) {
                kept.push(record.index);
            }
        })?;
        Ok(Verdicts::Keep(kept))
    }

    /// A transform's verdicts.
    pub fn transform<M: Transform>(module: &M, batch: &[u8]) -> Result<Verdicts, Fault> {
        let mut verdicts = VerdictWriter::new();
        Batch::parse(batch)?.each(|record| {
            random::begin(record.index);
            verdicts.put(&module.transform(record));
        })?;
        Ok(Verdicts::Each(verdicts.finish()))
    }

    /// A partitioner's partitions.
    pub fn partition<M: Partitioner>(module: &M, keys: &[u8], partition_count: u32) -> Result<Vec<u32>, Fault> {
        let mut partitions = Vec::new();
        let mut items = Items::default();
        Keys::parse(keys)?.each(|record| {
            items.begin_next();
            partitions.push(module.partition(record, partition_count));
        })?;
        Ok(partitions)
    }

    /// An aggregator's `fold`.
    pub fn fold<M: Aggregator>(module: &M, groups: &[u8], batch: &[u8], each_record: bool) -> Answer {
        let records = Batch::parse(batch)?.records()?;
        let mut groups = Groups::open(groups)?;
        let mut answers = AnswerWriter::new();
        while let Some(group) = groups.next_group()? {
            let mut accumulator = match &group.accumulators[..] {
                [] => M::Accumulator::default(),
                _ => only(module, group)?,
            };
            for index in &group.records {
                random::begin(*index);
                module.add(&mut accumulator, record_at(&records, *index)?, &group.group);
                if each_record {
                    answers.put(Some(&module.write(&accumulator)));
                }
            }
            if !each_record {
                answers.put(Some(&module.write(&accumulator)));
            }
        }
        Ok(answers.finish())
    }

    /// An aggregator's `result`.
    pub fn result<M: Aggregator>(module: &M, groups: &[u8]) -> Answer {
        let mut groups = Groups::open(groups)?;
        let mut answers = AnswerWriter::new();
        let mut json = Vec::new();
        let mut items = Items::default();
        while let Some(group) = groups.next_group()? {
            items.begin_next();
            let Some(value) = module.value(&only(module, group)?, &group.group) else {
                answers.put(None);
                continue;
            };
            json.clear();
            serde_json::to_writer(&mut json, &value).map_err(|error| Fault::Failed(error.to_string()))?;
            answers.put(Some(&json));
        }
        Ok(answers.finish())
    }

    /// An aggregator's `merge`.
    pub fn merge<M: Aggregator>(module: &M, groups: &[u8]) -> Answer {
        // With a call without groups, the broker asks whether the module can merge.
        if Groups::open(groups)?.next_group()?.is_none() {
            module.merge(&mut M::Accumulator::default(), M::Accumulator::default())?;
        }
        accumulators(module, groups, |group| {
            let mut parts = group.accumulators.iter().map(|bytes| module.read(bytes).map_err(Fault::Failed));
            let mut merged = parts.next().ok_or_else(|| failed("a group has no accumulators"))??;
            parts.try_for_each(|later| module.merge(&mut merged, later?))?;
            Ok(merged)
        })
    }

    /// An aggregator's `subtract`.
    pub fn subtract<M: Aggregator>(module: &M, groups: &[u8], batch: &[u8]) -> Answer {
        let records = Batch::parse(batch)?.records()?;
        accumulators(module, groups, |group| {
            let mut accumulator = only(module, group)?;
            for index in &group.records {
                random::begin(*index);
                module.remove(&mut accumulator, record_at(&records, *index)?, &group.group)?;
            }
            Ok(accumulator)
        })
    }

    /// An aggregator's `migrate`.
    pub fn migrate<M: Aggregator>(module: &M, from_version: u32, groups: &[u8]) -> Answer {
        accumulators(module, groups, |group| module.migrate(from_version, only_bytes(group)?))
    }

    /// A stateful module's `handle`.
    pub fn handle<M: Stateful>(module: &M, events: &str, call: Call) -> JsonAnswer {
        let mut results = ResultWriter::with_capacity(events.len());
        let mut items = Items::default();
        each_event(events, call, |event| {
            items.begin_next();
            results.put_reaction(&module.handle(event)?)
        })?;
        Ok(results.finish())
    }

    /// A stateful module's `migrate`.
    pub fn migrate_states<M: Stateful>(module: &M, from_version: u32, states: &str) -> JsonAnswer {
        let mut results = ResultWriter::with_capacity(states.len());
        for state in serde_json::from_str::<Vec<&RawValue>>(states)? {
            results.put_state(&module.migrate(from_version, state.get())?)?;
        }
        Ok(results.finish())
    }

    fn accumulators<M: Aggregator>(
        module: &M,
        groups: &[u8],
        each: impl Fn(&GroupRef<'_>) -> Result<M::Accumulator, Fault>,
    ) -> Answer {
        let mut groups = Groups::open(groups)?;
        let mut answers = AnswerWriter::new();
        while let Some(group) = groups.next_group()? {
            answers.put(Some(&module.write(&each(group)?)));
        }
        Ok(answers.finish())
    }

    fn only<M: Aggregator>(module: &M, group: &GroupRef<'_>) -> Result<M::Accumulator, Fault> {
        module.read(only_bytes(group)?).map_err(Fault::Failed)
    }

    fn only_bytes<'a>(group: &GroupRef<'a>) -> Result<&'a [u8], Fault> {
        match group.accumulators[..] {
            [accumulator] => Ok(accumulator),
            _ => Err(failed("a group must have exactly one accumulator")),
        }
    }

    fn record_at<'r, 'b>(records: &'r [Record<'b>], index: u32) -> Result<&'r Record<'b>, Fault> {
        records.get(index as usize).ok_or_else(|| failed("a group names a record that the batch does not have"))
    }

    fn failed(reason: &str) -> Fault {
        Fault::Failed(reason.to_owned())
    }

    impl From<LayoutError> for Fault {
        fn from(error: LayoutError) -> Self {
            Self::Failed(format!("invalid input from the broker: {error}"))
        }
    }
}
