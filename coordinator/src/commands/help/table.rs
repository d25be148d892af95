//! Which shared options each sub-command uses, and its example. Lists are long option names separated by spaces.

const INPUTS: &str = "model data test question short-answers choices";
const VOTERS: &str = "voter voter-weight known-labels";
const SETTINGS: &str = "recipe preset config set";
const SAMPLING: &str = "workers device int8";
const LEARNER: &str = "learner-device ranks group-seconds colocate";
const SERVERS: &str = "engine-url engine engine-launch engine-dir engine-nccl";
const LIFETIME: &str = "stay answers-only insecure";
const MONITORING: &str = "progress trace otlp exec-on-step";
/// Used by every sub-command.
const ALWAYS: &str = "log";

/// The headings of the top-level help, with their commands. The first is the main path, in order.
pub const TASKS: [(&str, &str); 7] = [
    ("From a folder of images to a model", "plan train resume compare export"),
    ("Label images without training", "label review"),
    ("Get and measure answers", "ask answer eval"),
    ("Look at a run", "status view report ledger"),
    ("Check before a run", "data config probe doctor"),
    ("Manage runs and clusters", "extend rewind import certs completions"),
    ("Research commands", "table synthesize peers chaos grade vote"),
];
/// The examples of the first tasks, which are all that the short help shows.
pub const MAIN_EXAMPLES: [&str; 2] = [TRAIN_EXAMPLE, LABEL_EXAMPLE];
const TRAIN_EXAMPLE: &str = "train --model HuggingFaceTB/SmolVLM-256M-Instruct --data photos \
    --question 'Which fruit is this?' --choices choices.txt --voter google/siglip2-base-patch16-224 \
    --recipe ensemble_replay --out runs/mine";
const LABEL_EXAMPLE: &str =
    "label photos --voter google/siglip2-base-patch16-224 --choices apple,pear,plum --to labels.csv";

/// The options that `-h` shows, for the commands that have more than a dozen.
const COMMON: &[(&str, &str)] = &[
    ("train", "model data question choices schema voter known-labels recipe set workers int8 out"),
    ("plan", "model data question choices schema voter recipe set workers device int8 json"),
    ("resume", "set workers device run-dir progress"),
    ("label", "to question choices schema voter known-labels set workers device int8 json"),
    ("compare", "data question step pseudo-labels judgements csv by-labels judge-url judge-model int8 json"),
    ("ask", "model image step short-answers choices set device int8"),
    ("answer", "model data question short-answers choices schema to step samples set workers int8"),
    ("eval", "model test question short-answers choices schema to against step set int8 json"),
    ("probe", "model data question short-answers recipe set prompts workers int8 json"),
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

/// The headings of a command's help, in order, with their options.
pub const GROUPS: [(&str, &[&str]); 6] = [
    ("Model and data", &[INPUTS, "schema", VOTERS]),
    ("Configuration", &[SETTINGS]),
    ("Hardware", &[SAMPLING, LEARNER]),
    ("Inference servers", &[SERVERS]),
    ("Run control", &["out resume run-dir continue", LIFETIME]),
    ("Logging", &[MONITORING, ALWAYS]),
];

pub struct Usage {
    shown: &'static [&'static str],
    /// Neither shown nor warned about: they rarely matter, or the command refuses them with an error of its own.
    unlisted: &'static [&'static str],
    /// What follows `quorum`.
    pub example: &'static str,
}

impl Usage {
    /// Of a sub-command such as `eval` or `ledger find`.
    pub fn find(path: &str) -> Option<Self> {
        let &(_, shown, unlisted, example) = COMMANDS.iter().find(|row| row.0 == path)?;
        Some(Self { shown, unlisted, example })
    }

    pub fn shows(&self, option: &str) -> bool {
        option == ALWAYS || names(self.shown).any(|name| name == option)
    }

    pub fn ignores(&self, option: &str) -> bool {
        !self.shows(option) && names(self.unlisted).all(|name| name != option)
    }
}

pub fn names(lists: &'static [&'static str]) -> impl Iterator<Item = &'static str> {
    lists.iter().flat_map(|list| list.split(' '))
}

