//! The aggregate of a document, in the form for the window operator: its options, its aggregator, and its records.

use std::sync::Arc;

use levada_extension::{Aggregator, ModuleDigest, ModuleVersion, ModuleWork, NativeAggregator, is_json_number};
use levada_model::ModuleRef;
use levada_partition::run_blocking;
use levada_streams::{Emit, KeyedRecord, WindowOptions, Windows};

use super::outcome::Output;
use crate::context::Context;
use crate::metadata::{AggregateSpec, AggregationSpec, EmitSpec, WindowShape};
use crate::modules::{Extension, run_on_host};

/// The aggregate of a document.
pub(crate) struct Aggregation {
    pub(crate) spec: AggregationSpec,
    pub(crate) options: WindowOptions,
    kind: Kind,
}

enum Kind {
    Native(Arc<dyn Aggregator>),
    Module(Arc<Extension<dyn Aggregator>>),
}

/// An aggregator that can be called. A module has one version.
#[derive(Clone)]
pub(crate) enum LoadedAggregator {
    Native(Arc<dyn Aggregator>),
    Module(Arc<Extension<dyn Aggregator>>, Arc<dyn ModuleVersion>),
}

impl Aggregation {
    /// For a document that was checked.
    pub(crate) fn new(spec: &AggregationSpec) -> Self {
        // The scan of the steps finds the number, and a built-in aggregator gets only that.
        let number = "".parse().expect("the empty pointer is valid");
        let kind = match &spec.aggregate {
            AggregateSpec::Count => Kind::Native(NativeAggregator::Count.build()),
            AggregateSpec::Sum(_) => Kind::Native(NativeAggregator::Sum(number).build()),
            AggregateSpec::Min(_) => Kind::Native(NativeAggregator::Min(number).build()),
            AggregateSpec::Max(_) => Kind::Native(NativeAggregator::Max(number).build()),
            AggregateSpec::Avg(_) => Kind::Native(NativeAggregator::Avg(number).build()),
            AggregateSpec::Module { module, config } => Kind::Module(Arc::new(Extension::new(module.clone(), config))),
        };
        let options = WindowOptions {
            windows: spec.window.map_or(Windows::None, |window| windows(window.shape)),
            grace_ms: spec.window.map_or(0, |window| window.grace_ms.cast_signed()),
            emit: if spec.emit == EmitSpec::Final { Emit::Final } else { Emit::Changes },
        };
        Self { spec: spec.clone(), options, kind }
    }

    /// Its module, unless it is built in.
    pub(crate) fn module(&self) -> Option<&ModuleRef> {
        match &self.kind {
            Kind::Native(_) => None,
            Kind::Module(extension) => Some(extension.module()),
        }
    }

    /// The aggregator. Of a module it is the version with this digest, or else the one that the document names.
    ///
    /// # Errors
    /// Why the module cannot be used now.
    pub(crate) async fn load(
        &self,
        context: &Context,
        digest: Option<ModuleDigest>,
    ) -> Result<LoadedAggregator, String> {
        let extension = match &self.kind {
            Kind::Native(aggregator) => return Ok(LoadedAggregator::Native(aggregator.clone())),
            Kind::Module(extension) => extension,
        };
        let mut module = extension.module().clone();
        let number = digest.and_then(|digest| context.metadata.image().modules.get(&module.name)?.number_of(digest));
        module.version = number.or(module.version);
        let version = context.modules.version(&module).await.map_err(|error| format!("module {module}: {error}"))?;
        Ok(LoadedAggregator::Module(extension.clone(), version))
    }

    /// The records for the operator. For `ahead_ms`, see [`Output::advances_to`].
    pub(crate) fn keyed<'a>(&self, outputs: &'a [Output], ahead_ms: i64) -> Vec<KeyedRecord<'a>> {
        let records = outputs.iter().map(|output| {
            let (key, value, headers) = match self.kind {
                Kind::Native(_) => (None, number(output), &[][..]),
                Kind::Module(_) => {
                    (output.record.key.as_deref(), output.record.value.as_deref(), &*output.record.headers)
                }
            };
            let group = str::from_utf8(&output.group).expect("the scan has checked it");
            let advances_to = output.advances_to(ahead_ms);
            KeyedRecord { group, offset: output.offset, time: output.timestamp, advances_to, key, value, headers }
        });
        records.collect()
    }

    /// The records in which a built-in aggregate looks for a number and finds none.
    pub(super) fn count_not_numbers(&self, outputs: &[Output]) -> u64 {
        if self.spec.aggregate.pointer().is_none() {
            return 0;
        }
        let texts = outputs.iter().map(|output| str::from_utf8(number(output)?).ok());
        texts.filter(|text| !text.is_some_and(is_json_number)).count() as u64
    }
}

impl LoadedAggregator {
    /// Creates the aggregator. Blocks.
    ///
    /// # Errors
    /// Why the module cannot be used now.
    pub(crate) fn create(&self) -> Result<Arc<dyn Aggregator>, String> {
        match self {
            Self::Native(aggregator) => Ok(aggregator.clone()),
            Self::Module(extension, version) => {
                extension.create(&**version).map_err(|error| format!("module {}: {error}", extension.module()))
            }
        }
    }

    /// Runs a job on a thread that may call the aggregator.
    ///
    /// # Errors
    /// Why the module cannot be used now; the job did not run.
    pub(crate) async fn run<R: Send + 'static>(
        &self,
        work: ModuleWork,
        job: impl FnOnce(&dyn Aggregator) -> R + Send + 'static,
    ) -> Result<R, String> {
        let this = self.clone();
        match self {
            Self::Native(_) => run_blocking(move || Ok(job(&*this.create()?))).await,
            Self::Module(_, version) => {
                run_on_host(version, work, move || Ok(job(&*this.create()?))).await.map_err(|busy| busy.reason)?
            }
        }
    }
}

/// The JSON text that a built-in aggregate reads; none for a tombstone.
fn number(output: &Output) -> Option<&[u8]> {
    Some(&output.record.value.as_ref()?[output.number.clone()])
}

fn windows(shape: WindowShape) -> Windows {
    match shape {
        WindowShape::Tumbling { size_ms: size_ms @ advance_ms } | WindowShape::Hopping { size_ms, advance_ms } => {
            Windows::Hopping { size_ms: size_ms.cast_signed(), advance_ms: advance_ms.cast_signed() }
        }
        WindowShape::Sliding { difference_ms } => Windows::Sliding { difference_ms: difference_ms.cast_signed() },
        WindowShape::Session { gap_ms } => Windows::Session { gap_ms: gap_ms.cast_signed() },
    }
}
