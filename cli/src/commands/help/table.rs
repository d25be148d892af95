//! Which shared options each sub-command uses, and its example. Lists are long option names separated by spaces.

const INPUTS: &str = "model data test question short-answers choices pages split-pages";
const VOTERS: &str = "voter voter-weight known-labels";
const SETTINGS: &str = "recipe preset config set";
const REWARD: &str = "reward";
const SAMPLING: &str = "workers device int8";
const LEARNER: &str = "learner-device ranks group-seconds colocate";
const SERVERS: &str = "engine-url engine engine-launch engine-dir engine-nccl";
const REMOTE: &str = "host insecure";
const LIFETIME: &str = "stay answers-only";
const MONITORING: &str = "progress report-to trace otlp exec-on-step";
/// Used by every sub-command.
const ALWAYS: &str = "log";

/// A heading of the top-level help. Its commands share a folder in `commands/`.
pub struct Job {
    pub heading: &'static str,
    pub commands: &'static str,
    /// The short help shows only the jobs that have an example.
    pub example: Option<&'static str>,
}

pub const JOBS: [Job; 7] = [
    Job {
        heading: "Train a model",
        commands: "probe plan train resume extend rewind export",
        example: Some(TRAIN_EXAMPLE),
    },
    Job { heading: "Watch a run", commands: "status view report ledger", example: None },
    Job { heading: "Measure a model", commands: "eval compare answer ask", example: None },
    Job { heading: "Set up GPUs and clusters", commands: "doctor certs chaos", example: None },
    Job { heading: "Label images and documents", commands: "label review", example: Some(LABEL_EXAMPLE) },
    Job { heading: "Prepare data and settings", commands: "samples data config import completions", example: None },
    Job { heading: "Run experiments", commands: "table synthesize peers grade vote", example: None },
];
const TRAIN_EXAMPLE: &str = "train questions.jsonl --model HuggingFaceTB/SmolVLM-256M-Instruct --test test.jsonl";
const LABEL_EXAMPLE: &str =
    "label photos --voter google/siglip2-base-patch16-224 --choices apple,pear,plum --to labels.csv";

/// The options that `-h` shows, for the commands that have more than a dozen.
const COMMON: &[(&str, &str)] = &[
    (
        "train",
        "model test question short-answers choices schema voter recipe learning-rate epochs set workers host device out",
    ),
    ("plan", "model data question choices schema voter recipe set workers device int8 json"),
    ("resume", "set workers device run-dir progress"),
    ("label", "to question choices schema locale voter known-labels set continue device int8 json"),
    ("compare", "data question step pseudo-labels judgements csv by-labels judge-url judge-model int8 json"),
    ("ask", "model image step short-answers choices set device int8"),
    ("answer", "model data question short-answers choices schema to step samples set workers int8"),
    ("eval", "model test question short-answers choices schema to against step set int8 json"),
    ("probe", "model data question short-answers recipe set prompts workers int8 json"),
    ("data", "model data test question short-answers choices schema recipe config set log"),
    ("data show", "model data question choices schema recipe set limit json"),
    ("config", "explain json model data recipe config set"),
    ("doctor", "set device ranks engine-url engine-launch json"),
    ("extend", "steps set workers device"),
    ("synthesize", "model data question to mode each votes band set workers"),
    ("peers", "model with data to config set workers"),
    ("chaos", "model data config set workers kills"),
];

/// Whether the short help of a sub-command shows this option, if the long one does.
pub fn is_common(path: &str, option: &str) -> bool {
    let listed = COMMON.iter().find(|(command, _)| *command == path);
    listed.is_none_or(|(_, options)| options.split(' ').any(|name| name == option))
}

/// The help of a shared option without what it says about training.
pub fn find_label_help(option: &str) -> Option<&'static str> {
    Some(match option {
        "question" => "Ask this question about every row",
        "schema" => "Read several fields from each row: a JSON Schema, as Pydantic writes it",
        "voter" => {
            "A model that votes (hub name or folder), an OpenAI-compatible endpoint as URL#MODEL (key: \
             QUORUM_VOTER_KEY), a file of answers, or an earlier run. Repeatable"
        }
        "set" => "Set a configuration key, e.g. pool.neighbours=0. Repeatable",
        "continue" => "If --to exists, keep its corrections and bring it up to date",
        _ => return None,
    })
}

