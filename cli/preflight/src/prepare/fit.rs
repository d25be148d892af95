//! Checks a configuration for required settings, and fits it to the data and the model. Pure.

use quorum_core::config::RunConfig;
use quorum_core::shell::word;
use quorum_core::text::count;

/// An error with a suggested command if the model or data path is missing.
pub fn lacking(c: &RunConfig) -> Option<String> {
    let model = c.model.path.as_str();
    let data = c.data.train.as_str();
    let (missing, given) = match (model.is_empty(), data.is_empty()) {
        (false, false) => return None,
        (true, true) => ("model.path and data.train are not set".to_owned(), String::new()),
        (true, false) => ("model.path is not set".to_owned(), format!(" for {}", word(data))),
        (false, true) => ("data.train is not set".to_owned(), format!(" for {}", word(model))),
    };
    let or = |path: &str, none: &str| if path.is_empty() { none.to_owned() } else { word(path).into_owned() };
    Some(format!(
        "{missing}{given}; run: quorum train --model {} --data {} (a Hugging Face checkpoint directory, and a file or \
         directory of questions; the bundled model and data are --preset digits)",
        or(model, "DIR"),
        or(data, "PATH")
    ))
}

/// A note if evaluation is enabled but there is no test data.
pub fn unevaluated(c: &RunConfig) -> Option<String> {
    let off = c.eval.enabled && c.data.test.is_empty();
    off.then(|| {
        "this run does not measure accuracy; run `quorum compare` afterwards, or give labelled data as --test"
            .to_owned()
    })
}

/// Caps prompts per step at the number of usable questions and gradient batches at the number of prompts, and
/// converts epochs and the warm-up's share to steps. Returns notes on the changes.
pub fn fit(mut c: RunConfig, questions: u64) -> (RunConfig, Vec<String>) {
    let mut notes = Vec::new();
    if questions == 0 {
        return (c, notes);
    }
    let requested = c.rollout.prompts_per_step;
    if u64::from(requested) > questions {
        c.rollout.prompts_per_step = u32::try_from(questions).unwrap_or(requested);
        notes.push(format!(
            "{} per step instead of {requested}: the data has {} (rollout.prompts_per_step)",
            count(questions, "row"),
            count(questions, "usable row")
        ));
    }
    let prompts = c.rollout.prompts_per_step.max(1);
    if c.optim.gradient_batches > prompts {
        let batches = std::mem::replace(&mut c.optim.gradient_batches, prompts);
        notes.push(format!(
            "{} per step instead of {batches}: one row each (optim.gradient_batches)",
            count(prompts.into(), "gradient batch")
        ));
    }
    if c.run.epochs > 0.0 {
        let epochs = std::mem::replace(&mut c.run.epochs, 0.0);
        // The epsilon stops floating-point error from rounding up to an extra step.
        let steps = (epochs * questions as f64 / f64::from(prompts) - 1e-9).ceil().max(1.0);
        c.run.steps = steps as u64;
        notes.push(format!(
            "{}: {epochs} epoch{} of {} (run.epochs; run.steps sets them directly)",
            count(c.run.steps, "step"),
            if epochs == 1.0 { "" } else { "s" },
            count(questions, "row")
        ));
    }
    let warmup_ratio = std::mem::take(&mut c.optim.warmup_ratio);
    if c.optim.warmup_steps == 0 {
        c.optim.warmup_steps = (warmup_ratio * c.run.steps as f64) as u64;
    }
    (c, notes)
}

/// Lowers any response limit that leaves no space for a prompt to half the context length.
/// Returns a note for each change.
pub fn fit_positions(mut c: RunConfig, positions: usize) -> (RunConfig, Vec<String>) {
    let limits = [
        ("rollout.max_new_tokens", &mut c.rollout.max_new_tokens),
        ("eval.max_new_tokens", &mut c.eval.max_new_tokens),
    ];
    let mut notes = Vec::new();
    for (key, limit) in limits {
        let max_response = fit_limit(*limit as usize, positions) as u32;
        if max_response != *limit {
            notes.push(format!(
                "responses of at most {max_response} tokens instead of {limit}: the model has {positions} positions, \
                 for prompt and response ({key})"
            ));
            *limit = max_response;
        }
    }
    (c, notes)
}

