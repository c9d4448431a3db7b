//! A dead letter that is a whole request passes through its inlet again. It has no signature any more, and any producer
//! can forge it. So the work is that of the redrive's caller, and not of the inlet's owner.

use levada_api::InletDelivery;
use levada_engine::{Acks, InletDoor, Passage, RequestLetter};
use levada_inlets::InletRequest;
use levada_model::Principal;
use levada_threads::boxed;

use super::contents::BODY_OMITTED;
use super::delivery;
use super::storing::Storing;
use crate::request::BodyBytes;
use crate::response::ProblemResponse;
use crate::routes::produce::{StoreReport, Target};
use crate::state::AppState;

impl InletDoor<ProblemResponse> for AppState {
    #[boxed]
    async fn pass(&self, who: &Principal, letter: RequestLetter) -> Result<Passage, ProblemResponse> {
        let backend = self.backend()?;
        let inlet = backend.inlets.open_for(who, &letter.inlet).await?;
        let Some(request) = InletRequest::from_head(&letter.head, letter.body.clone()) else {
            return Ok(Passage::Failed("its original_request is no request".to_owned()));
        };
        if request.body.is_empty() && request.headers.contains_key(BODY_OMITTED) {
            return Ok(Passage::Failed("it has no body, because the inlet could not remove its secret".to_owned()));
        }
        let target = Target { engine: backend.engine.clone(), who: who.clone(), topic: letter.to.clone() };
        let body = BodyBytes(request.body.clone(), self.incoming().of(who).join());
        let mut contents = delivery::read(self, &target, &inlet, request, body, &mut InletDelivery::default()).await?;
        contents.id.get_or_insert_with(|| letter.id.clone());
        // A new dead letter would belong to the other topic, where no redrive finds the inlet.
        contents.is_strict |= letter.to != *inlet.topic();
        let mut stored = StoreReport::default();
        let node = backend.processors.engine();
        let storing = Storing { node, target: &target, inlet: &inlet, acks: Acks::All, redriven: Some(&letter) };
        storing.store(&mut contents, &mut stored).await?;
        Ok(match stored.causes.first() {
            _ if stored.new > 0 => Passage::Stored,
            Some(problem) => {
                Passage::Failed(format!("it has failed again, and is a new dead letter: {}", problem.detail))
            }
            None if stored.repeated > 0 => Passage::Repeated,
            None => Passage::Stored,
        })
    }
}
