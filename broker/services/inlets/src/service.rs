//! The inlets that have got requests at this node, and their last deliveries. Not here: the calls of clients (`calls`).

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use http::StatusCode;
use levada_api::{InletCounts, InletDelivery, InletHealth, PutInlet};
use levada_engine::EngineHandle;
use levada_metadata::{InletImage, InletLogin};
use levada_model::limits::INLET_DELIVERIES_LISTED_MAX;
use levada_model::{Denied, InletName, Operation, Principal, Resource, TopicName};
use levada_threads::boxed;
use parking_lot::{Mutex, RwLock};

use crate::decoder::Decoder;
use crate::error::InletError;
use crate::settings::InletSettings;

/// The inlets of a node. It runs no task: each request compares its inlet with the metadata.
pub struct InletService {
    pub(crate) engine: EngineHandle,
    open: RwLock<HashMap<InletName, Arc<OpenInlet>>>,
}

/// One version of an inlet, ready for requests.
pub struct OpenInlet {
    /// What it does with a request.
    pub settings: InletSettings,
    pub decoder: Option<Decoder>,
    pub name: InletName,
    image: Arc<InletImage>,
    /// Shared by all versions that have the same topic, since the readers of that topic see the deliveries.
    recent: Arc<Mutex<RecentDeliveries>>,
}

/// The last deliveries of an inlet, in memory. Each kind has its own list. So neither good deliveries nor the requests
/// of strangers push out a failure.
#[derive(Default)]
struct RecentDeliveries {
    good: VecDeque<InletDelivery>,
    failed: VecDeque<InletDelivery>,
    unauthenticated: VecDeque<InletDelivery>,
    /// Challenges and tests of the address. They pass also while each delivery fails, so they do not change the health.
    tests: VecDeque<InletDelivery>,
    health: Option<InletHealth>,
}

impl InletService {
    /// Opens no inlet: the first request does.
    pub fn new(engine: EngineHandle) -> Self {
        Self { engine, open: RwLock::default() }
    }

    /// The inlet for the request of a sender; also if another node has just created it.
    #[boxed]
    pub async fn open(&self, name: &InletName) -> Result<Arc<OpenInlet>, InletError> {
        let mut all = self.engine.image();
        if !all.inlets.contains_key(name) {
            self.engine.catch_up().await?;
            all = self.engine.image();
        }
        let image = all.inlets.get(name).ok_or_else(|| InletError::NotFound(name.clone()))?;
        if let Some(inlet) = self.open.read().get(name).filter(|inlet| Arc::ptr_eq(&inlet.image, image)) {
            return Ok(inlet.clone());
        }
        let settings = InletSettings::new(&document_of(image)?, &image.login)?;
        let decoder = Decoder::of(&self.engine, name, image);
        let mut open = self.open.write();
        open.retain(|name, inlet| all.inlets.get(name).is_some_and(|image| inlet.shares_deliveries_with(image)));
        let recent = open.get(name).map(|old| old.recent.clone()).unwrap_or_default();
        let inlet = Arc::new(OpenInlet { settings, decoder, name: name.clone(), image: image.clone(), recent });
        open.insert(name.clone(), inlet.clone());
        Ok(inlet)
    }

    /// The inlet for a request that `who` sends again, and whose work is that principal's. It must be allowed to see
    /// the document, and to use the decoder.
    #[boxed]
    pub async fn open_for(&self, who: &Principal, name: &InletName) -> Result<Arc<OpenInlet>, InletError> {
        let inlet = self.open(name).await?;
        self.engine.access().authorize(who, Operation::Describe, Resource::Topic(inlet.topic()))?;
        if let Some((module, _)) = &inlet.image.decoder {
            self.engine.access().authorize(who, Operation::Read, Resource::Module(&module.name))?;
        }
        Ok(inlet)
    }

    /// Whether this node knows an inlet with this name that accepts no request without its secret.
    pub fn demands_secret(&self, name: &InletName) -> bool {
        self.engine.image().inlets.get(name).is_some_and(|inlet| inlet.login != InletLogin::Token)
    }

    /// The principal for which an inlet writes.
    ///
    /// # Errors
    /// If that principal lacks a permission now.
    pub fn owner(&self, inlet: &OpenInlet) -> Result<Principal, InletError> {
        match self.why_waiting(&inlet.image) {
            Some(reason) => Err(InletError::Unavailable(reason)),
            None => Ok(self.engine.owner(&inlet.image.owner)),
        }
    }

    /// The last deliveries at this node. It checks no permission.
    pub fn deliveries_here(&self, name: &InletName) -> Vec<InletDelivery> {
        match (self.open.read().get(name), self.engine.image().inlets.get(name)) {
            (Some(inlet), Some(image)) if inlet.shares_deliveries_with(image) => inlet.recent.lock().all(),
            _ => Vec::new(),
        }
    }

