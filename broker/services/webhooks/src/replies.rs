//! The replies of a webhook with a `reply_topic`: their form, and the transaction that stores them and accepts their
//! record. Not here: how a response is read (`client`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_access::Owner;
use levada_api::{RecordOut, Rendering, write_member};
use levada_engine::{EngineHandle, ProduceError, QueueError, RecordFault, TransactionAccept, TransactionError};
use levada_extension::ModuleCallError;
use levada_log::RecordRef;
use levada_metadata::{WebhookImage, WebhookReplies};
use levada_model::{Backoff, Header, PartitionIndex, Record};
use levada_processors::{RecordSteps, StepsFailure};
use levada_threads::{CpuWork, run_for};
use reqwest::StatusCode;
use tokio::time::{Instant, sleep};

use crate::request::Failure;

/// How long the replies of a record wait for their topic. Afterwards the requests are repeated, which may cost money.
const STORE_WAIT_MAX: Duration = Duration::from_mins(1);
const STORE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Makes and stores the replies of one version of a webhook.
pub(crate) struct ReplyWriter {
    pub(crate) engine: EngineHandle,
    pub(crate) webhook: Arc<WebhookImage>,
    pub(crate) settings: WebhookReplies,
    /// Has no step, and so only decodes a record with its schemas.
    pub(crate) decoder: RecordSteps,
}

/// What all replies for one record share.
#[derive(Clone)]
pub(crate) struct ReplyForm {
    key: Option<Bytes>,
    /// JSON, if the webhook asks for it.
    record: Option<Bytes>,
}

/// Why replies were not stored.
pub(crate) enum ReplyError {
    /// The record is finished, for example by an attempt whose result was lost, or another delivery has it.
    LockLost,
    Failed(Failure),
}

impl ReplyWriter {
    /// How long the owner's quota of bytes in stops new deliveries. A reply that exists is stored whatever the quota
    /// says.
    pub(crate) fn quota_pause(&self) -> Option<Duration> {
        self.engine.check_write_quota(&self.owner().ok()?).err().map(|exceeded| exceeded.pause())
    }

    /// Prepares the replies for a record. Fails if their topic is missing or has no space, so that no request is wasted
    /// meanwhile.
    pub(crate) async fn prepare(
        &self,
        partition: PartitionIndex,
        stored: &RecordRef,
    ) -> Result<ReplyForm, StepsFailure> {
        let checked = self.engine.check_output_topic(&self.settings.topic).await;
        checked.map_err(|error| StepsFailure::Busy(format!("cannot store replies: {error}")))?;
        let mut form = ReplyForm { key: stored.record.key.clone(), record: None };
        if self.settings.with_record
            && let Some(decoded) = self.decoder.run(partition, stored, &[]).await?.pop()
        {
            let topic = self.webhook.topic.clone();
            let work = run_for(&self.webhook.owner, CpuWork::Parse, decoded.record.size_bytes(), move || {
                let RecordRef { offset, timestamp, timestamp_type, ref record } = decoded;
                let mut json = Vec::new();
                RecordOut { topic: Some(&topic), partition, offset, timestamp, timestamp_type, record }
                    .write_json(Rendering::default(), &mut json);
                json
            });
            form.record = Some(work.await.into());
        }
        Ok(form)
    }

    /// Stores the replies and accepts their record, or does neither.
    #[expect(clippy::disallowed_methods, reason = "it is a backoff")]
    pub(crate) async fn store(&self, accept: TransactionAccept, replies: &[Record]) -> Result<(), ReplyError> {
        let deadline = Instant::now() + STORE_WAIT_MAX;
        let mut backoff = STORE_BACKOFF;
        loop {
            let owner = self.owner().map_err(ReplyError::Failed)?;
            let stored = self.engine.accept_with_outputs(&owner, accept.clone(), &self.settings.topic, replies).await;
            let Err(error) = stored else { return Ok(()) };
            if matches!(error, TransactionError::Queue(QueueError::LockLost { .. })) {
                return Err(ReplyError::LockLost);
            }
            if let Some(reason) = refusal_of(&error) {
                return Err(ReplyError::Failed(Failure::refused(format!(
                    "the reply topic refuses its reply: {reason}"
                ))));
            }
            if error.is_denied() || Instant::now() >= deadline {
                return Err(ReplyError::Failed(Failure::unsent(format!("cannot store replies: {error}"))));
            }
            sleep(backoff.next_wait()).await;
        }
    }

    fn owner(&self) -> Result<Owner, Failure> {
        let owner = self.engine.owner(&self.webhook.owner);
        let present = self.engine.image().access.owner(&owner);
        present.map_err(|absence| Failure::unsent(format!("its owner {owner} {absence}")))
    }
}

impl ReplyForm {
    /// The reply for the response to the request with this `webhook-id`.
    pub(crate) fn fill(self, id: String, status: StatusCode, body: &[u8]) -> Record {
        let mut value = format!(r#"{{"status":{}"#, status.as_u16()).into_bytes();
        write_member(&mut value, "body", body);
        if let Some(record) = &self.record {
            value.extend_from_slice(br#","record":"#);
            value.extend_from_slice(record);
        }
        value.push(b'}');
        let headers = vec![Header { name: "webhook-id".to_owned(), value: Some(id.into()) }];
        Record { key: self.key, value: Some(value.into()), headers }
    }
}

/// The reason, if the replies themselves are the cause of an error. The words of a schema or a validator are left out:
/// they can quote the response, and the reason goes to users who may not read the replies.
fn refusal_of(error: &TransactionError) -> Option<String> {
    let TransactionError::Produce { error, .. } = error else { return None };
    match &**error {
        ProduceError::Records(faults) => Some(match &faults.first()?.1 {
            RecordFault::Rejected { module, .. } => format!("validator {module} rejects it"),
            RecordFault::Schema(_) => "it does not fit the schema".to_owned(),
            RecordFault::KeySpelling { .. } => "the table has its key in another spelling".to_owned(),
            fault => fault.to_string(),
        }),
        ProduceError::Validator {
            fault: ModuleCallError::Busy(_) | ModuleCallError::Off | ModuleCallError::NotLoaded { .. },
            ..
        } => None,
        ProduceError::Validator { module, .. } => Some(format!("validator {module} fails; see its log")),
        ProduceError::TooManyRecords | ProduceError::TooMuchText => Some(error.to_string()),
        _ => None,
    }
}
