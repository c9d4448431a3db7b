//! A dead letter that is a whole request passes through its inlet again. It has no signature any more, and any producer
//! can forge it. So the work is that of the redrive's caller, and not of the inlet's owner.

use futures_util::future::BoxFuture;
use levada_api::{InletCounts, InletDelivery};
use levada_engine::{InletDoor, Passage, RequestLetter};
use levada_inlets::InletRequest;
use levada_model::Principal;

use super::contents::Contents;
use super::door::admit;
use super::storing::Storing;
use crate::problems::access::quota_exceeded;
use crate::request::memory_full;
use crate::response::ProblemResponse;
use crate::routes::produce::Target;
use crate::state::AppState;

impl InletDoor<ProblemResponse> for AppState {
    fn pass<'a>(
        &'a self,
        who: &'a Principal,
        letter: RequestLetter,
    ) -> BoxFuture<'a, Result<Passage, ProblemResponse>> {
        Box::pin(pass(self, who, letter))
    }
}

async fn pass(state: &AppState, who: &Principal, letter: RequestLetter) -> Result<Passage, ProblemResponse> {
    let backend = state.backend()?;
    let inlet = backend.inlets.open_for(who, &letter.inlet).await?;
    let Some(request) = InletRequest::from_head(&letter.head, letter.body.clone()) else {
        return Ok(Passage::Failed("its original_request is no request".to_owned()));
    };
    let target = Target { engine: backend.engine.clone(), who: who.clone(), topic: letter.to.clone() };
    admit(&target, &inlet, request.body.len()).map_err(|exceeded| quota_exceeded(&exceeded))?;
    let mut held = state.incoming().of(who).join();
    if !held.set(request.body.len()) {
        return Err(memory_full().into());
    }
    let mut contents = Contents::read(state, &target, &inlet, request, held, &mut InletDelivery::default()).await?;
    contents.id.get_or_insert_with(|| letter.id.clone());
    // A new letter would be one of the other topic, where no redrive finds the inlet.
    contents.is_strict |= letter.to != *inlet.topic();
    if contents.is_strict
        && let Some((_, problem)) = contents.invalid.first()
    {
        return Err(problem.clone().into());
    }
    let mut counts = InletCounts::default();
    let node = backend.processors.engine();
    Storing {
        node,
        target: &target,
        inlet: &inlet,
        contents: &mut contents,
        counts: &mut counts,
        redriven: Some(&letter),
    }
    .store()
    .await?;
    Ok(match contents.invalid.first() {
        _ if counts.stored > 0 => Passage::Stored,
        Some((_, problem)) => {
            Passage::Failed(format!("it has failed again, and is a new dead letter: {}", problem.detail))
        }
        None if counts.repeated > 0 => Passage::Repeated,
        None => Passage::Stored,
    })
}
