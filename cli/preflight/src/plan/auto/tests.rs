use super::known_models::list_known_models;
use super::*;

pub const RTX_4090: Hardware = Hardware {
    gpus: 1,
    gpu_bytes: 24_080 << 20,
    server_bytes: 19_650 << 20,
    has_bf16: true,
    ram: Some(64 << 30),
    can_share: true,
    learner: LearnerPlace::Anywhere,
    named_servers: None,
    launches_servers: true,
};
const COLAB_T4: Hardware = Hardware {
    gpu_bytes: 15_095 << 20,
    server_bytes: 12_288 << 20,
    has_bf16: false,
    ram: Some(12_900 << 20),
    ..RTX_4090
};
pub const EIGHT_H100: Hardware =
    Hardware { gpus: 8, gpu_bytes: 81_000 << 20, server_bytes: 65_000 << 20, ram: Some(1 << 40), ..RTX_4090 };
const LORA: &str = "recipe=mm_upt_lora";

fn try_choosing(model: &str, set: &[&str], hardware: Hardware, stored: Option<&RunConfig>) -> Result<Choice, String> {
    let set: Vec<String> = ["model.path=m", "data.train=d"].iter().chain(set).map(|s| (*s).to_owned()).collect();
    let config = config::load(None, &set).unwrap();
    let model = list_known_models().into_iter().find(|known| known.name.contains(model)).map(|known| known.model);
    let inputs =
        LoadedInputs { config: config.clone(), model, processor: None, train: None, test: None, bundled: false };
    let run = AutoRun { config: &config, given: &config::list_given_keys(None, &set), stored };
    choose_with_inputs(run, &hardware, Some(inputs))
}

pub fn choose_for(model: &str, set: &[&str], hardware: Hardware) -> Choice {
    try_choosing(model, set, hardware, None).unwrap()
}

fn has(choice: &Choice, setting: &str) -> bool {
    choice.settings.iter().any(|chosen| chosen == setting)
}

#[test]
fn the_known_models_have_their_published_sizes() {
    let millions = Vec::from_iter(list_known_models().iter().map(|known| known.model.shapes.elements / 1_000_000));
    assert_eq!(millions, [8292, 3754, 2127, 507, 256]);
}

#[test]
fn lora_on_3b_fits_one_4090() {
    let choice = choose_for("3B", &[LORA], RTX_4090);
    assert_eq!(choice.roles, Roles { ranks: 1, first_rank_gpu: Some(0), servers: 1, colocate: true });
    for setting in ["learner.backend=torch", "train.precision=bf16", "train.checkpointing=true"] {
        assert!(has(&choice, setting), "{choice:?}");
    }
    assert!(choice.shortfall.is_none() && choice.peak.unwrap().gpu_bytes < RTX_4090.gpu_bytes);
}

#[test]
fn spare_memory_buys_speed_and_a_lack_of_it_smaller_batches() {
    assert!(has(&choose_for("256M", &[LORA], RTX_4090), "train.checkpointing=false"));
    let needed = choose_for("3B", &[LORA], RTX_4090).peak.unwrap().gpu_bytes;
    let choice = choose_for("3B", &[LORA], Hardware { gpu_bytes: needed - 1, ..RTX_4090 });
    assert!(choice.shortfall.is_none() && has(&choice, "train.micro_batch_tokens=4096"), "{choice:?}");
}

#[test]
fn each_of_eight_servers_gets_its_share_of_the_papers_step_at_once() {
    let choice = choose_for("7B", &[], EIGHT_H100);
    assert_eq!(choice.roles, Roles { ranks: 8, first_rank_gpu: Some(0), servers: 8, colocate: true });
    assert!(choice.shortfall.is_none() && has(&choice, "cluster.prompts_per_lease=32"), "{choice:?}");
}

