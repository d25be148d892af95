//! Tests how a configuration is merged from its sources, and which keys affect its digest.

use quorum_core::config::*;

fn all(items: &[&str]) -> Vec<String> {
    items.iter().map(|s| (*s).to_owned()).collect()
}

fn set(items: &[&str]) -> Result<RunConfig, ConfigError> {
    load(None, &all(items))
}

#[test]
fn a_list_full_of_mistakes_gives_a_few_short_errors() {
    let list = toml::Value::from(vec![vec!["oak ".repeat(200)]; 500]);
    let message = load(None, &[format!("data.choices={list}")]).unwrap_err().to_string();
    assert!(message.len() < 1500, "{message}");
    assert!(message.contains("and 496 more"), "{message}");
}

#[test]
fn overrides_reach_their_keys() {
    let c = set(&["run.steps=3", "run.seed=77", "run.dir=some/where", "optim.learning_rate=1", "eval.enabled=false"])
        .unwrap();
    assert_eq!((c.run.steps, c.run.seed, c.run.dir.as_str()), (3, 77, "some/where"));
    assert_eq!(c.optim.learning_rate, 1.0);
    assert!(!c.eval.enabled);
}

#[test]
fn an_unknown_key_names_the_nearest() {
    let e = set(&["run.step=3"]).unwrap_err().to_string();
    assert!(e.contains("`run.step`") && e.contains("`run.steps`"), "{e}");
    let e = set(&["optim.lerning_rate=3"]).unwrap_err().to_string();
    assert!(e.contains("optim.learning_rate"), "{e}");
}

#[test]
fn an_unknown_section_names_the_nearest_or_what_its_keys_are_here() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let read = |text: &str| {
        std::fs::write(file.path(), text).unwrap();
        load(Some(file.path()), &[]).unwrap_err().mistakes()
    };
    for (text, section) in [
        ("[rolout]\ngroup_size = 8\ntop_k = 3", "`[rollout]`"),
        ("[chekpoint]\nevery = 8", "`[checkpoint]`"),
        ("[train.lorra]\nrank = 8", "`[train.lora]`"),
        ("[rolout]", "`[rollout]`"),
    ] {
        let all = read(text);
        assert_eq!(all.len(), 1, "{text}: {all:?}");
        assert!(all[0].contains(&format!("did you mean {section}?")), "{text}: {all:?}");
    }
    let foreign = read("[trainer]\ntotal_epochs = 3\nsave_freq = 5");
    for key in ["`checkpoint.every`", "`run.epochs`"] {
        assert_eq!(foreign.iter().filter(|m| m.contains(key)).count(), 1, "{foreign:?}");
    }
    let e = set(&["rolout.group_size=8"]).unwrap_err().to_string();
    assert!(e.contains("`[rollout]`"), "{e}");
}

#[test]
fn a_wrong_type_names_the_key() {
    let e = set(&["run.steps=many"]).unwrap_err().to_string();
    assert!(e.contains("run.steps") && e.contains("integer"), "{e}");
    let e = set(&["optim.learning_rate=fast"]).unwrap_err().to_string();
    assert!(e.contains("such as `0.0001`, got"), "no digits that a short float does not have: {e}");
}

#[test]
fn every_mistake_is_told_at_once() {
    let e = set(&[
        "run.stpes=3",
        "run.steps=many",
        "objective.kind=guess",
        "run.seed=-1",
        "vote.band_low=2.0",
        "rollout.top_p=2.0",
        "nonsense",
    ])
    .unwrap_err();
    let all = e.mistakes();
    let named = ["run.stpes", "run.steps", "objective.kind", "run.seed", "vote.band_low", "rollout.top_p"];
    for key in named {
        assert!(all.iter().any(|m| m.contains(key)), "{key}: {all:#?}");
    }
    assert_eq!(all.len(), 7, "{all:#?}");
    assert!(all.iter().any(|m| m.contains("KEY=VALUE") && m.contains("nonsense")), "{all:#?}");
}

