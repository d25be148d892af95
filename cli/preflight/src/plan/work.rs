//! Counts the arithmetic of a run, phase by phase, with an empty cache. Pure.

use super::batch::batch;
use super::prompts::Prompts;
use super::shapes::{Blocks, Shapes};
use quorum_core::RunConfig;
use quorum_data::schema::Schema;
use quorum_votes::speller::SPELLED;

/// Tokens of a short answer, and the most of a response that counts as one.
pub(super) const SHORT_ANSWER: u64 = 4;
/// Usual tokens of the question about one field of a schema, and of its answer.
const FIELD_QUESTION: f64 = 25.0;
const FIELD_ANSWER: u64 = 10;
const SHORT_LIMIT: u32 = 32;
/// Tokens that are scored for each name of a list, over its variants, and those of a contrastive model's caption.
const SCORED: f64 = 3.0;
const CAPTION: f64 = 64.0;
/// Products with more rows than this are no faster.
const MAX_ROWS: u64 = 1024;
/// The time of a tower in 8 bits, as a share of its time in f32.
const INT8_COST: f64 = 0.5;

/// Floating-point operations in matrix products of about this shape: rows, inner dimension, columns.
pub(super) type Load = ([u64; 3], f64);

/// A model with the usual prompt of the data.
#[derive(Clone, Copy)]
pub(super) struct Asked<'a> {
    pub shapes: &'a Shapes,
    pub tokens: u64,
    pub patches: u64,
    /// Whether the tower computes in 8 bits.
    pub int8: bool,
}

fn product(blocks: &Blocks, rows: u64) -> [u64; 3] {
    [rows.clamp(1, MAX_ROWS), blocks.width, blocks.up]
}

impl<'a> Asked<'a> {
    pub fn new(shapes: &'a Shapes, prompts: &Prompts, int8: bool) -> Self {
        Self { shapes, tokens: prompts.tokens.median, patches: prompts.patches.median, int8 }
    }

    /// Forward passes of the vision tower over a prompt's images.
    fn tower(&self, passes: f64) -> Load {
        let Some(vision) = &self.shapes.vision else { return Load::default() };
        let together = vision.tile.unwrap_or(self.patches).min(self.patches);
        let each = 2 * self.shapes.parts.vision + 4 * vision.blocks.count * vision.blocks.attended() * together;
        let cost = if self.int8 { INT8_COST } else { 1.0 };
        (product(&vision.blocks, together), cost * passes * (self.patches * each) as f64)
    }

    /// Forward passes of the decoder over `tokens`, `rows` at a time, of which `predicting` need logits.
    fn decoder(&self, tokens: f64, predicting: f64, rows: u64) -> Load {
        let Shapes { text, parts, vocab, .. } = self.shapes;
        let each = 2 * parts.decoder + 2 * text.count * text.attended() * self.tokens;
        (product(text, rows), tokens * each as f64 + predicting * (2 * vocab * text.width) as f64)
    }

    /// Reads `prompts` prompts and samples `responses` of `length` tokens, `together` at a time.
    fn sampling(&self, prompts: f64, responses: f64, length: u64, together: u64) -> [Load; 2] {
        let decoded = responses * length as f64;
        [self.decoder(prompts * self.tokens as f64, 0.0, self.tokens), self.decoder(decoded, decoded, together)]
    }

    /// A teacher's or a voter's answers to `rows` questions, of which `unseen` have images that are not cached.
    pub fn labelling(&self, c: &RunConfig, [rows, unseen]: [f64; 2], length: u64) -> Vec<Load> {
        if let Some(schema) = Schema::from_section(&c.data) {
            // An image's questions share its prefill, and each gets a greedy answer beside the samples.
            let cells = rows * schema.questions.len() as f64;
            let samples = if schema.has_open_fields() { u64::from(c.teacher.samples) + 1 } else { 1 };
            let prefill = self.decoder(cells * FIELD_QUESTION, 0.0, self.tokens);
            let sampling = self.sampling(rows, cells * samples as f64, FIELD_ANSWER, together(c, samples));
            return [&[self.tower(unseen), prefill], &sampling[..]].concat();
        }
        let names = if c.teacher.scores { c.data.choices.iter().map(Vec::len).sum() } else { 0 } as f64;
        if names > 0.0 {
            let scored = SCORED * names;
            return vec![
                self.tower(unseen),
                self.decoder(rows * (2.0 * self.tokens as f64 + scored), rows * scored, self.tokens),
            ];
        }
        let views = f64::from(c.teacher.views);
        let samples = u64::from(c.teacher.samples.max(1));
        let sampling = self.sampling(rows * views, rows * samples as f64, length, together(c, samples));
        [&[self.tower(unseen + rows * (views - 1.0))], &sampling[..]].concat()
    }

    /// A contrastive voter's answers.
    pub fn matching(&self, c: &RunConfig, rows: f64) -> Vec<Load> {
        let captions = c.data.choices.iter().map(Vec::len).sum::<usize>() as f64;
        vec![self.tower(rows), self.decoder(captions * CAPTION, 0.0, MAX_ROWS)]
    }

