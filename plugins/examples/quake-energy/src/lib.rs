//! Adds up the energy of earthquakes, in gigajoules. A built-in sum cannot do this, because magnitudes are logarithms.

use levada_plugin::{Aggregator, Fault, Fields, Group, Module, NoConfig, Record};
use serde::Deserialize;

/// The aggregator.
pub struct QuakeEnergy;

#[derive(Deserialize)]
struct Quake {
    magnitude: f64,
}

impl Module for QuakeEnergy {
    type Config = NoConfig;
    const FIELDS: Fields = Fields::VALUE;

    fn new(_: NoConfig) -> Result<Self, String> {
        Ok(Self)
    }
}

impl Aggregator for QuakeEnergy {
    /// Whole joules: unlike a sum of fractions, it does not depend on the order of the records.
    type Accumulator = u128;
    type Value = f64;

    fn add(&self, joules: &mut u128, record: &Record<'_>, _: &Group<'_>) {
        if let Ok(Quake { magnitude }) = record.json() {
            // Gutenberg and Richter (1956): log10 E = 1.5 M + 4.8.
            *joules = joules.saturating_add(10_f64.powf(1.5 * magnitude + 4.8) as u128);
        }
    }

    fn value(&self, joules: &u128, _: &Group<'_>) -> Option<f64> {
        Some((*joules as f64 / 1e6).round() / 1e3)
    }

    fn merge(&self, joules: &mut u128, later: u128) -> Result<(), Fault> {
        *joules = joules.saturating_add(later);
        Ok(())
    }
}

levada_plugin::export!(QuakeEnergy: aggregator);

#[cfg(test)]
mod tests {
    use levada_plugin::testing::{TestRecord, aggregate};

    use super::QuakeEnergy;

    #[test]
    fn two_more_magnitudes_are_a_thousand_times_the_energy() {
        let records = [r#"{"magnitude":2.8}"#, r#"{"magnitude":null}"#, r#"{"magnitude":4.8}"#].map(TestRecord::value);
        assert_eq!(aggregate(&QuakeEnergy, "all", &records), [1.0, 1.0, 1001.0].map(|energy| Some(energy.into())));
    }
}
