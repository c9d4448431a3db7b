//! The counters that modules keep themselves. Their authors choose the names, so a name is only ever the value of a
//! label.

use std::collections::BTreeMap;

use levada_engine::Engine;
use levada_model::limits::METRIC_NAMES_MAX;
use levada_model::{ModuleName, Operation, Principal, Resource, ordered};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

use super::bounded::{BoundedCounter, BoundedMetric};

/// The counts of each module, by the names of its counters.
type Counts = BTreeMap<ModuleName, BTreeMap<String, u64>>;

/// The counters of all modules, by module and name.
#[derive(Default)]
pub(super) struct ModuleMetrics(Mutex<BoundedCounter<(ModuleName, String)>>);

impl ModuleMetrics {
    /// The reader sees the counters of the modules whose statistics it may read.
    pub(super) fn register(&self, registry: &mut Registry, engine: &Engine, reader: &Principal) {
        let mut metric = self.advance(|| engine.module_counters());
        metric.retain(|labels| {
            let module = ModuleName::new(&labels[0]);
            module.is_ok_and(|module| engine.allows(reader, Operation::Describe, Resource::Module(&module)))
        });
        registry.register("module_counter", "Custom counters that modules increment", metric);
    }

    /// A module chooses its counts, so they must not decide which counters get a series. Each module gets one for its
    /// first counter, then for its second, and so on.
    fn advance(&self, read_counts: impl FnOnce() -> Counts) -> BoundedMetric {
        // Locked first, so that no request brings older counts than the one before it.
        let mut series = self.0.lock();
        let counts = read_counts();
        let ranked = counts
            .iter()
            .flat_map(|(module, own)| (0_usize..).zip(own).map(move |(rank, counter)| (rank, module, counter)));
        let mut ranked: Vec<_> = ranked.collect();
        ordered::sort(&mut ranked);
        let totals = ranked.into_iter().enumerate().map(|(index, (_, module, (name, count)))| {
            // The text format has no escape for most control characters.
            let has_series = index < METRIC_NAMES_MAX && !name.contains(char::is_control);
            let labels = if has_series { [module.as_str(), name.as_str()] } else { [""; 2] };
            ((module.clone(), name.clone()), labels, *count)
        });
        series.advance(&["module", "counter"], totals.collect())
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode_registry;

    use super::*;

    fn samples(counts: Counts) -> Vec<String> {
        let mut registry = Registry::default();
        let mut page = String::new();
        registry.register("m", "M", ModuleMetrics::default().advance(|| counts));
        encode_registry(&mut page, &registry).expect("a page");
        page.lines().skip(2).map(str::to_owned).collect()
    }

    fn module(name: &str) -> ModuleName {
        ModuleName::new(name).expect("a name")
    }

    #[test]
    fn the_name_of_a_counter_stays_text() {
        let own = [("ä\"} 1 \\", 5), ("a\nready 0", 2), ("\0", 1)].map(|(name, count)| (name.to_owned(), count));
        let expected = [r#"m_total{module="a",counter="ä\"} 1 \\"} 5"#, r#"m_total{module="",counter=""} 3"#];
        assert_eq!(samples([(module("a"), own.into())].into()), expected);
    }

    #[test]
    fn modules_with_many_high_counters_leave_a_series_to_another_module() {
        let flood: BTreeMap<_, _> = (0..64).map(|number| (number.to_string(), u64::MAX)).collect();
        let mut counts: Counts = (0..20).map(|number| (module(&format!("a{number}")), flood.clone())).collect();
        counts.insert(module("z"), [("late".to_owned(), 1)].into());
        let samples = samples(counts);
        assert_eq!(samples.len(), METRIC_NAMES_MAX + 1);
        assert!(samples.iter().any(|sample| sample == r#"m_total{module="z",counter="late"} 1"#));
    }
}