/// Sub-command, then the fields of [`Usage`].
const COMMANDS: &[(&str, &[&str], &[&str], &str)] = &[
    (
        "train",
        &[INPUTS, "schema", VOTERS, SETTINGS, SAMPLING, LEARNER, SERVERS, LIFETIME, MONITORING, "out continue"],
        &["resume run-dir"],
        TRAIN_EXAMPLE,
    ),
    (
        "resume",
        &["set run-dir workers device", LEARNER, SERVERS, LIFETIME, MONITORING],
        &[INPUTS, VOTERS, SETTINGS, "resume int8 schema"],
        "resume runs/mine",
    ),
    ("data", &[INPUTS, "schema", SETTINGS], &[], "data show --model my-model --data questions.jsonl"),
    ("data show", &[INPUTS, "schema", SETTINGS], &[], "data show --model my-model --data questions.jsonl --limit 3"),
    (
        "plan",
        &[INPUTS, "schema", VOTERS, SETTINGS, SAMPLING, LEARNER, "engine-url"],
        &["out resume answers-only insecure engine-launch"],
        "plan --model my-model --data questions.jsonl --device 8xH100-80GB",
    ),
    (
        "probe",
        &["model data question short-answers progress", SETTINGS, SAMPLING, SERVERS],
        &[],
        "probe --model my-model --data questions.jsonl",
    ),
    (
        "ask",
        &["model short-answers choices config set device int8", SERVERS],
        &[SETTINGS, "data question workers progress"],
        "ask --model my-model --image photo.jpg 'Which fruit is this?'",
    ),
    (
        "answer",
        &["model data question short-answers choices schema progress", SETTINGS, SAMPLING, SERVERS],
        &["test"],
        "answer runs/mine --data questions.jsonl --to answers.csv",
    ),
    (
        "label",
        &["model data question short-answers choices schema insecure progress", VOTERS, SETTINGS, SAMPLING, SERVERS],
        &["test"],
        LABEL_EXAMPLE,
    ),
    ("review", &["data"], &[], "review labels.csv"),
    (
        "eval",
        &["model test question short-answers choices schema progress", SETTINGS, SAMPLING, SERVERS],
        &[],
        "eval runs/mine --test test.jsonl",
    ),
    (
        "compare",
        &["data question schema set progress", SAMPLING, SERVERS],
        &["model config test short-answers"],
        "compare runs/mine --data held-out.jsonl",
    ),
    (
        "synthesize",
        &["model data question short-answers progress", SETTINGS, SAMPLING, SERVERS],
        &[],
        "synthesize --model my-model --data questions.jsonl --to new.parquet",
    ),
    (
        "peers",
        &[INPUTS, SETTINGS, SAMPLING, LEARNER],
        &["resume answers-only engine-url insecure"],
        "peers --config self-training.toml --model first --with second --to runs/peers",
    ),
    ("table", &["workers device learner-device", SERVERS], &[INPUTS, SETTINGS, "int8"], "table table.toml"),
    ("ledger", &["data"], &[], "ledger runs/mine find"),
    ("ledger show", &["data"], &[], "ledger runs/mine show 3 0"),
    ("ledger find", &["data question"], &[], "ledger runs/mine find --outcome tie --limit 5"),
    ("ledger rescore", &["data short-answers set"], &[], "ledger runs/mine rescore --set vote.band_low=0.6"),
    ("ledger export", &["data"], &[], "ledger runs/mine export --parquet responses.parquet"),
    ("grade", &["short-answers", SETTINGS], &["resume"], "grade --pairs pairs.jsonl --set vote.notation=common"),
    ("vote", &["short-answers", SETTINGS], &["resume"], "vote --groups groups.jsonl"),
    ("export", &["data"], &[], "export runs/mine --to trained --format gguf"),
    (
        "extend",
        &["set workers device", LEARNER, SERVERS, LIFETIME, MONITORING],
        &[INPUTS, SETTINGS, "run-dir continue int8"],
        "extend runs/mine --steps 400 --workers 1",
    ),
    ("rewind", &[], &[], "rewind runs/mine"),
    ("import", &[], &[], "import model.gguf --to my-model"),
    ("status", &[], &[], "status runs/mine --watch"),
    (
        "chaos",
        &[INPUTS, SETTINGS, SAMPLING, LEARNER],
        &[VOTERS, "schema out resume answers-only engine-url"],
        "chaos --workers 2 --set run.steps=20 --kills 10",
    ),
    ("certs", &[], &[], "certs certs --host coordinator.example"),
    ("view", &["data"], &[], "view runs/mine runs/other"),
    ("report", &["data"], &[], "report runs/mine --to report.html"),
    (
        "config",
        &[INPUTS, "schema", VOTERS, SETTINGS],
        &["out ranks resume answers-only insecure int8"],
        "config --explain rollout.group_size",
    ),
    (
        "doctor",
        &["config set device learner-device ranks engine-url engine engine-launch engine-dir"],
        &[INPUTS, SETTINGS, "workers colocate"],
        "doctor --set learner.backend=torch",
    ),
    ("completions", &[], &[], "completions bash > quorum.bash"),
];
