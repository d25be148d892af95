//! Tests the boundary values of configuration keys, the values derived from settings, and their explanations.

use crate::edges::{config, loaded};
use quorum_core::config::{self, Truncated, explain};
use quorum_core::{ConfigError, TaskKind};

/// (other settings, keys, accepted values, rejected values).
const BOUNDS: &[(&str, &str, &str, &str)] = &[
    ("", "rollout.prompts_per_step rollout.max_new_tokens view.count optim.gradient_batches eval.samples", "1", "0"),
    ("", "judge.samples judge.points judge.max_new_tokens checkpoint.every learner.lanes", "1", "0"),
    ("", "cluster.prompts_per_lease data.max_image_bytes", "1", "0"),
    ("", "rollout.temperature rollout.top_p rollout.reward_seconds judge.temperature optim.epsilon", "0.1", "0 inf"),
    ("", "objective.advantage_epsilon objective.correction_cap learner.max_mismatch_nats", "2", "0 inf"),
    ("", "cluster.join_seconds", "0.1", "0 inf"),
    ("", "eval.temperature eval.cool_temperature", "0.1", "0"),
    ("", "objective.beta objective.sft_weight optim.weight_decay optim.learning_rate", "0", "-1 inf"),
    ("", "cluster.lease_seconds optim.grad_clip", "0", "-1"),
    ("", "objective.epsilon_low optim.beta1 optim.beta2", "0", "1"),
    ("", "objective.dual_clip", "0 1.1", "1"),
    ("", "vote.band_low vote.band_high", "0 1", "-0.1 1.1"),
    ("rollout.blind_share=0.1", "objective.negative_below objective.blind_weight", "0 1", "-0.1 1.1"),
    ("", "objective.blind_weight", "1", "0.5"),
    ("teacher.samples=8", "objective.negative_below", "0 0.5", "1.1"),
    ("teacher.samples=8 objective.kind=imitation", "objective.negative_below", "0", "0.5"),
    ("objective.kind=dpo rollout.blind_share=1", "objective.blind_weight", "1", "0.5"),
    ("", "vote.soft_power", "0.1 2", "0 inf"),
    ("", "vote.margin_share", "0 1", "-0.1 1.1"),
    ("", "vote.margin_lead", "0 0.9", "-0.1 1"),
    ("", "run.mirror", "s3://b/p", "s3:// s3:///p"),
    ("", "train.freeze", r#"["vision"]"#, r#"["eyes"]"#),
    ("", "train.lora.rank", "4096", "4097"),
    ("", "train.lora.alpha", "0", ""),
    ("", "data.paraphrases", r#"["{question}?"]"#, r#"["?"] ["{question}<image>"]"#),
    ("", "judge.prompt", "a{question}{response}", "a{question} a{response} a{question}{response}<image>"),
    ("", "cluster.tls_client_ca cluster.tls_revoked", "", "file"),
    ("train.lora.rank=1", "train.lora.alpha", "0.1", "0 inf"),
    ("rollout.group_size=4", "vote.min_votes view.count", "4", "5"),
    ("rollout.max_lag=1", "rollout.refill rollout.blind_share", "0", "1"),
    ("rollout.max_lag=0", "rollout.refill rollout.blind_share", "1", ""),
    ("rollout.partial=true", "rollout.max_lag", "1", "0"),
    ("rollout.reward=cross_view", "view.count", "2", "1"),
    ("objective.kind=distillation", "view.count", "2", "1"),
    ("objective.kind=dpo", "objective.beta", "0.1", "0"),
    ("objective.kind=dpo rollout.group_size=10", "view.count", "5", "6"),
    ("objective.correction_cap=2", "objective.correction_floor", "1.9", "2"),
    ("teacher.samples=8", "teacher.temperature", "0.1", "0 inf"),
    ("teacher.samples=8", "teacher.final_rate", "0", "0.5"),
    ("teacher.samples=8 view.count=2", "rollout.reward", "majority", "random cross_view"),
    ("teacher.samples=8 teacher.every=1", "teacher.rate", "0.1 1", "0 1.1"),
    ("teacher.samples=8 teacher.rate=0.5", "teacher.every", "1", "0"),
    ("teacher.samples=8 teacher.every=1 teacher.rate=0.5", "teacher.final_rate", "0.5", "0.6"),
    ("teacher.samples=8 sentinel.on_trip=rollback", "teacher.every", "0", "1"),
    ("checkpoint.every=5", "checkpoint.keep_every", "10", "11"),
    ("data.min_pixels=1000", "data.max_pixels", "0 1000", "999"),
];

#[test]
fn keys_take_what_is_within_their_bounds_and_are_named_beyond() {
    for (beside, keys, taken, refused) in BOUNDS {
        for key in keys.split(' ') {
            let error_for = |value| loaded(&format!("{beside} {key}={value}")).err().map(|e| e.to_string());
            taken.split_whitespace().for_each(|value| assert_eq!(error_for(value), None, "{beside} {key}={value}"));
            for value in refused.split_whitespace() {
                assert!(
                    error_for(value).is_some_and(|t| t.contains(key)),
                    "{beside} {key}={value}: {:?}",
                    error_for(value)
                );
            }
        }
    }
}

#[test]
fn who_rewards_judges_and_teaches_follows_from_objective_and_reward() {
    let distils = "objective.kind=distillation view.count=2 objective.teacher_rate";
    for (set, expected) in [
        ("", "own_vote reference"),
        ("objective.beta=0", "own_vote"),
        ("rollout.reward=random", "reference"),
        ("teacher.samples=8", "reference"),
        ("teacher.samples=8 teacher.every=1 teacher.rate=0.5", "reference voting_average"),
        ("objective.kind=sft", "responses"),
        ("rollout.reward=judge", "judges reference"),
        ("rollout.reward=judge objective.kind=imitation teacher.samples=8", "judges_teacher"),
        ("objective.teacher_rate=0.5", "own_vote reference"),
        (&format!("{distils}=0"), "reference"),
        (&format!("{distils}=0.5"), "reference average"),
        (&format!("{distils}=1"), ""),
    ] {
        let c = config(set);
        let facts = [
            (c.rewards_by_own_vote(), "own_vote"),
            (c.judges(TaskKind::Train), "judges"),
            (c.judges(TaskKind::Teach), "judges_teacher"),
            (c.objective.kind.needs_responses(), "responses"),
            (c.objective.keeps_reference(), "reference"),
            (c.objective.averages(), "average"),
            (c.teacher.averages(), "voting_average"),
        ];
        assert_eq!(facts.iter().filter(|f| f.0).map(|f| f.1).collect::<Vec<_>>().join(" "), expected, "{set}");
    }
    assert!(config("rollout.reward=self_certainty").unserved().unwrap().contains("--engine-url"));
    assert_eq!(config("").unserved(), None);
}

#[test]
fn lag_lengths_and_deadlines_follow_from_the_settings() {
    let lagged = |lag| config(&format!("rollout.max_lag={lag} learner.max_mismatch_nats=0.5"));
    assert_eq!([0, 2].map(lagged).map(|c| (c.sampled_by(7), c.mismatch_bound())), [(7, 0.5), (5, 10.0)]);
    assert_eq!([0, 1, 4].map(quorum_core::footprint::versions), [2, 2, 5]);
    // At 100 tokens a second.
    let base = "cluster.prompts_per_lease=10 rollout.group_size=4 rollout.max_new_tokens=1000 eval.samples=3";
    let more =
        ["", "rollout.reward=self_certainty", "eval.max_new_tokens=2000"].map(|m| config(&format!("{base} {m}")));
    assert_eq!(more.map(|c| (c.lease_seconds(), c.eval_tokens())), [(400.0, 1000), (800.0, 1000), (600.0, 2000)]);
    let published = config("vote.extract_command=secret").published();
    assert_eq!((&*published.vote.extract_command, &*published.rollout.reward_command), ("(a program)", ""));
}

#[test]
fn each_purpose_has_its_samples_and_views() {
    let c = config(
        "rollout.group_size=3 view.count=2 teacher.samples=4 teacher.views=3 teacher.view_strength=0.25 \
         view.shift=0.5 view.scale=0.25 view.contrast=0.125 rollout.truncated=mask",
    );
    assert_eq!(TaskKind::Train.samples(&c), [(0, 0), (1, 1), (2, 0)]);
    assert_eq!(TaskKind::Teach.samples(&c), [(0, 0), (1, 1), (2, 2), (3, 0)]);
    let augmentation = TaskKind::Teach.augmentation(&c, 0);
    assert_eq!([augmentation.shift, augmentation.scale, augmentation.contrast], [0.125, 0.0625, 0.03125]);
    let both = [TaskKind::Train, TaskKind::EvalGreedy].map(|p| (p.trains(), p.grades(), p.truncated(&c)));
    assert_eq!(both, [(true, false, Truncated::Mask), (false, true, Truncated::AsVoted)]);
}

#[test]
fn the_explanations_of_keys_and_of_typos_stay() {
    let documented =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/configuration.md"));
    assert!(config::reference() == documented.unwrap(), "run `xtask config-docs`");
    let mut output = String::new();
    for name in
        "train vote.tie model.path num_generations soft_overlong_punishment group_size vote.ti rollout.lanse ste evl"
            .split(' ')
    {
        output += &format!("{name}: {}\n", explain(name, 100).unwrap_or_else(|e| e.to_string()));
    }
    for key in "run.xxsteps run.xxxxxxseed x.sxxxd x.stxps x.stxxx x.sxxd run.seed.x xxrun.seed xxxxrun.seed x.xxxxseed"
        .split(' ')
    {
        output += &format!("{}\n", loaded(&format!("{key}=1")).unwrap_err());
    }
    output += config::annotated(&config(""), 100).unwrap().split("\n\n").find(|s| s.contains("[sentinel]")).unwrap();
    output += &format!("\n{}\n", config::preset_message(config::BUNDLED));
    crate::snapshot::frozen("explanations", &output);
}

#[test]
fn the_digest_tells_numbers_apart_that_are_one_in_single_precision() {
    let [a, b] = ["run.epochs=1.5", "run.epochs=1.5000000001"].map(|set| config::digest(&config(set)));
    assert_ne!(a, b);
}

#[test]
fn files_with_an_empty_section_or_both_lengths() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let resolved = |text: &str| {
        std::fs::write(file.path(), format!("model.path = 'M'\ndata.train = 'D'\n{text}")).unwrap();
        config::Loader { rewrite: |_, _| Ok(()) }.load_resolved(file.path(), &[])
    };
    assert_eq!(resolved("[run]\nsteps = 0\nepochs = 3").unwrap().run.epochs, 3.0);
    assert!(matches!(resolved("[qqqqqqqq]"), Err(ConfigError::UnknownKey { key, .. }) if key == "qqqqqqqq"));
}
