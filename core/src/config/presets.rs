//! The `[data]` keys for the layouts of published data sets.
//! A preset overrides the defaults, and explicit keys override it. Nothing is downloaded.
//!
//! On the hub, these are hiyouga/geometry3k, leonardPKU/GEOQA_R1V_Train_8K, MMR1/MMR1-Math-RL-Data-v0,
//! AI4Math/MathVista, AI4Math/MathVerse, MathLLMs/MathVision, We-Math/We-Math and luckychao/EMMA.

use toml::{Table, Value};

/// Each preset's name and the `[data]` keys that it sets, with the column syntax of `DataSection`.
const PRESETS: [(&str, &str); 9] = [
    (
        "geometry3k",
        r#"
        question_column = "problem|question"
        image_column = "images|image"
        answer_column = "answer|ground_truth|none"
        response_column = "none"
        suffix = "method""#,
    ),
    (
        "geoqa",
        r#"
        question_column = "problem|question"
        image_column = "image|images"
        answer_column = "solution|answer|none"
        answer_form = "tagged"
        response_column = "none"
        suffix = "method""#,
    ),
    (
        "mmr1",
        r#"
        question_column = "problem|question|query|prompt"
        image_column = "images|image"
        answer_column = "answer|solution|ground_truth|none"
        answer_form = "tagged"
        response_column = "none"
        suffix = "method""#,
    ),
    // `query` is the benchmark's own prompt. The template completes the bare `question` of a file that lacks it.
    (
        "mathvista",
        r#"
        question_column = "query|question"
        image_column = "decoded_image|image"
        answer_column = "answer|none"
        answer_form = "letter"
        response_column = "none"
        id_column = "pid|none"
        template = "{question}\n(Unit: {?unit|none})\nDecimal places in the answer: {precision|none}\n{?choices|none}"
        suffix = "method""#,
    ),
    // `question` is empty if the question is in the image, but `query_cot` always has the instruction.
    (
        "mathverse",
        r#"
        question_column = "query_cot|question"
        image_column = "image|images|none"
        answer_column = "answer|none"
        response_column = "none"
        id_column = "sample_index|none"
        suffix = "method""#,
    ),
    (
        "mathvision",
        r#"
        question_column = "question"
        image_column = "decoded_image|image"
        answer_column = "answer|none"
        answer_form = "letter"
        response_column = "none"
        id_column = "id|none"
        template = "{question}\n{options|none}"
        suffix = "method""#,
    ),
    (
        "wemath",
        r#"
        question_column = "question"
        image_column = "image_path|image|images"
        answer_column = "answer|none"
        response_column = "none"
        id_column = "ID|id|none"
        template = "{question}\n{option|options|none}"
        suffix = "method""#,
    ),
    (
        "emma",
        r#"
        question_column = "question"
        image_column = "image_*|images|image"
        answer_column = "answer|none"
        answer_form = "letter"
        response_column = "none"
        id_column = "pid|id|none"
        template = "{context|none}\n{question}\n{options|none}"
        suffix = "method""#,
    ),
    (
        "verl",
        r#"
        question_column = "prompt"
        image_column = "images|image|none"
        answer_column = "reward_model.ground_truth|answer|none"
        response_column = "none"
        id_column = "extra_info.index|id|none"
        suffix = """#,
    ),
];

/// The names of all presets.
pub fn preset_names() -> Vec<&'static str> {
    PRESETS.iter().map(|(name, _)| *name).collect()
}

/// The `[data]` keys of a preset; empty for an unknown name.
pub fn preset(name: &str) -> Table {
    let text = PRESETS.iter().find(|(n, _)| *n == name).map_or("", |(_, text)| text);
    text.parse().unwrap_or_default()
}

/// Applies the data preset that the overlays (lowest priority first) select to the defaults.
pub(super) fn apply<'a>(defaults: &mut Table, overlays: impl Iterator<Item = &'a Table>) {
    let requested = overlays.filter_map(|o| o.get("data")?.get("preset")?.as_str()).last();
    if let (Some(name), Some(Value::Table(data))) = (requested, defaults.get_mut("data")) {
        data.extend(preset(name));
    }
}

#[cfg(test)]
mod tests {
    use super::super::{DataSection, load};
    use super::*;

    #[test]
    fn every_preset_is_a_valid_section() {
        assert!(preset_names().contains(&"verl"));
        for name in preset_names() {
            let section: DataSection = Value::Table(preset(name)).try_into().unwrap();
            // The prompts in verl's files already include their instructions.
            assert!(!preset(name).is_empty(), "{name}");
            assert!((section.suffix == "method") == (name != "verl"), "{name}");
        }
    }

    #[test]
    fn explicit_keys_win_over_the_preset_even_at_their_default() {
        let set = |items: &[&str]| load(None, &items.iter().map(|s| s.to_string()).collect::<Vec<_>>());
        let plain = set(&["data.preset=mathvista"]).unwrap().data;
        assert_eq!((plain.question_column.as_str(), plain.id_column.as_str()), ("query|question", "pid|none"));
        let own = set(&["data.answer_column=label", "data.preset=mathvista", "data.answer_form=as_written"]).unwrap();
        assert_eq!((own.data.answer_column.as_str(), own.data.suffix.as_str()), ("label", "method"));
        assert_eq!(own.data.answer_form, super::super::AnswerForm::AsWritten);
        let again = super::super::from_toml(&super::super::to_toml(&own).unwrap(), "resolved").unwrap();
        assert_eq!(again, own);
        let unknown = set(&["data.preset=geometry"]).unwrap_err().to_string();
        assert!(unknown.contains("data.preset") && unknown.contains("geometry3k"), "{unknown}");
    }
}