/// The headings of a command's help, in order, with their options.
pub const GROUPS: [(&str, &[&str]); 7] = [
    ("Model and data", &[INPUTS, "schema locale", VOTERS]),
    ("Configuration", &[SETTINGS, REWARD]),
    ("Hardware", &[SAMPLING, LEARNER]),
    ("Inference servers", &[SERVERS]),
    ("Other machines", &[REMOTE]),
    ("Run control", &["out resume run-dir continue", LIFETIME]),
    ("Logging", &[MONITORING, ALWAYS]),
];

/// What one sub-command does with the shared options.
pub struct Usage {
    /// The sub-command, such as `eval` or `ledger find`.
    path: &'static str,
    /// The options in its help.
    shown: &'static [&'static str],
    /// Those that it uses too but rarely needs, or that it refuses with an error of its own.
    unlisted: &'static [&'static str],
    /// What follows `quorum`.
    pub example: &'static str,
}

impl Usage {
    /// Hidden sub-commands have no entry.
    pub fn find(path: &str) -> Option<&'static Self> {
        COMMANDS.iter().find(|usage| usage.path == path)
    }

    pub fn shows(&self, option: &str) -> bool {
        option == ALWAYS || split_names(self.shown).any(|name| name == option)
    }

    pub fn ignores(&self, option: &str) -> bool {
        !self.shows(option) && split_names(self.unlisted).all(|name| name != option)
    }
}

pub fn split_names(lists: &'static [&'static str]) -> impl Iterator<Item = &'static str> {
    lists.iter().flat_map(|list| list.split(' '))
}