/// A limit that would leave no room for a prompt becomes half of the model's positions.
pub(super) fn fit_limit(limit: usize, positions: usize) -> usize {
    if limit >= positions { (positions / 2).max(1) } else { limit }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(prompts: u32, batches: u32, steps: u64, epochs: f64) -> RunConfig {
        let mut c = RunConfig::default();
        c.rollout.prompts_per_step = prompts;
        c.optim.gradient_batches = batches;
        c.run.steps = steps;
        c.run.epochs = epochs;
        c
    }

    #[test]
    fn prompts_batches_and_steps_follow_the_data() {
        let fitted = |c: RunConfig, n| {
            let (c, notes) = fit(c, n);
            assert_eq!(c.run.epochs, 0.0);
            (c.rollout.prompts_per_step, c.optim.gradient_batches, c.run.steps, notes.len())
        };
        assert_eq!(fitted(RunConfig::default(), 200), (200, 4, 15, 2));
        assert_eq!(fitted(RunConfig::default(), 3), (3, 3, 15, 3));
        // Geometry3K: 15 · 2101 / 512 = 61.55.
        assert_eq!(fitted(RunConfig::default(), 2101), (512, 4, 62, 1));
        assert_eq!(fitted(config(10, 4, 0, 0.1), 300), (10, 4, 3, 1));
        assert_eq!(fitted(config(512, 4, 7, 0.0), 512), (512, 4, 7, 0));
        assert_eq!(fitted(config(2, 4, 7, 0.0), 512), (2, 2, 7, 1));
        let none = fit(RunConfig::default(), 0);
        assert_eq!(none, (RunConfig::default(), Vec::new()));
    }

    #[test]
    fn a_share_of_warm_up_becomes_steps() {
        let mut c = RunConfig::default();
        c.optim.warmup_ratio = 0.1;
        let optim = fit(c.clone(), 2101).0.optim;
        assert_eq!((optim.warmup_steps, optim.warmup_ratio), (6, 0.0));
        c.optim.warmup_steps = 3;
        assert_eq!(fit(c, 2101).0.optim.warmup_steps, 3);
    }

    #[test]
    fn one_is_no_plural() {
        let (_, notes) = fit(config(512, 4, 0, 1.0), 1);
        let begins = [
            "1 row per step instead of 512: the data has 1 usable row ",
            "1 gradient batch per step",
            "1 step: 1 epoch of 1 row ",
        ];
        assert_eq!(notes.len(), 3, "{notes:?}");
        assert!(notes.iter().zip(begins).all(|(line, start)| line.starts_with(start)), "{notes:?}");
    }

    #[test]
    fn what_is_fitted_stays_as_it_is() {
        let once = fit(RunConfig::default(), 30).0;
        assert_eq!(fit(once.clone(), 30), (once, Vec::new()));
    }

    #[test]
    fn a_small_model_gets_responses_that_it_has_room_for() {
        let fitted = |positions| {
            let mut c = RunConfig::default();
            c.eval.max_new_tokens = 16_384;
            let (c, notes) = fit_positions(c, positions);
            (c.rollout.max_new_tokens, c.eval.max_new_tokens, notes.len())
        };
        assert_eq!(fitted(1024), (512, 512, 2));
        assert_eq!(fitted(8192), (2048, 4096, 1));
        assert_eq!(fitted(128_000), (2048, 16_384, 0));
    }

    #[test]
    fn half_a_run_is_told_what_to_type() {
        let mut c = RunConfig::default();
        assert!(lacking(&c).unwrap().contains("--model DIR --data PATH"));
        c.data.train = "my data.jsonl".into();
        let line = lacking(&c).unwrap();
        assert!(
            line.starts_with("model.path is not set") && line.contains("--model DIR --data 'my data.jsonl'"),
            "{line}"
        );
        c.model.path = "m".into();
        assert_eq!(lacking(&c), None);
        c.data.train.clear();
        assert!(lacking(&c).unwrap().contains("--model m --data PATH"));
    }
}
