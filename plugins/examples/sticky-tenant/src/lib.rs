//! Keeps each tenant on a few partitions, so that a busy tenant affects few others (shuffle sharding). The config can
//! assign partitions to single tenants. The tenant is the part of the key before a separator. The whole key chooses one
//! of the tenant's partitions, so equal keys stay together. Records without a key are placed as the broker would place
//! them.

use std::collections::HashMap;

use levada_plugin::{Fields, KeyRecord, Module, Partitioner, default_partition, murmur2};
use serde::Deserialize;

/// The partitioner, and its config.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StickyTenant {
    /// The text after the tenant in a key. A key without it is a tenant.
    #[serde(default = "colon")]
    separator: String,
    /// The number of partitions for each tenant.
    #[serde(default = "one")]
    spread: u32,
    /// Fixed partitions of some tenants. Numbers that the topic does not have are ignored.
    #[serde(default)]
    pinned: HashMap<String, Vec<u32>>,
}

fn colon() -> String {
    ":".to_owned()
}

fn one() -> u32 {
    1
}

impl Module for StickyTenant {
    type Config = Self;
    const FIELDS: Fields = Fields::KEY;
    const CONFIG_SCHEMA: Option<&'static str> = Some(include_str!("../config.schema.json"));

    fn new(config: Self) -> Result<Self, String> {
        match &config {
            Self { spread: 0, .. } => Err("spread must be at least 1".to_owned()),
            Self { separator, .. } if separator.is_empty() => Err("separator must not be empty".to_owned()),
            _ => Ok(config),
        }
    }
}

impl Partitioner for StickyTenant {
    fn partition(&self, record: &KeyRecord<'_>, partition_count: u32) -> u32 {
        let Some(key) = record.key else { return default_partition(record, partition_count) };
        let separator = self.separator.as_bytes();
        let end = key.windows(separator.len()).position(|part| part == separator).unwrap_or(key.len());
        let tenant = &key[..end];
        if let Some(partition) = self.pinned_partition(tenant, key, partition_count) {
            return partition;
        }
        let index = u64::from(hash(key) % self.spread);
        let partition = (u64::from(hash(tenant)) + index) % u64::from(partition_count);
        u32::try_from(partition).expect("a remainder of a u32")
    }
}

impl StickyTenant {
    fn pinned_partition(&self, tenant: &[u8], key: &[u8], partition_count: u32) -> Option<u32> {
        let pinned = self.pinned.get(std::str::from_utf8(tenant).ok()?)?;
        let existing: Vec<u32> = pinned.iter().copied().filter(|partition| *partition < partition_count).collect();
        let index = hash(key).checked_rem(u32::try_from(existing.len()).expect("a config is small"))?;
        Some(existing[index as usize])
    }
}

/// Murmur2 without the lowest bit. The remainders of two such hashes are added, and this spreads the sums better.
fn hash(bytes: &[u8]) -> u32 {
    murmur2(bytes) >> 1
}

levada_plugin::export!(StickyTenant: partitioner);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use levada_plugin::testing::{TestRecord, module, partition};

    use super::StickyTenant;

    fn placed(config: &str, keys: impl IntoIterator<Item = String>, partition_count: u32) -> Vec<u32> {
        let records: Vec<_> = keys.into_iter().map(|key| TestRecord::new(key, "v")).collect();
        partition(&module::<StickyTenant>(config).expect("a config"), &records, partition_count)
    }

    fn of_tenant(tenant: &str) -> impl Iterator<Item = String> {
        (0..500).map(move |n| format!("{tenant}:{n}"))
    }

    #[test]
    fn a_tenant_has_as_many_partitions_as_the_spread() {
        for spread in [1, 2, 5] {
            let config = format!(r#"{{"spread":{spread}}}"#);
            for tenant in ["acme", "globex", "ümlaut", ""] {
                let used: BTreeSet<_> = placed(&config, of_tenant(tenant), 12).into_iter().collect();
                assert_eq!(used.len(), spread, "{tenant}");
            }
        }
        let all: BTreeSet<_> = placed(r#"{"spread":9}"#, of_tenant("acme"), 3).into_iter().collect();
        assert_eq!(all.len(), 3, "all partitions of the topic");
    }

    #[test]
    fn equal_keys_stay_together_and_tenants_apart() {
        let config = r#"{"spread":3}"#;
        assert_eq!(placed(config, of_tenant("acme"), 12), placed(config, of_tenant("acme"), 12));
        let starts = placed("{}", (0..200).map(|tenant| format!("tenant-{tenant}")), 12);
        assert_eq!(starts.into_iter().collect::<BTreeSet<_>>().len(), 12);
    }

    #[test]
    fn a_pinned_tenant_uses_its_existing_partitions() {
        let config = r#"{"separator":"/","pinned":{"acme":[4,7,99],"globex":[99]}}"#;
        let [acme, globex] = ["acme", "globex"].map(|tenant| {
            let keys = (0..100).map(|n| format!("{tenant}/{n}"));
            placed(config, keys, 12).into_iter().collect::<BTreeSet<_>>()
        });
        assert_eq!(acme, BTreeSet::from([4, 7]));
        assert_eq!(globex.len(), 1, "like a tenant that is not pinned");
    }

    #[test]
    fn records_without_a_key_are_placed_as_the_broker_would() {
        let sticky: StickyTenant = module("{}").expect("a config");
        assert_eq!(partition(&sticky, &[TestRecord::default()], 5), [2]);
    }

    #[test]
    fn an_invalid_config_is_rejected() {
        for config in [r#"{"spread":0}"#, r#"{"separator":""}"#, r#"{"spread":-1}"#, r#"{"tenants":1}"#] {
            assert!(module::<StickyTenant>(config).is_err(), "{config}");
        }
    }
}