const COMMANDS: &[Usage] = &[
    Usage {
        path: "train",
        shown: &[
            INPUTS,
            "schema locale",
            VOTERS,
            SETTINGS,
            REWARD,
            SAMPLING,
            LEARNER,
            SERVERS,
            REMOTE,
            LIFETIME,
            MONITORING,
            "out continue",
        ],
        unlisted: &["resume run-dir"],
        example: TRAIN_EXAMPLE,
    },
    Usage {
        path: "resume",
        shown: &["set run-dir workers device", LEARNER, SERVERS, REMOTE, LIFETIME, MONITORING],
        unlisted: &[INPUTS, VOTERS, SETTINGS, REWARD, "out resume int8 schema locale"],
        example: "resume runs/mine",
    },
    Usage {
        path: "data",
        shown: &[INPUTS, "schema locale", SETTINGS],
        unlisted: &[VOTERS],
        example: "data show --model my-model --data questions.jsonl",
    },
    Usage {
        path: "data show",
        shown: &[INPUTS, "schema locale", SETTINGS],
        unlisted: &[VOTERS],
        example: "data show --model my-model --data questions.jsonl --limit 3",
    },
    Usage {
        path: "plan",
        shown: &[INPUTS, "schema locale", VOTERS, SETTINGS, REWARD, SAMPLING, LEARNER, "engine-url"],
        unlisted: &["out resume answers-only engine-launch report-to", REMOTE],
        example: "plan --model my-model --data questions.jsonl --device auto:8xH100-80GB",
    },
    Usage {
        path: "probe",
        shown: &["model data question short-answers progress", SETTINGS, SAMPLING, SERVERS],
        unlisted: &["choices pages split-pages"],
        example: "probe --model my-model --data questions.jsonl",
    },
    Usage {
        path: "ask",
        shown: &["model short-answers choices config set device int8", SERVERS],
        unlisted: &[SETTINGS, "data question pages workers progress"],
        example: "ask --model my-model --image photo.jpg 'Which fruit is this?'",
    },
    Usage {
        path: "answer",
        shown: &[
            "model data question short-answers choices schema locale pages split-pages progress",
            SETTINGS,
            SAMPLING,
            SERVERS,
            REMOTE,
        ],
        unlisted: &["test"],
        example: "answer runs/mine --data questions.jsonl --to answers.csv",
    },
    Usage {
        path: "label",
        shown: &[
            "model data question short-answers choices schema locale pages split-pages continue progress",
            VOTERS,
            SETTINGS,
            SAMPLING,
            SERVERS,
            REMOTE,
        ],
        unlisted: &["test"],
        example: LABEL_EXAMPLE,
    },
    Usage { path: "review", shown: &["data"], unlisted: &[], example: "review labels.csv" },
    Usage {
        path: "eval",
        shown: &[
            "model test question short-answers choices schema locale pages split-pages progress",
            SETTINGS,
            SAMPLING,
            SERVERS,
            REMOTE,
        ],
        unlisted: &[],
        example: "eval runs/mine --test test.jsonl",
    },
    Usage {
        path: "compare",
        shown: &["data question schema locale pages split-pages set progress insecure", SAMPLING, SERVERS],
        unlisted: &["model config recipe test short-answers"],
        example: "compare runs/mine --data held-out.jsonl",
    },
    Usage {
        path: "synthesize",
        shown: &["model data question short-answers progress", SETTINGS, SAMPLING, SERVERS],
        unlisted: &["pages split-pages"],
        example: "synthesize --model my-model --data questions.jsonl --to new.parquet",
    },
    Usage {
        path: "peers",
        shown: &[INPUTS, SETTINGS, SAMPLING, LEARNER],
        unlisted: &["resume answers-only engine-url insecure"],
        example: "peers --config self-training.toml --model first --with second --to runs/peers",
    },
    Usage {
        path: "table",
        shown: &["workers device learner-device", SERVERS],
        unlisted: &["model data test question short-answers choices int8", SETTINGS],
        example: "table table.toml",
    },
    Usage { path: "ledger", shown: &["data"], unlisted: &[], example: "ledger runs/mine find" },
    Usage { path: "ledger show", shown: &["data"], unlisted: &[], example: "ledger runs/mine show 3 0" },
    Usage {
        path: "ledger find",
        shown: &["data question"],
        unlisted: &[],
        example: "ledger runs/mine find --outcome tie --limit 5",
    },
    Usage {
        path: "ledger rescore",
        shown: &["data short-answers set", REWARD],
        unlisted: &[],
        example: "ledger runs/mine rescore --set vote.band_low=0.6",
    },
    Usage {
        path: "ledger export",
        shown: &["data"],
        unlisted: &[],
        example: "ledger runs/mine export --parquet responses.parquet",
    },
    Usage {
        path: "grade",
        shown: &["short-answers", SETTINGS],
        unlisted: &["resume"],
        example: "grade --pairs pairs.jsonl --set vote.notation=common",
    },
    Usage {
        path: "vote",
        shown: &["short-answers", SETTINGS],
        unlisted: &["resume"],
        example: "vote --groups groups.jsonl",
    },
    Usage { path: "export", shown: &["data"], unlisted: &[], example: "export runs/mine --to trained --format gguf" },
    Usage {
        path: "extend",
        shown: &["set workers device", LEARNER, SERVERS, REMOTE, LIFETIME, MONITORING],
        unlisted: &[INPUTS, VOTERS, SETTINGS, REWARD, "out int8 schema locale"],
        example: "extend runs/mine --steps 400 --workers 1",
    },
    Usage { path: "samples", shown: &[], unlisted: &[], example: "samples tutorial" },
    Usage { path: "rewind", shown: &[], unlisted: &[], example: "rewind runs/mine" },
    Usage { path: "import", shown: &[], unlisted: &[], example: "import model.gguf --to my-model" },
    Usage { path: "status", shown: &[], unlisted: &[], example: "status runs/mine --watch" },
    Usage {
        path: "chaos",
        shown: &[INPUTS, SETTINGS, SAMPLING, LEARNER],
        unlisted: &[VOTERS, REWARD, "schema locale resume engine-url"],
        example: "chaos --workers 2 --set run.steps=20 --kills 10",
    },
    Usage { path: "certs", shown: &["host"], unlisted: &[], example: "certs certs --host coordinator.example" },
    Usage { path: "view", shown: &["data"], unlisted: &[], example: "view runs/mine runs/other" },
    Usage { path: "report", shown: &["data"], unlisted: &[], example: "report runs/mine --to report.html" },
    Usage {
        path: "config",
        shown: &[INPUTS, "schema locale", VOTERS, SETTINGS, REWARD],
        unlisted: &["out ranks resume answers-only int8 report-to", REMOTE],
        example: "config --explain rollout.group_size",
    },
    Usage {
        path: "doctor",
        shown: &["config set device learner-device ranks engine-url engine engine-launch engine-dir"],
        unlisted: &[INPUTS, SETTINGS, "workers colocate"],
        example: "doctor --device auto",
    },
    Usage { path: "completions", shown: &[], unlisted: &[], example: "completions bash > quorum.bash" },
];
