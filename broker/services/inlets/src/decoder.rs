//! The decoder of an inlet: a transform that gets a request as one record.

use std::sync::Arc;

use bytes::Bytes;
use levada_api::echo;
use levada_engine::{Emits, EngineHandle, Extension, ModuleError, ModuleUse, ProduceRecord, judge};
use levada_extension::{
    CallBatch, CallSection, EmittedPart, EmittedRecord, ModuleCallError, ModuleDigest, ModuleWork, Transform, Verdict,
};
use levada_metadata::InletImage;
use levada_model::limits::MODULE_EMITTED_RECORDS_SETTING_MAX;
use levada_model::{Header, InletName, ModuleRef, PartitionIndex, Principal, Record, TopicName};
use levada_threads::boxed;

use crate::error::DecodeError;
use crate::request::InletRequest;

/// The output whose record is the response.
const RESPONSE: &str = "response";
const TEXT: &str = "text/plain; charset=utf-8";
/// The types that a response can have. It has the dashboard's origin, so none of them is a page, a script or a style
/// sheet.
const RESPONSE_TYPES: [&str; 6] =
    [TEXT, "application/json", "application/xml", "text/xml", "application/x-protobuf", "application/octet-stream"];

/// The module of one inlet.
pub struct Decoder {
    engine: EngineHandle,
    inlet: InletName,
    topic: TopicName,
    extension: Arc<Extension<dyn Transform>>,
}

/// What a decoder has made of a request.
#[derive(Default)]
pub struct Decoded {
    pub records: Vec<ProduceRecord>,
    /// The response after they are stored.
    pub response: Option<InletResponse>,
}

/// The content of a successful response.
pub struct InletResponse {
    /// The Content-Type of the response.
    pub media: String,
    pub body: Bytes,
}

impl Decoder {
    pub(crate) fn of(engine: &EngineHandle, name: &InletName, inlet: &InletImage) -> Option<Self> {
        let (module, config) = inlet.decoder.as_ref()?;
        let emits = Emits::Records {
            records_max: MODULE_EMITTED_RECORDS_SETTING_MAX,
            outputs: Arc::from([RESPONSE.to_owned()]),
        };
        let extension = Arc::new(Extension::<dyn Transform>::new(module.clone(), config).emitting(emits));
        Some(Self { engine: engine.clone(), inlet: name.clone(), topic: inlet.topic.clone(), extension })
    }

    /// Checks that the module is a transform and accepts the config. Returns its version.
    pub(crate) async fn check(&self, who: &Principal) -> Result<(ModuleRef, ModuleDigest), ModuleError> {
        let digest = self.engine.check_module(who, &self.extension, ModuleWork::Produce).await?;
        Ok((self.extension.module().clone(), digest))
    }

    /// Calls the module with a request that has no credentials; none if the module lets the request pass. Each record
    /// also gets what `common` has. The same `id` gives the module the same random numbers.
    #[boxed]
    pub async fn decode(
        &self,
        owner: &Principal,
        request: &InletRequest,
        id: Option<&str>,
        common: &ProduceRecord,
    ) -> Result<Option<Decoded>, DecodeError> {
        let user = self.engine.module_user(owner, Arc::from([self.topic.clone()]));
        let user = user.of_use(ModuleUse::Inlet(self.inlet.clone()));
        let moment = self.engine.moment(id.map(str::as_bytes));
        let input = [(self.engine.now(), to_record(request))];
        let topic = self.topic.clone();
        let verdicts = self.extension.call(&user, ModuleWork::Produce, move |transform, _| {
            let sections = vec![CallSection::unstored(topic, PartitionIndex(0), &input)];
            judge(transform, &CallBatch { moment, sections })
        });
        let verdict = verdicts.await?.pop().expect("each record has a verdict");
        self.extension.emits().check(&verdict)?;
        match verdict {
            Verdict::Pass => Ok(None),
            Verdict::Drop => Ok(Some(Decoded::default())),
            Verdict::Emit(emitted) => self.separate(emitted, &request.body, common).map(Some),
            Verdict::Reject(reason) => Err(DecodeError::Rejected(format!("the decoder rejects the request: {reason}"))),
        }
    }

