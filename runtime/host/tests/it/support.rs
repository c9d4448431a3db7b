//! Shared by the tests: a host with its directory, and batches.

use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{
    CallBatch, CallSection, ModuleCaller, ModuleHost, ModuleLoadError, ModuleTimeLimits, ModuleVersion, Moment,
};
use levada_host::{Compiler, Host, HostOptions};
use levada_model::{ManualClock, PartitionIndex, Principal, Record, Timestamp, TopicName};
use tempfile::TempDir;

/// With these limits an endless call ends soon.
pub(crate) const SHORT: ModuleTimeLimits = ModuleTimeLimits { record_ms: 10, start_ms: 100 };

/// A host and its directory.
pub(crate) struct Bench {
    pub(crate) host: Host,
    pub(crate) directory: TempDir,
}

impl Bench {
    pub(crate) fn new() -> Self {
        Self::with(|_| ())
    }

    pub(crate) fn with(change: impl FnOnce(&mut HostOptions)) -> Self {
        let directory = TempDir::new().expect("a directory");
        let mut options = HostOptions::new(directory.path().join("compiled"), Compiler::InProcess, clock());
        change(&mut options);
        Self { host: Host::open(options).expect("a host"), directory }
    }

    pub(crate) fn module(&self, wasm: impl AsRef<[u8]>) -> Arc<dyn ModuleVersion> {
        self.compile(wasm).unwrap_or_else(|refusal| panic!("rejected: {refusal}"))
    }

    pub(crate) fn compile(&self, wasm: impl AsRef<[u8]>) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        self.host.compile(&Bytes::copy_from_slice(wasm.as_ref()))
    }
}

pub(crate) fn caller() -> ModuleCaller {
    ModuleCaller { who: Principal::operator(), use_id: 0 }
}

pub(crate) fn clock() -> Arc<ManualClock> {
    Arc::new(ManualClock::at(Timestamp(1_700_000_000_000)))
}

pub(crate) fn batch(values: &[&str]) -> CallBatch {
    let records = values.iter().map(|value| {
        let value = Some(Bytes::copy_from_slice(value.as_bytes()));
        (Timestamp(5), Record { key: Some(Bytes::from_static(b"k")), value, headers: vec![] })
    });
    let records: Vec<_> = records.collect();
    let topic = TopicName::new("t").expect("a name");
    let moment = Moment { time: Timestamp(1_600_000_000_123), seed: 7 };
    CallBatch { moment, sections: vec![CallSection::unstored(topic, PartitionIndex(0), &records)] }
}
