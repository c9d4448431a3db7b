//! The forecast of a group or a processor in a response, with the sentences that all clients show.

use levada_api::{Forecast, ForecastState};
use levada_engine::Loss;

/// The fields `catch_up_ms`, `loss_in_ms` and `forecast`.
pub(super) fn forecast_fields(forecast: &levada_engine::Forecast) -> (Option<u64>, Option<u64>, Option<Forecast>) {
    let state = forecast.state;
    let mut text = match (state, forecast.catch_up_ms) {
        (_, Some(0)) => "It keeps up with the producers.".to_owned(),
        (_, Some(ms)) => format!("At the present rates it catches up in {}.", time_text(ms)),
        (ForecastState::Known, None) => "At the present rates it never catches up.".to_owned(),
        (ForecastState::Measuring, None) => "The rates are not known yet; measuring takes up to 20 seconds.".to_owned(),
        (ForecastState::Unavailable, None) if forecast.lacks_start => {
            "There is no full forecast: it lacks committed offsets, and the broker does not know where it starts."
                .to_owned()
        }
        (ForecastState::Unavailable, None) => {
            "There is no full forecast: a node or the object store does not answer.".to_owned()
        }
    };
    if let Some(Loss { in_ms, topic, partition }) = &forecast.loss {
        let when = if *in_ms < 1_000 { "At any moment".to_owned() } else { format!("In {}", time_text(*in_ms)) };
        let removes = if state == ForecastState::Known { "removes" } else { "may remove" };
        text += &format!(" {when}, retention {removes} records of {topic} partition {partition} that it has not read.");
    }
    (forecast.catch_up_ms, forecast.loss.as_ref().map(|loss| loss.in_ms), Some(Forecast { state, text }))
}

/// A time in the largest unit of which it has at least two. It rounds down, so that a warning is never late.
fn time_text(ms: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes"), (1_000, "seconds")];
    let fitting = units.iter().find(|(unit_ms, _)| ms >= 2 * unit_ms);
    fitting.map_or_else(|| "a second".to_owned(), |(unit_ms, unit)| format!("{} {unit}", ms / unit_ms))
}

#[cfg(test)]
mod tests {
    use levada_api::ForecastState::{Known, Measuring};
    use levada_model::{PartitionIndex, TopicName};

    use super::*;

    #[test]
    fn each_forecast_has_its_sentences() {
        for (state, catch_up_ms, loss_in_ms, expected) in [
            (Known, Some(0), None, "It keeps up with the producers."),
            (Known, Some(3), None, "At the present rates it catches up in a second."),
            (Known, Some(7_199_000), Some(119_999), "in 119 minutes. In 119 seconds, retention removes records of t"),
            (Known, None, Some(0), "never catches up. At any moment, retention removes records of t partition 2 that"),
            (Measuring, None, Some(200_000_000), "20 seconds. In 2 days, retention may remove"),
        ] {
            let topic = TopicName::new("t").expect("a name");
            let partition = PartitionIndex(2);
            let loss = loss_in_ms.map(|in_ms| Loss { in_ms, topic, partition });
            let fields = forecast_fields(&levada_engine::Forecast { state, catch_up_ms, loss, lacks_start: false });
            assert_eq!((fields.0, fields.1), (catch_up_ms, loss_in_ms));
            let text = fields.2.expect("a forecast").text;
            assert!(text.contains(expected), "{text}");
        }
    }
}