    /// No record inherits the headers of the request, which differ between two attempts.
    fn separate(&self, all: Vec<EmittedRecord>, body: &Bytes, common: &ProduceRecord) -> Result<Decoded, DecodeError> {
        let input = Record { key: common.record.key.clone(), value: Some(body.clone()), headers: Vec::new() };
        let now = self.engine.now();
        let mut decoded = Decoded::default();
        for emitted in all {
            let is_response = emitted.to.is_some();
            let has_time = emitted.timestamp != EmittedPart::Input;
            let (time, mut record) = emitted.in_place_of(now, &input);
            if !is_response {
                record.headers.extend_from_slice(&common.record.headers);
                decoded.records.push(ProduceRecord {
                    record,
                    timestamp: has_time.then_some(time),
                    partition: common.partition,
                });
            } else if decoded.response.replace(InletResponse::of_record(record)?).is_some() {
                return Err(DecodeError::Rejected(format!(
                    "the decoder emits several records to {RESPONSE}: expected one"
                )));
            }
        }
        Ok(decoded)
    }
}

impl InletResponse {
    pub fn text(text: String) -> Self {
        Self { media: TEXT.to_owned(), body: text.into() }
    }

    fn of_record(record: Record) -> Result<Self, DecodeError> {
        let header = record.headers.iter().rfind(|header| header.name.eq_ignore_ascii_case("content-type"));
        let wanted =
            String::from_utf8_lossy(header.and_then(|header| header.value.as_deref()).unwrap_or(TEXT.as_bytes()));
        let Some(media) =
            RESPONSE_TYPES.into_iter().find(|media| essence(media).eq_ignore_ascii_case(essence(&wanted)))
        else {
            let types = RESPONSE_TYPES.map(essence).join(", ");
            return Err(DecodeError::Rejected(format!(
                "the decoder's response has the type {:?}: expected one of {types}",
                echo(&wanted)
            )));
        };
        let media = match charset(&wanted) {
            None => media.to_owned(),
            Some(name) if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) => {
                format!("{}; charset={name}", essence(media))
            }
            Some(name) => {
                let reason =
                    format!("the decoder's response has the charset {:?}: expected a name such as utf-8", echo(name));
                return Err(DecodeError::Rejected(reason));
            }
        };
        Ok(Self { media, body: record.value.clone().unwrap_or_default() })
    }
}

impl From<ModuleCallError> for DecodeError {
    fn from(error: ModuleCallError) -> Self {
        match error {
            ModuleCallError::Busy(_) | ModuleCallError::Off | ModuleCallError::NotLoaded { .. } => {
                Self::Unavailable(error)
            }
            error => Self::Rejected(format!("the decoder has failed: {error}")),
        }
    }
}

/// The names of the first headers begin with a colon, as in HTTP/2, so no sender can set them.
fn to_record(request: &InletRequest) -> Record {
    let path = format!("/{}", request.path);
    let own = [(":method", request.method.as_str()), (":path", path.as_str()), (":query", request.query.as_str())];
    let sent = request.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
    let all = own.into_iter().map(|(name, value)| (name, value.as_bytes())).chain(sent);
    let headers =
        all.map(|(name, value)| Header { name: name.to_owned(), value: Some(Bytes::copy_from_slice(value)) }).collect();
    Record { key: None, value: Some(request.body.clone()), headers }
}

/// A media type without its parameters.
fn essence(media: &str) -> &str {
    media.split(';').next().unwrap_or_default().trim()
}

fn charset(media: &str) -> Option<&str> {
    let mut parameters = media.split(';').filter_map(|parameter| parameter.split_once('='));
    let (_, value) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("charset"))?;
    Some(value.trim().trim_matches('"'))
}