#[test]
fn resolved_configuration_reads_back() {
    let c = set(&["vote.band_low=0.5", "view.count=4"]).unwrap();
    assert_eq!(from_toml(&to_toml(&c).unwrap(), "resolved").unwrap(), c);
}

#[test]
fn the_digest_ignores_places_and_sees_settings() {
    let a = digest(&set(&[]).unwrap());
    assert_eq!(a, digest(&set(&["run.dir=x", "cluster.listen=127.0.0.1:0", "learner.threads=3"]).unwrap()));
    assert_eq!(a, digest(&set(&["cache.dir=elsewhere", "cache.max_mb=0"]).unwrap()));
    assert_ne!(a, digest(&set(&["data.tiles=false"]).unwrap()));
    assert_eq!(a, digest(&set(&["sentinel.on_trip=stop", "sentinel.patience=9"]).unwrap()));
    assert_ne!(a, digest(&set(&["run.seed=2"]).unwrap()));
}

#[test]
fn what_the_sentinel_cannot_do_is_refused_with_what_it_can() {
    let e = set(&["sentinel.on_trip=rollback", "teacher.samples=4", "teacher.every=2"]).unwrap_err().to_string();
    assert!(e.contains("teacher.every = 0") && e.contains("\"stop\""), "{e}");
    let e = set(&["sentinel.on_trip=panic"]).unwrap_err().to_string();
    assert!(["sentinel.on_trip", "panic", "note", "stop", "rollback"].iter().all(|word| e.contains(word)), "{e}");
    assert!(set(&["sentinel.patience=0"]).unwrap_err().to_string().contains("sentinel.patience must be at least 1"));
}

#[test]
fn the_digest_sees_the_size_of_a_fast_group_only() {
    let of = |items: &[&str]| digest(&set(&[&["preset=digits"], items].concat()).unwrap());
    let one = of(&[]);
    for same in [
        ["learner.ranks=1", "learner.reduction=fast"],
        ["learner.ranks=1", "learner.reduction=fixed"],
        ["learner.ranks=4", "learner.reduction=fixed"],
    ] {
        assert_eq!(of(&same), one, "{same:?}");
    }
    assert_ne!(of(&["learner.ranks=2"]), one);
    assert_ne!(of(&["learner.ranks=2"]), of(&["learner.ranks=4"]));
}

#[test]
fn the_bundled_run_is_the_default() {
    assert_eq!(set(&["preset=digits-mm-upt"]).unwrap(), set(&[]).unwrap());
}

#[test]
fn the_bundled_recipe_reaches_no_other_model_or_data() {
    let mut method = RunConfig::default();
    method.model.path = "M".into();
    method.data.train = "D".into();
    assert_eq!(set(&["model.path=M", "data.train=D"]).unwrap(), method);
    let empty = tempfile::NamedTempFile::new().unwrap();
    assert_eq!(load(Some(empty.path()), &all(&["model.path=M", "data.train=D"])).unwrap(), method);
    assert_eq!(load(Some(empty.path()), &[]).unwrap(), RunConfig::default());
    for half in ["model.path=M", "data.train=D"] {
        let c = set(&[half]).unwrap();
        assert_eq!((c.rollout.group_size, c.view.count, c.data.test.as_str()), (10, 1, ""), "{half}");
        assert!(c.model.path.is_empty() || c.data.train.is_empty(), "{half}");
    }
    let mixed = set(&["preset=digits", "model.path=M", "rollout.group_size=16"]).unwrap();
    assert_eq!((mixed.model.path.as_str(), mixed.rollout.group_size, mixed.view.count), ("M", 16, 8));
}

#[test]
fn recipes_are_asked_for_by_name_in_any_source_and_stand_below_all_of_them() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "preset = \"digits-mm-upt\"\n[rollout]\ngroup_size = 12\n").unwrap();
    let Examined { config, recipe, mistakes, .. } = examine(Some(file.path()), &all(&["optim.beta2=0.5"]));
    assert_eq!((recipe, mistakes.len()), (Some(BUNDLED), 0), "{mistakes:?}");
    assert_eq!((config.rollout.group_size, config.optim.beta2, config.view.count), (12, 0.5, 8));
    let other = set(&["preset=geometry3k"]).unwrap_err().to_string();
    assert!(other.contains("digits") && other.contains("data.preset=geometry3k"), "{other}");
    assert_eq!(examine(None, &all(&["model.path=M"])).recipe, None);
}

