//! How the start model spells answers, found from a few of its free responses, and the tokens of choices in that
//! spelling.

pub use super::scores::Candidates;
use super::teacher_answer::Response;
use quorum_core::config::DataSection;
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
    /// Whether names are given in natural words.
    natural: bool,
    /// How the free responses relate to the choices.
    pub fit: Fit,
}

/// The tokens of the caption that `template` (`teacher.caption`) gives an answer.
///
/// # Errors
/// The caption is too long for the model.
pub fn caption(template: &str, answer: &str, processor: &Processor) -> Result<Vec<u32>, ModelError> {
    processor.encode_caption(&template.replace("{}", answer))
}

impl Candidates {
    /// A caption for each name of each choice; `template` has `{}` where the name goes.
    ///
    /// # Errors
    /// A caption is too long for the model.
    pub fn of_captions(
        lists: &[Vec<String>],
        lettered: bool,
        template: &str,
        processor: &Processor,
    ) -> Result<Self, ModelError> {
        let mut prefixes = Vec::new();
        for (choice, names) in lists.iter().enumerate() {
            // An option's letter describes no image.
            for name in &names[usize::from(lettered && names.len() > 1)..] {
                prefixes.push((caption(template, name, processor)?, choice));
            }
        }
        Ok(Self { names: lists.iter().map(|names| names[0].clone()).collect(), prefixes, captions: true })
    }
}

impl Speller {
    /// Infers the spelling from free responses, each paired with all names of its question's choices.
    pub fn of(responses: &[(&Response, Vec<String>)], processor: &Processor) -> Self {
        Self::by(&DataSection::default(), responses, processor)
    }

    /// As [`Self::of`], by a run's `data.rules`.
    pub fn by(data: &DataSection, responses: &[(&Response, Vec<String>)], processor: &Processor) -> Self {
        let texts: Vec<_> = responses.iter().map(|(response, names)| (response.text.as_str(), names.clone())).collect();
        let ends = responses.iter().filter(|(response, _)| !response.cut).filter_map(|(r, _)| r.tokens.last().copied());
        let stop = mode(ends).map(|(token, _)| token).or(processor.stop_tokens().first().copied());
        let natural = data.speaks_choices();
        let spelling = if natural { Spelling::infer(&texts) } else { Spelling::infer_any_frame(&texts) };
        Self { spelling, stop, natural, fit: Fit::of(&texts) }
    }

    /// The text of the response that gives this name.
    pub fn text(&self, name: &str) -> String {
        if self.natural { self.spelling.spell(&natural(name)) } else { self.spelling.spell(name) }
    }

    /// The full response that gives this name, with its tokens.
    ///
    /// # Errors
    /// Tokenisation failed.
    pub fn response(&self, name: &str, processor: &Processor) -> Result<Response, ModelError> {
        let text = self.text(name);
        Ok(Response { sample: 0, tokens: self.tokens(&text, processor)?, text, paid: true, cut: false })
    }

    /// The candidates of these lists of synonyms.
    ///
    /// # Errors
    /// Tokenisation failed.
    pub fn candidates(&self, lists: &[Vec<String>], processor: &Processor) -> Result<Candidates, ModelError> {
        let mut spellings = Vec::new();
        for (choice, names) in lists.iter().enumerate() {
            for (synonym, name) in names.iter().enumerate() {
                let variants = self.spelling.variants(name).into_iter().enumerate();
                spellings.extend(variants.map(|(variant, text)| ((variant, synonym), text, choice)));
            }
        }
        // A choice's name takes precedence over another choice's synonym or plural with the same tokens.
        spellings.sort_by_key(|(precedence, ..)| *precedence);
        let tokens = spellings.iter().map(|(_, text, choice)| Ok((self.tokens(text, processor)?, *choice)));
        let prefixes = distinguishing(tokens.collect::<Result<Vec<_>, ModelError>>()?);
        Ok(Candidates { names: lists.iter().map(|names| names[0].clone()).collect(), prefixes, captions: false })
    }

    fn tokens(&self, text: &str, processor: &Processor) -> Result<Vec<u32>, ModelError> {
        Ok(processor.encode_text(text)?.into_iter().chain(self.stop).collect())
    }
}