#[test]
fn every_alternative_fits() {
    let explicit = [LORA, "train.checkpointing=false", "train.micro_batch_tokens=0"];
    let little_ram = Hardware { ram: Some(14 << 30), ..RTX_4090 };
    let cases = [
        ("3B", &[][..], RTX_4090, None, "train.lora.rank=16"),
        ("3B", &explicit[..], RTX_4090, None, "train.checkpointing=true"),
        ("7B", &[][..], RTX_4090, Some("Qwen/Qwen2.5-VL-3B-Instruct"), "optim.learning_rate=1e-5"),
        (
            "3B",
            &[LORA, "data.max_pixels=99999"][..],
            COLAB_T4,
            Some("HuggingFaceTB/SmolVLM-500M-Instruct"),
            "data.max_pixels=0",
        ),
        ("3B", &[][..], little_ram, Some("HuggingFaceTB/SmolVLM-500M-Instruct"), "rollout.prompts_per_step=8"),
    ];
    for (model, set, hardware, smaller, change) in cases {
        let shortfall = choose_for(model, set, hardware).shortfall.unwrap();
        let alternative = shortfall.alternative.expect(&shortfall.reason);
        assert_eq!(alternative.model, smaller, "{}", shortfall.reason);
        assert!(alternative.settings.iter().any(|setting| setting == change), "{alternative:?}");
        let changed: Vec<&str> = set.iter().copied().chain(alternative.settings.iter().map(String::as_str)).collect();
        assert_eq!(choose_for(smaller.unwrap_or(model), &changed, hardware).shortfall, None);
    }
}

#[test]
fn a_t4_trains_in_f32() {
    let choice = choose_for("500M", &[LORA], COLAB_T4);
    assert!(has(&choice, "train.precision=f32") && choice.notes[0].contains("no bf16"), "{choice:?}");
}

#[test]
fn explicit_settings_win() {
    let set = ["learner.ranks=2", "train.precision=f32", "train.micro_batch_tokens=77", "cluster.prompts_per_lease=3"];
    let choice = choose_for("256M", &set, EIGHT_H100);
    assert_eq!(choice.roles, Roles { ranks: 2, first_rank_gpu: Some(6), servers: 8, colocate: true });
    assert!(!choice.settings.iter().any(|s| ["precision", "micro_batch", "lease"].iter().any(|key| s.contains(key))));

    let refusal = |set, hardware| try_choosing("256M", &[set], hardware, None).unwrap_err();
    assert!(refusal("learner.ranks=8", RTX_4090).contains("add --ranks 1"));
    assert!(refusal("learner.backend=native", RTX_4090).contains("remove learner.backend"));
    assert!(refusal("rollout.max_lag=1", RTX_4090).contains("rollout.max_lag=0"));
}

#[test]
fn servers_and_ranks_part_if_they_cannot_take_turns() {
    let halves = Roles { ranks: 4, first_rank_gpu: Some(4), servers: 4, colocate: false };
    assert_eq!(choose_for("256M", &["rollout.max_lag=1"], EIGHT_H100).roles, halves);
    assert_eq!(choose_for("256M", &[], Hardware { can_share: false, ..EIGHT_H100 }).roles, halves);
    let named = choose_for("256M", &[], Hardware { learner: LearnerPlace::LastGpus(2), ..EIGHT_H100 });
    assert_eq!(named.roles, Roles { ranks: 2, first_rank_gpu: Some(6), servers: 6, colocate: false });
}

#[test]
fn a_resumed_run_keeps_its_settings_on_fewer_gpus() {
    let first = choose_for("7B", &[], EIGHT_H100);
    let stored = config::apply_settings(&RunConfig::default(), &first.settings).unwrap();
    let again = try_choosing("7B", &[], Hardware { gpus: 2, ..RTX_4090 }, Some(&stored)).unwrap();
    assert_eq!(again.roles, Roles { ranks: 2, first_rank_gpu: Some(0), servers: 2, colocate: true });
    let resumed = config::apply_settings(&RunConfig::default(), &again.settings).unwrap();
    assert_eq!((config::digest(&resumed), resumed.cluster.prompts_per_lease), (config::digest(&stored), 32));
}
