//! Repositories whose weights are not read, in the layouts of published CLIP checkpoints.

use super::mock::{Files, Request, scripted_hub};
use super::*;
use serde_json::json;

const CONFIG: (&str, &str) = ("config.json", include_str!("../../../tests/fixtures/clip/config.json"));
const PICKLED: (&str, &str) = ("pytorch_model.bin", "pickled");
const OPEN_CLIP_CONFIG: (&str, &str) = ("open_clip_config.json", "{}");
const OPEN_CLIP_WEIGHTS: (&str, &str) = ("open_clip_model.safetensors", "other names");
const WEIGHTS: (&str, &str) = ("model.safetensors", "weights");

/// Lists discussions two to a page. Only number 32 is the bot's open conversion of the current commit.
fn serve_discussions(request: &Request) -> bool {
    let pull = |number: u32, author: &str, status: &str| {
        json!({"num": number, "author": {"name": author}, "status": status, "isPullRequest": true,
               "title": "Adding `safetensors` variant of this model"})
    };
    let all = [
        pull(51, "stranger", "open"),
        pull(40, "SFconvertbot", "closed"),
        pull(33, "SFconvertbot", "open"),
        pull(32, "SFconvertbot", "open"),
    ];
    let body = if request.path.starts_with("/api/models/a/clip/discussions?") {
        let start = if request.path.ends_with("p=0") { 0 } else { 2 };
        json!({"count": all.len(), "start": start, "discussions": all[start..start + 2]})
    } else if let Some(number) = request.path.strip_prefix("/api/models/a/clip/commits/refs%2Fpr%2F") {
        json!([{"id": "c0ffee"}, {"id": if number == "33" { "0ddba11" } else { COMMIT }}])
    } else {
        return false;
    };
    request.reply("200 OK", &body.to_string())
}

fn fetch(files: Files, script: fn(&Request) -> bool, part: Part) -> Result<Vec<String>, String> {
    let tmp = tempfile::tempdir().unwrap();
    let (endpoint, _) = scripted_hub(files, script);
    at(&endpoint, tmp.path()).snapshot(&name("a/clip", false), part).map(|dir| names(&dir))
}

#[test]
fn pickled_weights_lead_to_the_pull_request_that_converts_them() {
    let layouts: [Files; 3] = [
        &[CONFIG, PICKLED],
        &[CONFIG, ("pytorch_model.bin.index.json", "{}")],
        &[CONFIG, PICKLED, OPEN_CLIP_CONFIG, OPEN_CLIP_WEIGHTS],
    ];
    for files in layouts {
        let error = fetch(files, serve_discussions, Part::Whole).unwrap_err();
        assert!(error.ends_with("give a/clip@refs/pr/32"), "{error}");
    }
    assert_eq!(fetch(layouts[0], serve_discussions, Part::Shapes).unwrap(), ["config.json"], "a plan needs no weights");
}

#[test]
fn without_such_a_pull_request_the_message_says_how_to_convert() {
    let mirror = |request: &Request| request.path.contains("/discussions") && request.reply("404 Not Found", "");
    let none = |request: &Request| {
        request.path.contains("/discussions")
            && request.reply("200 OK", r#"{"count": 0, "start": 0, "discussions": []}"#)
    };
    for script in [mirror, none] {
        let error = fetch(&[CONFIG, PICKLED], script, Part::Whole).unwrap_err();
        assert!(error.contains("a/clip@refs/pr/N") && error.contains("save_pretrained(DIR)"), "{error}");
    }
}

#[test]
fn open_clip_is_refused_unless_the_layout_of_transformers_is_there_too() {
    let refusal = |files, part| fetch(files, |_| false, part).unwrap_err();
    for error in [
        refusal(&[OPEN_CLIP_CONFIG, ("open_clip_pytorch_model.bin", "pickled")], Part::Shapes),
        refusal(&[OPEN_CLIP_CONFIG, ("config.json", r#"{"architecture": "vit"}"#), WEIGHTS], Part::Shapes),
        refusal(&[OPEN_CLIP_CONFIG, OPEN_CLIP_WEIGHTS, CONFIG], Part::Whole),
    ] {
        assert!(error.contains("open_clip checkpoint") && error.contains("google/siglip-base-patch16-224"), "{error}");
    }
    let fetched = fetch(&[OPEN_CLIP_CONFIG, OPEN_CLIP_WEIGHTS, CONFIG, WEIGHTS], |_| false, Part::Whole).unwrap();
    assert_eq!(fetched, ["config.json", "model.safetensors", "open_clip_config.json"]);
}