#[test]
fn steps_and_epochs_are_counted_by_the_stronger_source() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let run = |text: &str, items: &[&str]| {
        std::fs::write(file.path(), text).unwrap();
        load(Some(file.path()), &all(items)).map(|c| (c.run.steps, c.run.epochs))
    };
    assert_eq!(run("", &[]).unwrap(), (0, 15.0));
    assert_eq!(run("", &["run.steps=7"]).unwrap(), (7, 0.0));
    assert_eq!(run("[run]\nepochs = 3", &["run.steps=7"]).unwrap(), (7, 0.0));
    assert_eq!(run("[run]\nsteps = 7", &["run.epochs=3"]).unwrap(), (7, 3.0));
    assert_eq!(run("[run]\nsteps = 7\nepochs = 0.0", &[]).unwrap(), (7, 0.0));
    let both = run("[run]\nsteps = 7\nepochs = 2", &[]).unwrap_err().to_string();
    assert!(both.contains("run.epochs") && both.contains("set one"), "{both}");
}

#[test]
fn texts_are_taken_as_they_are() {
    let c = set(&["model.path=2024-01-01", "data.train=1_000", "run.dir=true"]).unwrap();
    assert_eq!((c.model.path.as_str(), c.data.train.as_str(), c.run.dir.as_str()), ("2024-01-01", "1_000", "true"));
    let c = set(&["data.suffix=\"\\nAnswer.\"", "data.train=\"a b\""]).unwrap();
    assert_eq!((c.data.suffix.as_str(), c.data.train.as_str()), ("\nAnswer.", "a b"));
    assert_eq!(set(&["data.suffix= \\nAnswer."]).unwrap().data.suffix, " \\nAnswer.");
    assert_eq!(set(&["data.suffix = Answer. "]).unwrap().data.suffix, "Answer.");
}

#[test]
fn leave_one_out_is_not_scaled() {
    let e = set(&["objective.baseline=leave_one_out"]).unwrap_err().to_string();
    assert!(e.contains("objective.scale_advantages = false"), "{e}");
    set(&["objective.baseline=leave_one_out", "objective.scale_advantages=false"]).unwrap();
}

#[test]
fn a_group_has_at_most_one_rank_a_lane() {
    let e = set(&["learner.ranks=9"]).unwrap_err().to_string();
    assert!(e.contains("learner.ranks") && e.contains("learner.lanes"), "{e}");
    assert!(set(&["learner.ranks=0"]).unwrap_err().to_string().contains("learner.ranks"));
    assert!(set(&["learner.ranks=2", "learner.reduction=exact"]).unwrap_err().to_string().contains("fixed"));
}

#[test]
fn a_key_like_no_other_gets_no_guess() {
    let message = load(None, &["run.qqqqqqqq=1".into()]).unwrap_err().to_string();
    assert!(!message.contains("did you mean"), "{message}");
}

#[test]
fn a_projector_adapter_needs_our_engine_only_if_the_trained_model_answers() {
    let is_refused = |change: fn(&mut RunConfig)| {
        let mut config = RunConfig::default();
        config.objective.kind = ObjectiveKind::Sft;
        config.train.lora.projector_rank = 8;
        change(&mut config);
        config.unserved().is_some_and(|reason| reason.contains("adapter on the projector"))
    };
    assert!(!is_refused(|_| ()));
    assert!(is_refused(|config| config.objective.kind = ObjectiveKind::Grpo));
    assert!(is_refused(|config| config.data.test = "test.jsonl".into()));
    assert!(is_refused(|config| {
        config.teacher.samples = 4;
        config.teacher.every = 10;
    }));
    assert!(!is_refused(|config| {
        config.teacher.samples = 4;
        config.teacher.every = 0;
    }));
}
