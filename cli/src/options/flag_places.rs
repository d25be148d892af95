//! Where the flags stand among the `--set` options, since the last setting on the command line wins.

use std::collections::HashMap;
use std::path::Path;

/// For each flag, the number of `--set` options before its last use.
#[derive(Debug, Clone, Default)]
pub(crate) struct FlagPlaces(HashMap<String, usize>);

/// A `KEY=VALUE` setting, and the flag that is another spelling of it.
pub(super) struct FlagSetting {
    pub flag: &'static str,
    pub setting: String,
}

impl FlagPlaces {
    /// `bare_data` is the argument that stands for `--data`.
    pub fn find(line: impl IntoIterator<Item = String>, bare_data: Option<&Path>) -> Self {
        let mut places = HashMap::new();
        let mut settings = 0;
        for word in line {
            let flag =
                if bare_data == Some(Path::new(&word)) { "--data" } else { word.split('=').next().unwrap_or_default() };
            if flag == "--set" {
                settings += 1;
            } else if flag.starts_with("--") {
                places.insert(flag.to_owned(), settings);
            }
        }
        Self(places)
    }

    /// The number of `--set` options that precede a flag.
    pub(super) fn locate(&self, flag: &str) -> usize {
        self.0.get(flag).copied().unwrap_or_default()
    }

    /// The settings of the flags and of `--set`, in the order of the command line.
    pub(super) fn merge(&self, of_flags: Vec<FlagSetting>, typed: &[String]) -> Vec<String> {
        let mut all = Vec::from_iter(of_flags.into_iter().map(|of_flag| (self.locate(of_flag.flag), of_flag.setting)));
        all.extend(typed.iter().cloned().enumerate());
        // The sort is stable, so a flag stays before the `--set` that follows it.
        all.sort_by_key(|(place, _)| *place);
        all.into_iter().map(|(_, setting)| setting).collect()
    }
}
