//! Configuration errors.

/// What is wrong with a configuration, and where.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read configuration {path}: {source}")]
    Read { path: String, source: std::io::Error },
    #[error("{origin} is not valid TOML: {message:.300}")]
    Toml { origin: String, message: String },
    #[error("cannot read {origin} as YAML: {message:.300}")]
    Yaml { origin: String, message: String },
    #[error("unknown configuration key `{key:.200}` in {origin}{hint}")]
    UnknownKey { key: String, origin: String, hint: String },
    #[error("there is no key or section `{name}`; the nearest are {near}. `quorum config` prints all")]
    Unexplained { name: String, near: String },
    #[error("--set takes KEY=VALUE, e.g. run.steps=3; got `{0:.200}`")]
    Override(String),
    #[error("configuration key `{key:.200}`: {message:.1000}")]
    Value { key: String, message: String },
    #[error("{}", .0.join("\n"))]
    Invalid(Vec<String>),
}

impl ConfigError {
    /// Returns one message per error.
    pub fn mistakes(&self) -> Vec<String> {
        match self {
            Self::Invalid(all) => all.clone(),
            one => vec![one.to_string()],
        }
    }
}
