//! Published vision-language configurations as ten versions of transformers write them
//! (`tests/fixtures/saved_configs/make.py`).

use crate::fixture;
use quorum_model::{Layout, ModelConfig};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

#[test]
fn whoever_wrote_a_configuration_it_is_the_same_model() {
    let text = std::fs::read_to_string(fixture("saved_configs/saved_configs.jsonl")).unwrap();
    let mut hub: BTreeMap<String, ModelConfig> = BTreeMap::new();
    let mut versions = BTreeSet::new();
    let mut checked = 0;
    for line in text.lines() {
        let file: Value = serde_json::from_str(line).unwrap();
        let name = file["name"].as_str().unwrap().to_owned();
        let by = file["by"].as_str().unwrap();
        let config =
            ModelConfig::from_json(file["config"].to_string()).unwrap_or_else(|e| panic!("{name} by {by}: {e}"));
        if by == "hub" {
            hub.insert(name, config);
            continue;
        }
        assert_eq!(config, hub[&name], "{name} by {by}");
        assert_eq!(Layout::from_config(&config), Layout::from_config(&hub[&name]), "{name} by {by}");
        versions.insert(by.to_owned());
        checked += 1;
    }
    assert_eq!((hub.len(), versions.len(), checked), (16, 10, 124));
}
