//! The owner's work for a known sender: reads its request, and stores the contents. Not here: authentication and
//! disconnects (`door`).

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, header};
use levada_access::{Quota, QuotaExceeded};
use levada_api::{ErrorCode, InletDelivery, Problem};
use levada_engine::Acks;
use levada_inlets::{InletRequest, InletResponse, OpenInlet, RequestField};
use levada_input_formats::decode_document;
use levada_model::{BYTE_ORDER_MARK, Principal};
use levada_threads::{CpuWork, run_for};

use super::contents::{Contents, omit_body};
use super::storing::Storing;
use crate::problems::access::quota_exceeded;
use crate::request::{BodyBytes, compression_of, is_utf16, memory_full};
use crate::routes::produce::{StoreReport, Target};
use crate::state::AppState;

/// Gives the delivery its id, and stores nothing.
pub(super) async fn read(
    state: &AppState,
    target: &Target,
    inlet: &Arc<OpenInlet>,
    mut request: InletRequest,
    body: BodyBytes,
    delivery: &mut InletDelivery,
) -> Result<Contents, Problem> {
    admit(target, inlet, request.body.len()).map_err(|exceeded| quota_exceeded(&exceeded))?;
    if inlet.decoder.is_none() {
        declare_compression(&mut request);
    }
    let (BodyBytes(body, mut held), mut fault) = body.decompressed(&request.headers, &target.who, state).await?;
    if fault.is_none() || body.is_empty() {
        fault = None;
        request.headers.remove(header::CONTENT_ENCODING);
    }
    request.body = body;
    if inlet.settings.has_secret_in_body() {
        if fault.is_none()
            && let Some(text) = searchable(request.body.clone(), &target.who).await
        {
            request.body = text;
        } else {
            let detail = "send UTF-8, and name a compression in Content-Encoding";
            let cause = fault.unwrap_or_else(|| Problem::new(ErrorCode::UnsupportedMediaType, detail));
            fault = Some(omit_body(&mut request, cause));
        }
        if request.body.len() > held.bytes() && !held.set(request.body.len()) {
            return Err(memory_full());
        }
    }
    Contents::read(state, target, inlet, (request, held), fault, delivery).await
}

/// Returns the response, if it depends on the request.
pub(super) async fn store(
    state: &AppState,
    target: &Target,
    inlet: &Arc<OpenInlet>,
    mut contents: Contents,
    acks: Acks,
    delivery: &mut InletDelivery,
) -> Result<Option<InletResponse>, Problem> {
    let node = state.backend()?.processors.engine();
    let mut stored = StoreReport::default();
    let result = Storing { node, target, inlet, acks, redriven: None }.store(&mut contents, &mut stored).await;
    delivery.counts.stored = stored.new as u64;
    delivery.counts.repeated = stored.repeated as u64;
    if delivery.id.is_none() && contents.id.is_none() && delivery.counts.stored > 0 && inlet.settings.expects_id {
        let hint = match inlet.settings.id {
            RequestField::Body(_) => "; an id in a form or in each of several values needs the place value:, not body:",
            _ => "",
        };
        delivery.reason = Some(format!("no id was found, so a repeat would be stored again{hint}"));
    }
    if let Some(first) = stored.causes.first()
        && !contents.is_strict
    {
        delivery.counts.dead_letters = stored.invalid as u64;
        delivery.reason = Some(first.detail.clone());
        state.note_rejections(&target.topic, stored.causes.iter().collect());
    }
    result?;
    Ok(contents.response)
}

/// The body in a form in which the inlet finds its secret, if there is one. The byte order mark overrides a `charset`.
async fn searchable(body: Bytes, who: &Principal) -> Option<Bytes> {
    if !is_utf16(&body) {
        return compression_of(&body).is_none().then_some(body);
    }
    let converted = run_for(who, CpuWork::Parse, body.len(), move || {
        let text = decode_document(&body).ok().filter(|text| !text.contains('\0'))?;
        Some(Bytes::from(format!("{BYTE_ORDER_MARK}{text}")))
    });
    converted.await
}

/// The reader of values also opens a compressed body without `Content-Encoding`, but too late to find its id and remove
/// its secret. The data of a binary `CloudEvent` stay as they are.
fn declare_compression(InletRequest { headers, body, .. }: &mut InletRequest) {
    if let Some(compression) = compression_of(body)
        && !headers.contains_key("ce-specversion")
    {
        headers.entry(header::CONTENT_ENCODING).or_insert(HeaderValue::from_static(compression));
    }
}

/// Counts a request for the quotas of the owner.
fn admit(target: &Target, inlet: &OpenInlet, body_bytes: usize) -> Result<(), QuotaExceeded> {
    let meter = target.engine.meter(&target.who);
    meter.admit_request()?;
    meter.check(Quota::BytesIn)?;
    if inlet.decoder.is_some() {
        meter.check(Quota::ModuleMs)?;
    }
    meter.charge(Quota::BytesIn, body_bytes);
    Ok(())
}