    /// The health of the inlets that have got requests at this node, by their names. It checks no permission.
    pub fn health_here(&self) -> BTreeMap<String, InletHealth> {
        let all = self.engine.image();
        let open = self.open.read();
        let present = open
            .values()
            .filter(|inlet| all.inlets.get(&inlet.name).is_some_and(|image| inlet.shares_deliveries_with(image)));
        present.filter_map(|inlet| Some((inlet.name.to_string(), inlet.recent.lock().health?))).collect()
    }

    /// The warnings for the ids that this node's replicas of the inlet's topic have forgotten early. It checks no
    /// permission.
    pub fn forgotten_ids_here(&self, name: &InletName) -> Vec<String> {
        let topic = self.engine.image().inlets.get(name).and_then(|inlet| self.engine.topic(&inlet.topic));
        let Some(topic) = topic else { return Vec::new() };
        let state = topic.state_full();
        let replicas = state.partitions().filter_map(|partition| partition.replica());
        let causes = replicas.filter_map(|replica| replica.forgotten_ids(self.engine.now()));
        let name = topic.name();
        causes
            .map(|cause| format!("{name} has forgotten ids early, so a repeat may be stored again: {cause}"))
            .collect()
    }

    /// Why the owner of an inlet may not write now, if it may not.
    pub(crate) fn why_waiting(&self, image: &InletImage) -> Option<String> {
        let reason = match self.check_owner(image) {
            Err(denied) => denied.to_string(),
            Ok(()) => format!("{} {}", image.owner, self.engine.image().access.owner(&image.owner).err()?),
        };
        Some(format!("the inlet's owner cannot write: {reason}; change that, or store the inlet as another user"))
    }

    pub(crate) fn check_owner(&self, image: &InletImage) -> Result<(), Denied> {
        let owner = self.engine.owner(&image.owner);
        for (operation, resource) in permissions(image) {
            self.engine.check_access(&owner, operation, resource)?;
        }
        Ok(())
    }
}

impl OpenInlet {
    /// The topic that gets its records.
    pub fn topic(&self) -> &TopicName {
        &self.image.topic
    }

    /// Whether its sender has a secret, and no token.
    ///
    /// # Errors
    /// If a restore has removed the secret.
    pub fn has_secret(&self) -> Result<bool, InletError> {
        match self.image.login {
            InletLogin::Token => Ok(false),
            InletLogin::Secret { .. } => Ok(true),
            InletLogin::MissingSecret => Err(InletError::Unavailable(format!(
                "a restore has removed the secret; run levada inlet set {} --secret @FILE",
                self.name
            ))),
        }
    }

    /// The idempotency key for an id. No other inlet has that key.
    pub fn key_of(&self, id: &str) -> String {
        self.image.key_of(&self.name, id)
    }

    /// Adds a request to the last deliveries.
    pub fn note(&self, delivery: InletDelivery) {
        self.recent.lock().push(delivery);
    }

    fn shares_deliveries_with(&self, image: &InletImage) -> bool {
        self.image.created_at == image.created_at && self.image.topic == image.topic
    }
}

impl RecentDeliveries {
    fn push(&mut self, delivery: InletDelivery) {
        let InletDelivery { at, status, counts, .. } = delivery;
        let is_good = status == StatusCode::OK && counts.dead_letters == 0;
        let is_test = matches!(delivery.event_type.as_deref(), Some("challenge" | "test"));
        if is_good && is_test && counts == InletCounts::default() {
            return push_newest(&mut self.tests, delivery);
        }
        let health = InletHealth { at, status, counts, last_success_at: is_good.then_some(at) };
        self.health = Some(self.health.map_or(health, |before| before.merge(health)));
        let list = if status == StatusCode::UNAUTHORIZED {
            &mut self.unauthenticated
        } else if is_good {
            &mut self.good
        } else {
            &mut self.failed
        };
        push_newest(list, delivery);
    }

    fn all(&self) -> Vec<InletDelivery> {
        [&self.good, &self.failed, &self.unauthenticated, &self.tests].into_iter().flatten().cloned().collect()
    }
}

/// What the owner needs for each request.
pub(crate) fn permissions(image: &InletImage) -> impl Iterator<Item = (Operation, Resource<'_>)> {
    let decoder = image.decoder.iter().map(|(module, _)| (Operation::Read, Resource::Module(&module.name)));
    [(Operation::Write, Resource::Topic(&image.topic))].into_iter().chain(decoder)
}

pub(crate) fn document_of(image: &InletImage) -> Result<PutInlet, InletError> {
    serde_json::from_str(&image.document).map_err(|error| {
        InletError::Unavailable(format!("a newer version of the broker has stored the inlet: {error}"))
    })
}

fn push_newest(list: &mut VecDeque<InletDelivery>, delivery: InletDelivery) {
    list.truncate(INLET_DELIVERIES_LISTED_MAX - 1);
    list.push_front(delivery);
}
