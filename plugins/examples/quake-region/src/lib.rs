//! Makes the region of an earthquake its key: `Alaska` for the place `81km WNW of Skagway, Alaska`.

use levada_plugin::{Emitted, Fields, Module, NoConfig, Record, Transform, Verdict};
use serde::Deserialize;

/// The transform.
pub struct QuakeRegion;

#[derive(Deserialize)]
struct Quake {
    place: String,
}

impl Module for QuakeRegion {
    type Config = NoConfig;
    const FIELDS: Fields = Fields::VALUE;

    fn new(_: NoConfig) -> Result<Self, String> {
        Ok(Self)
    }
}

impl Transform for QuakeRegion {
    fn transform(&self, record: &Record<'_>) -> Verdict {
        let Ok(Quake { place }) = record.json() else {
            return Verdict::Reject("expected a JSON object with the text `place`".to_owned());
        };
        let region = match place.rsplit_once(", ") {
            // The feed has both names.
            Some((_, "CA")) => "California",
            Some((_, region)) => region,
            None => &place,
        };
        Verdict::Replace(Emitted::new().key(region))
    }
}

levada_plugin::export!(QuakeRegion: transform);

#[cfg(test)]
mod tests {
    use levada_plugin::testing::{TestRecord, transform};

    use super::QuakeRegion;

    #[test]
    fn the_key_is_the_end_of_the_place() {
        for (place, region) in [("Skagway, Alaska", "Alaska"), ("Anza, CA", "California"), ("Fiji", "Fiji")] {
            let value = format!(r#"{{"place":"{place}"}}"#);
            let outputs = transform(&QuakeRegion, &[TestRecord::value(&*value)]);
            assert_eq!(outputs, [Ok(vec![TestRecord::new(region, value)])]);
        }
        assert!(transform(&QuakeRegion, &[TestRecord::value("{}")])[0].is_err());
    }
}
