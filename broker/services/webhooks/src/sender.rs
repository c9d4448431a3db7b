//! The worker of a queue that has a webhook: it runs a lane for new records and one for retries, and starts them again
//! after a stop.
//! Not here: the receives of a lane (`intake`).

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join;
use levada_engine::{EngineHandle, PermitPool};
use levada_metadata::{ModuleUse, WebhookImage};
use levada_model::limits::WEBHOOK_REQUESTS_MAX;
use levada_model::{Backoff, ByteBudget, GroupName, MemoryBudget, Principal, leaves_reserve};
use levada_processors::RecordSteps;
use levada_threads::run_blocking;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::addresses::{AllowedAddresses, Responses};
use crate::client::{EndpointOptions, OpenEndpoint};
use crate::delivery::DeliveryContext;
use crate::document::parse_url;
use crate::intake::{Intake, Stop};
use crate::pace::Lane;
use crate::permissions::check_owner;
use crate::replies::ReplyWriter;
use crate::request::RequestForm;
use crate::status::SharedStatus;

/// The maximum number of threads of a node that wait for DNS. The engine needs the others.
const LOOKUPS_MAX: usize = 64;
/// The records of all webhooks of a node get this part (1/N) of the memory for reads, and leave the rest to clients.
const READS_PART: usize = 2;
/// The waits while the sender cannot run.
const STOP_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));

/// The state that all senders of a node share.
pub(crate) struct Senders {
    pub(crate) engine: EngineHandle,
    pub(crate) allowed: AllowedAddresses,
    open_endpoint: OpenEndpoint,
    requests: PermitPool,
    lookups: PermitPool,
    pub(crate) memory: ByteBudget,
}

/// The sender of one version of a webhook.
struct Sender<'a> {
    node: &'a Senders,
    queue: &'a GroupName,
    webhook: Arc<WebhookImage>,
    status: &'a Arc<SharedStatus>,
    intakes: [Intake; 2],
    /// The `concurrency`, which the lanes share.
    request_permits: Arc<Semaphore>,
    backoff: Backoff,
}

impl Senders {
    pub(crate) fn new(engine: EngineHandle, allowed: AllowedAddresses, open_endpoint: OpenEndpoint) -> Self {
        let requests = PermitPool::new(WEBHOOK_REQUESTS_MAX, "requests of webhooks");
        let lookups = PermitPool::new(LOOKUPS_MAX, "lookups of names");
        Self {
            engine,
            allowed,
            open_endpoint,
            requests,
            lookups,
            memory: ByteBudget::new(MemoryBudget::Reads.bytes() / READS_PART, 0),
        }
    }

    /// Delivers records until `end`. Then it waits for the requests that have begun, so that a change repeats none of
    /// them.
    pub(crate) async fn send(
        &self,
        queue: &GroupName,
        webhook: Arc<WebhookImage>,
        status: &Arc<SharedStatus>,
        end: impl Future,
    ) {
        status.lock().restart();
        let mut sender = Sender {
            node: self,
            queue,
            request_permits: Arc::new(Semaphore::new(webhook.concurrency as usize)),
            webhook,
            status,
            intakes: [Lane::New, Lane::Retries].map(Intake::new),
            backoff: STOP_BACKOFF,
        };
        tokio::select! {
            biased;
            _ = end => (),
            never = sender.run() => match never {},
        }
        sender.end_receives();
        for intake in &mut sender.intakes {
            intake.wait_for_deliveries().await;
        }
    }
}

impl Sender<'_> {
    #[expect(clippy::disallowed_methods, reason = "it is a backoff")]
    async fn run(&mut self) -> ! {
        loop {
            if let Err(Stop::Error(reason)) = self.run_until_stop().await {
                let mut status = self.status.lock();
                status.stops_in_a_row += 1;
                status.note_error(self.queue, reason, self.node.engine.now());
            }
            self.end_receives();
            sleep(self.backoff.next_wait()).await;
        }
    }

    async fn run_until_stop(&mut self) -> Result<!, Stop> {
        check_owner(&self.node.engine, self.queue, &self.webhook).map_err(Stop::Error)?;
        let queue = self.node.engine.queues().describe(&Principal::broker(), self.queue).await?;
        // The queue was deleted while the webhook was created, and another one has its name.
        if queue.topic.as_deref() != Some(self.webhook.topic.as_str()) {
            return Err(Stop::Error(format!("the queue no longer reads {}; delete the webhook", self.webhook.topic)));
        }
        let context = Arc::new(self.prepare().await.map_err(Stop::Error)?);
        let [new, retries] = &mut self.intakes;
        let new = new.run(&context, || {
            self.status.lock().stops_in_a_row = 0;
            self.backoff.reset();
        });
        try_join(new, retries.run(&context, || ())).await.map(|(never, _)| never)
    }

    fn end_receives(&mut self) {
        self.intakes.iter_mut().for_each(|intake| intake.end_receive(&self.node.engine, self.queue));
    }

    /// Builds the context for deliveries. It takes `&mut self` because a sender is not `Sync`.
    async fn prepare(&mut self) -> Result<DeliveryContext, String> {
        let Self { node, queue, webhook, status, request_permits, .. } = self;
        let engine = &node.engine;
        let owner = engine.owner(&webhook.owner);
        // Principals share the node. Without logins all webhooks have one owner, so each gets a share of its own.
        let user = if leaves_reserve(&owner) { owner.clone() } else { Principal::named(&format!("webhook {queue}")) };
        let responses = Responses::of(webhook);
        let options = EndpointOptions {
            url: parse_url(webhook.url.expose())?,
            timeout: Duration::from_millis(webhook.timeout_ms),
            allowed: node.allowed.list(responses),
            responses,
            reply_statuses: webhook.replies.as_ref().map(|replies| replies.statuses.clone()).unwrap_or_default(),
            lookups: (node.lookups.clone(), user.clone()),
        };
        let open_endpoint = node.open_endpoint;
        let module_user = engine.module_user(&owner, [webhook.topic.clone()].into());
        let module_user = module_user.of_use(ModuleUse::Webhook(GroupName::clone(queue)));
        let replies = match webhook.replies.clone() {
            Some(settings) => {
                let decoder =
                    RecordSteps::new(engine.clone(), module_user.clone(), webhook.topic.clone(), Vec::new()).await?;
                Some(ReplyWriter { engine: engine.clone(), webhook: webhook.clone(), settings, decoder })
            }
            None => None,
        };
        Ok(DeliveryContext {
            engine: engine.clone(),
            queue: GroupName::clone(queue),
            webhook: webhook.clone(),
            endpoint: run_blocking(move || open_endpoint(options)).await?,
            steps: RecordSteps::new(engine.clone(), module_user, webhook.topic.clone(), webhook.steps.clone()).await?,
            form: Arc::new(RequestForm::new(webhook)?),
            replies,
            request_permits: Arc::clone(request_permits),
            memory: node.memory.of(&user),
            requests: (node.requests.clone(), user),
            status: Arc::clone(status),
        })
    }
}
