//! Requests about processors: create, list, describe, pause, resume, reset, delete, queries and dry runs. The
//! definition of a processor is a JSON text, sent unchanged.

use levada_api::media::JSON;
use levada_api::{
    Processor, ProcessorDryRun, ProcessorList, ProcessorLog, ProcessorReset, ResetProcessor, SetProcessorOwner,
    StatePage, WindowExplanation,
};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde::Serialize;

use crate::{Client, ClientError};

const PROCESSORS: &str = "processors";

/// Which entries of a processor's state to read. The default is the first page of all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StateQuery {
    /// Selects only this group key.
    pub key: Option<String>,
    /// Selects only keys with this prefix.
    pub prefix: Option<String>,
    /// Selects only this key and later ones.
    pub key_from: Option<String>,
    /// Selects only keys before this one.
    pub key_to: Option<String>,
    /// Selects only windows that start at this time or later.
    pub from: Option<u64>,
    /// Selects only windows that start at this time or earlier.
    pub to: Option<u64>,
    /// Selects only open windows, or only closed ones.
    pub open: Option<bool>,
    /// `key`, or `largest` for one page with the largest values.
    pub order: Option<&'static str>,
    /// The maximum number of entries of the page.
    pub limit: Option<usize>,
    /// `next_cursor` of the page before.
    pub cursor: Option<String>,
}

impl Client {
    /// Creates a processor, or replaces its definition. Returns whether the processor is new.
    ///
    /// # Errors
    /// See [`ClientError`]; `invalid-field` with each wrong field of the definition.
    pub async fn put_processor(&self, name: &str, definition: String) -> Result<(Processor, bool), ClientError> {
        let request = self.request(Method::PUT, &["v1", PROCESSORS, name])?;
        self.send_put(request.header(CONTENT_TYPE, JSON).body(definition)).await
    }

    /// All processors in the order of their names.
    pub async fn processors(&self) -> Result<Vec<Processor>, ClientError> {
        self.pages(&["v1", PROCESSORS], |page: ProcessorList| (page.processors, page.next_cursor)).await
    }

    /// Describes a processor.
    pub async fn processor(&self, name: &str) -> Result<Processor, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", PROCESSORS, name])?).await
    }

    /// Gives a processor to another principal, with whose permissions it runs from then on.
    ///
    /// # Errors
    /// See [`ClientError`]; `invalid-field` if there is no such principal.
    pub async fn set_processor_owner(&self, name: &str, owner: &str) -> Result<Processor, ClientError> {
        let change = SetProcessorOwner { owner: owner.to_owned() };
        self.send_for_json(self.request(Method::PUT, &["v1", PROCESSORS, name, "owner"])?.json(&change)).await
    }

    /// A page of the committed state of a processor.
    ///
    /// # Errors
    /// See [`ClientError`]; `processor-stateless` if it has no aggregate.
    pub async fn processor_state(&self, name: &str, query: &StateQuery) -> Result<StatePage, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", PROCESSORS, name, "state"])?.query(query)).await
    }

    /// The records and modules that made the value of a window.
    ///
    /// # Errors
    /// See [`ClientError`]; `window-not-found` if the state does not have it.
    pub async fn explain_window(
        &self,
        name: &str,
        key: &str,
        window_start: Option<u64>,
    ) -> Result<WindowExplanation, ClientError> {
        let request = self.patient(Method::GET, &["v1", PROCESSORS, name, "explain"])?;
        self.send_for_json(request.query(&[("key", key)]).query(&[("window_start", window_start)])).await
    }

    /// The lines of a processor's log from this number on.
    pub async fn processor_logs(&self, name: &str, from: u64) -> Result<ProcessorLog, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", PROCESSORS, name, "logs"])?.query(&[("from", from)])).await
    }

    /// Pauses a processor, and waits until it has stopped.
    pub async fn pause_processor(&self, name: &str) -> Result<Processor, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", PROCESSORS, name, "pause"])?).await
    }

    /// Resumes a processor.
    pub async fn resume_processor(&self, name: &str) -> Result<Processor, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", PROCESSORS, name, "resume"])?).await
    }

    /// Changes the position of a paused processor.
    ///
    /// # Errors
    /// See [`ClientError`]; `processor-running` if it is not paused.
    pub async fn reset_processor(&self, name: &str, reset: &ResetProcessor) -> Result<ProcessorReset, ClientError> {
        let request = self.request(Method::POST, &["v1", PROCESSORS, name, "reset"])?;
        self.send_for_json(request.json(reset)).await
    }

    /// Deletes a processor. With `keep_state` its positions remain, and a new processor with the same name continues
    /// there.
    pub async fn delete_processor(&self, name: &str, keep_state: bool) -> Result<(), ClientError> {
        let request = self.request(Method::DELETE, &["v1", PROCESSORS, name])?;
        self.send(request.query(&[("keep_state", keep_state)])).await.map(drop)
    }

    /// Runs a definition on stored records and returns its outputs. Nothing is stored. The definition may also have
    /// `from`, `max_records` and `compare_with`.
    pub async fn dry_run_processor(&self, name: &str, definition: String) -> Result<ProcessorDryRun, ClientError> {
        let request = self.patient(Method::POST, &["v1", PROCESSORS, name, "dry-run"])?;
        self.send_for_json(request.header(CONTENT_TYPE, JSON).body(definition)).await
    }
}
