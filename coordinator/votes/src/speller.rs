//! How the start model spells answers, found from a few of its free responses, and the tokens of choices in that
//! spelling.
//!
//! Quorum learns the model's format, such as `" Apple."`, from 16 greedy responses. The score of a listed answer is the
//! summed probability of its synonyms in singular and plural, up to the first token that tells it from the other
//! answers. Scores are normalised over the list, and the 64 likeliest are kept. The run warns if the whole list gets
//! under 20% of the model's probability. To score each row's own options, set `teacher.scores` or `eval.scores`.

pub use super::scores::Candidates;
use super::teacher_answer::Response;
use quorum_core::spelling::names::natural;
use quorum_core::spelling::{Fit, Spelling, distinguishing, mode};
use quorum_model::{ModelError, Processor};

/// Number of questions that the start model answers freely.
pub const SPELLED: usize = 16;

/// How a model spells its answers and ends its responses.
pub struct Speller {
    spelling: Spelling,
    /// The token that ends most responses.
    stop: Option<u32>,
    /// How the free responses relate to the choices.
    pub fit: Fit,
}

/// One way in which the model may write a choice.
struct ChoiceSpelling {
    text: String,
    choice: usize,
    /// The index of its name among those of the choice.
    synonym: usize,
    /// The index of its form, such as the plural, among those of the name.
    variant: usize,
}

/// Puts an answer in place of `{}` in `template` (`teacher.caption`).
pub fn fill_caption(template: &str, answer: &str) -> String {
    template.replace("{}", answer)
}

/// The tokens of the caption that `template` (`teacher.caption`) gives an answer.
///
/// # Errors
/// The caption is too long for the model.
pub fn caption(template: &str, answer: &str, processor: &Processor) -> Result<Vec<u32>, ModelError> {
    processor.encode_caption(&fill_caption(template, answer))
}

impl Candidates {
    /// A caption for each name of each choice; `template` has `{}` where the name goes.
    ///
    /// # Errors
    /// A caption is too long for the model.
    pub fn from_captions(
        lists: &[Vec<String>],
        lettered: bool,
        template: &str,
        processor: &Processor,
    ) -> Result<Self, ModelError> {
        let mut prefixes = Vec::new();
        for (choice, names) in lists.iter().enumerate() {
            // An option's letter describes no image.
            let captioned = if lettered && names.len() > 1 { &names[1..] } else { &names[..] };
            for name in captioned {
                prefixes.push((caption(template, name, processor)?, choice));
            }
        }
        Ok(Self { names: lists.iter().map(|names| names[0].clone()).collect(), prefixes, captions: true })
    }
}

impl Speller {
    /// Infers the spelling from free responses, each paired with all names of its question's choices.
    pub fn infer(responses: &[(&Response, Vec<String>)], processor: &Processor) -> Self {
        let texts: Vec<_> = responses.iter().map(|(response, names)| (response.text.as_str(), names.clone())).collect();
        let spelling = Spelling::infer(&texts);

        let finished = responses.iter().map(|(response, _)| response).filter(|response| !response.cut);
        let last_tokens = finished.filter_map(|response| response.tokens.last().copied());
        let stop = match mode(last_tokens) {
            Some((token, _)) => Some(token),
            None => processor.stop_tokens().first().copied(),
        };
        Self { spelling, stop, fit: Fit::measure(&texts) }
    }

    /// The text of the response that gives this name.
    pub fn text(&self, name: &str) -> String {
        self.spelling.spell(&natural(name))
    }

    /// The full response that gives this name, with its tokens.
    ///
    /// # Errors
    /// Tokenisation failed.
    pub fn response(&self, name: &str, processor: &Processor) -> Result<Response, ModelError> {
        let text = self.text(name);
        Ok(Response { sample: 0, tokens: self.tokenise(&text, processor)?, text, is_rewarded: true, cut: false })
    }

    /// The candidates of these lists of synonyms.
    ///
    /// # Errors
    /// Tokenisation failed.
    pub fn candidates(&self, lists: &[Vec<String>], processor: &Processor) -> Result<Candidates, ModelError> {
        let mut spellings = Vec::new();
        for (choice, names) in lists.iter().enumerate() {
            for (synonym, name) in names.iter().enumerate() {
                for (variant, text) in self.spelling.variants(name).into_iter().enumerate() {
                    spellings.push(ChoiceSpelling { text, choice, synonym, variant });
                }
            }
        }
        // A choice's name takes precedence over another choice's synonym or plural with the same tokens.
        spellings.sort_by_key(|spelling| (spelling.variant, spelling.synonym));

        let mut tokenised = Vec::new();
        for spelling in &spellings {
            tokenised.push((self.tokenise(&spelling.text, processor)?, spelling.choice));
        }
        let prefixes = distinguishing(tokenised);
        Ok(Candidates { names: lists.iter().map(|names| names[0].clone()).collect(), prefixes, captions: false })
    }

    fn tokenise(&self, text: &str, processor: &Processor) -> Result<Vec<u32>, ModelError> {
        Ok(processor.encode_response(text)?.into_iter().chain(self.stop).collect())
    }
}