    /// The phases of a run of `c` on `train` and `test` questions, if every response has `length` tokens.
    pub fn phases(
        &self,
        c: &RunConfig,
        [train, test]: [u64; 2],
        tower_learns: bool,
        length: u64,
    ) -> Vec<(&'static str, Vec<Load>)> {
        let amounts = batch(c, train, test);
        let prompts = (amounts.steps * amounts.prompts_per_step) as f64;
        // A frozen tower sees each image once, as long as it is not augmented.
        let is_cached = !tower_learns && c.cache.max_mb > 0;
        let unseen = |all: f64, distinct: u64| if is_cached { all.min(distinct as f64) } else { all };
        let taught = amounts.teacher_leases as f64;
        let views = f64::from(c.view.count.max(1));
        let mut labelling = self.labelling(c, [taught, unseen(taught, train)], length);
        labelling.extend(self.sampling(
            taught.min(SPELLED as f64),
            taught.min(SPELLED as f64),
            SHORT_ANSWER,
            SPELLED as u64,
        ));

        let sampled = amounts.training_leases as f64;
        let group = amounts.group_size;
        let mut sampling = self.sampling(sampled * views, sampled * group as f64, length, together(c, group)).to_vec();
        let augmented = if c.view.fixed { unseen(sampled, train) } else { sampled };
        sampling.push(
            self.tower(unseen(sampled, train) * f64::from(taught == 0.0 || !is_cached) + augmented * (views - 1.0)),
        );

        // A backward pass costs one forward pass for the activations, and another for the weights unless only adapters
        // learn.
        let backward = if c.train.lora.rank > 0 { 1.0 } else { 2.0 };
        let scoring = f64::from(c.objective.beta > 0.0) + f64::from(sampled > 0.0 && c.optim.gradient_batches > 1);
        let passes = 1.0 + backward + scoring;
        let seen = if sampled > 0.0 { views } else { 1.0 };
        let predicting = passes * (amounts.steps * amounts.trained_per_step * length) as f64;
        let towers = match is_cached {
            true => prompts * f64::from(sampled == 0.0 && views > 1.0),
            false => prompts * seen * if tower_learns { 3.0 + scoring } else { 1.0 },
        };
        let replayed = amounts.steps as f64 * f64::from(c.replay_rows());
        let training = vec![
            self.tower(towers),
            self.decoder(
                passes * (prompts * seen + replayed) * self.tokens as f64 + predicting,
                predicting,
                self.tokens,
            ),
        ];

        let asked = (amounts.evaluations * test) as f64;
        let responses = 1 + 2 * u64::from(c.eval.samples);
        let mut evaluation =
            self.sampling(asked, asked * responses as f64, length, together(c, responses / 3)).to_vec();
        evaluation.push(self.tower(unseen(asked, test)));
        let all =
            [("labelling", labelling), ("sampling", sampling), ("training", training), ("evaluation", evaluation)];
        all.into_iter().filter(|(_, loads)| loads.iter().any(|(_, operations)| *operations > 0.0)).collect()
    }
}

/// Responses that are decoded at once.
fn together(c: &RunConfig, each: u64) -> u64 {
    u64::from(c.cluster.prompts_per_lease) * each.max(1)
}

/// The fewest and the most tokens that a response is likely to have.
pub(super) fn lengths(c: &RunConfig) -> [u64; 2] {
    let limit = c.rollout.max_new_tokens;
    if !c.data.schema.is_empty() {
        // The limit allows for long texts, and for a token a character.
        return [4, 2].map(|part| u64::from(limit).div_ceil(part));
    }
    [SHORT_ANSWER, if limit <= SHORT_LIMIT && c.vote.extract.whole { SHORT_ANSWER } else { limit.into() }]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Model;
    use quorum_model::Checkpoint;

    #[test]
    fn every_setting_that_costs_time_adds_to_its_phase() {
        let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/smolvlm");
        let model = Model::new(Checkpoint::open(&dir).unwrap().config, false);
        let cost = |phase: &str, set: &str| {
            let set = ["model.path=m", "data.train=d", "recipe=adapt", "run.steps=20", set].map(String::from);
            let config = quorum_core::config::load(None, &set).unwrap();
            let asked = Asked { shapes: &model.shapes, tokens: 50, patches: 16, int8: config.model.int8 };
            let phases = asked.phases(&config, [60, 10], false, 4);
            phases
                .iter()
                .filter(|(name, _)| *name == phase)
                .flat_map(|(_, loads)| loads)
                .map(|load| load.1)
                .sum::<f64>()
        };
        let usual = |phase| cost(phase, "run.seed=1");
        assert_eq!((cost("training", "run.steps=40"), usual("sampling")), (2.0 * usual("training"), 0.0));
        assert_eq!(cost("labelling", "run.steps=40"), usual("labelling"), "each row is labelled once");
        assert!(cost("labelling", "model.int8=true") < usual("labelling"));
        for (phase, set) in [
            ("labelling", "teacher.samples=32"),
            ("labelling", "teacher.views=2"),
            ("training", "cache.max_mb=0"),
            ("training", "view.count=2"),
            ("sampling", "objective.kind=grpo"),
            ("evaluation", "eval.every=5"),
        ] {
            assert!(cost(phase, set) > usual(phase), "{set}");
        }
    }
}
