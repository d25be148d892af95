//! `data.template`: how a question is shown. Column names in braces and nothing else; the chat template is the model's
//! business.
//!
//! The template can refer to any column except the answer, and `{{` is a literal brace. A line whose columns are all
//! empty is left out, and so is a line with `{?COLUMN}` that the question already contains.
//!
//! `data.template` may also be Jinja, in which `{{ content }}` or `{{ content | trim }}` is the question. What follows
//! the question then replaces the suffix, and no other column is shown. Jinja that depends on the row in any other way
//! is refused. Both the template and the system prompt, `template.system`, may be the name of a `.jinja`, `.txt` or
//! `.md` file. A run stores the text, so a later change to the file only gets a warning when you resume.
//!
//! With the default template, `context`, `passage` and `hint` columns go before the question. Options (`choices`,
//! `options`, or columns `A`, `B`, …) follow it as `(A) …`, and after Z as `(27) …`, unless it lists them already. Any
//! other template shows only what it names; `{question}{none}` is the question alone. Images go where the question has
//! `<image>` or `<image_1>`, and otherwise in front of it.

use quorum_core::answer::options::{letter, lettered};
use quorum_core::list_text;

/// A cell that a template shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shown {
    Text(String),
    /// Choices; shown as lines `(A) …`.
    List(Vec<String>),
}

/// A piece of a line.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Literal(String),
    Column(String),
    /// The `?` of `{?name}`: the line is left out if the question contains it.
    UnlessInQuestion,
    /// `{question:trim}`: the question without the white space around it.
    TrimmedQuestion,
}

/// A template, split into lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Template(Vec<Vec<Part>>);

/// A brace without its partner.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the brace at `{at}` {problem}; a column is {{NAME}}, and braces that are text are doubled or in pairs")]
pub struct LoneBrace {
    /// The template from there on, some characters.
    pub at: String,
    pub problem: &'static str,
}

/// Stands for the question's column, whatever its name.
pub const QUESTION: &str = "question";
pub(crate) const TRIMMED_QUESTION: &str = "{question:trim}";

impl Template {
    /// Whether each brace that is not doubled has its partner: one without is most likely a column's name that was not
    /// closed.
    ///
    /// # Errors
    /// Quotes the brace that is alone.
    pub fn check(text: &str) -> Result<(), LoneBrace> {
        let alone = |from: &str, problem| Err(LoneBrace { at: from.chars().take(20).collect(), problem });
        let mut open = Vec::new();
        let mut rest = text;
        while let Some(at) = rest.find(['{', '}']) {
            let from = &rest[at..];
            let doubled = from.starts_with("{{") || from.starts_with("}}");
            if !doubled && from.starts_with('{') {
                open.push(from);
            } else if !doubled && open.pop().is_none() {
                return alone(from, "was never opened");
            }
            rest = &from[if doubled { 2 } else { 1 }..];
        }
        open.first().map_or(Ok(()), |from| alone(from, "is never closed"))
    }

    /// Parses a template. `{name}` is a column if `is_column` accepts it, or if it is a valid column name and not a
    /// LaTeX argument (`\boxed{x}`); so is `{?name}`. `{{` and `}}` are braces; any other brace stands for itself.
    pub fn parse(text: &str, is_column: impl Fn(&str) -> bool) -> Self {
        Self(text.split('\n').map(|line| parse_line(line, &is_column)).collect())
    }

    /// The template that shows exactly this text, braces included.
    pub fn literal(text: &str) -> String {
        text.replace('{', "{{").replace('}', "}}")
    }

    /// Whether it shows no column, so that every record gets the same question.
    pub fn is_fixed(&self) -> bool {
        self.0.iter().flatten().all(|part| matches!(part, Part::Literal(_)))
    }

    /// What a template shows where there are no columns at all.
    pub fn fixed_text(text: &str) -> String {
        Self::parse(text, |_| false).render(|_| None)
    }

    /// Columns it shows beside the question, each once.
    pub fn columns(&self) -> Vec<String> {
        let mut names: Vec<String> = Vec::new();
        for part in self.0.iter().flatten() {
            if let Part::Column(name) = part
                && name != QUESTION
                && !names.contains(name)
            {
                names.push(name.clone());
            }
        }
        names
    }

    /// Whether it shows the column of that name.
    pub fn shows(&self, name: &str) -> bool {
        self.0.iter().flatten().any(|part| match part {
            Part::Column(column) => column == name,
            Part::TrimmedQuestion => name == QUESTION,
            Part::Literal(_) | Part::UnlessInQuestion => false,
        })
    }

    /// The text; `cell` gives the value of a column, `None` if it is empty. A line whose columns are all empty is left
    /// out, and so is a line with `{?name}` that the question already contains.
    pub fn render(&self, cell: impl Fn(&str) -> Option<Shown>) -> String {
        let mut lines = Vec::new();
        for line in &self.0 {
            let mut text = String::new();
            let mut columns = 0;
            let mut filled = 0;
            for part in line {
                match part {
                    Part::Literal(literal) => text.push_str(literal),
                    Part::UnlessInQuestion => {}
                    Part::TrimmedQuestion => {
                        columns += 1;
                        if let Some(question) = cell(QUESTION) {
                            filled += 1;
                            text.push_str(question.to_text().trim());
                        }
                    }
                    Part::Column(name) => {
                        columns += 1;
                        if let Some(shown) = cell(name) {
                            filled += 1;
                            text.push_str(&shown.to_text());
                        }
                    }
                }
            }
            let is_repeated = line.contains(&Part::UnlessInQuestion)
                && cell(QUESTION).is_some_and(|question| contains_but_for_spaces(&question.to_text(), &text));
            if (columns == 0 || filled > 0) && !is_repeated {
                lines.push(text);
            }
        }
        lines.join("\n")
    }
}

impl Shown {
    pub(crate) fn to_text(&self) -> String {
        match self {
            Self::Text(text) => text.clone(),
            Self::List(items) if lettered(items) => items.join("\n"),
            Self::List(items) => {
                let line = |(i, item): (usize, &String)| format!("({}) {item}", letter(i));
                items.iter().enumerate().map(line).collect::<Vec<_>>().join("\n")
            }
        }
    }

    /// Text, unless it is blank; a list if it is one written out, as Python or JSON do.
    pub fn from_text(text: String) -> Option<Self> {
        match list_text::items(&text) {
            Some(items) => (!items.is_empty()).then_some(Self::List(items)),
            None => (!text.trim().is_empty()).then_some(Self::Text(text)),
        }
    }

    /// Choices that are nothing but their letters: what they stand for is in the image.
    pub fn is_bare_letters(&self) -> bool {
        let Self::List(items) = self else { return false };
        !items.is_empty() && items.iter().enumerate().all(|(i, item)| item.trim() == letter(i))
    }

    /// The letter of the choice that equals `answer`, if this is a list that has it.
    pub fn letter_of(&self, answer: &str) -> Option<String> {
        let Self::List(items) = self else { return None };
        items.iter().position(|item| item.trim() == answer.trim()).map(letter)
    }
}

fn contains_but_for_spaces(text: &str, part: &str) -> bool {
    let squeeze = |text: &str| String::from_iter(text.split_whitespace());
    squeeze(text).contains(&squeeze(part))
}

fn parse_line(line: &str, is_column: &impl Fn(&str) -> bool) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut literal = String::new();
    let mut rest = line;
    while let Some(at) = rest.find(['{', '}']) {
        let (before, from) = rest.split_at(at);
        literal.push_str(before);
        let inside = from.strip_prefix('{').and_then(|f| f.split_once('}')).map(|(name, _)| name);
        let name = inside.filter(|n| is_column(n) || is_name(n) && !ends_with_command(before));
        let marked = inside.and_then(|inside| inside.strip_prefix('?')).filter(|n| is_column(n) || is_name(n));
        if from.starts_with("{{") || from.starts_with("}}") {
            literal.push_str(&from[..1]);
            rest = &from[2..];
        } else if let Some(after) = from.strip_prefix(TRIMMED_QUESTION) {
            parts.extend([Part::Literal(std::mem::take(&mut literal)), Part::TrimmedQuestion]);
            rest = after;
        } else if let Some(name) = name {
            parts.push(Part::Literal(std::mem::take(&mut literal)));
            parts.push(Part::Column(name.to_string()));
            rest = &from[name.len() + 2..];
        } else if let Some(name) = marked {
            parts.push(Part::Literal(std::mem::take(&mut literal)));
            parts.extend([Part::UnlessInQuestion, Part::Column(name.to_string())]);
            rest = &from[name.len() + 3..];
        } else {
            literal.push_str(&from[..1]);
            rest = &from[1..];
        }
    }
    literal.push_str(rest);
    parts.push(Part::Literal(literal));
    parts.retain(|p| *p != Part::Literal(String::new()));
    parts
}

/// Whether `name` could be a column name or a list of alternatives: only letters, digits and word separators.
fn is_name(name: &str) -> bool {
    let mut chars = name.chars();
    let letter = |c: char| c.is_alphanumeric() || matches!(c, '_' | ' ' | '-' | '.' | '|' | '[' | ']');
    chars.next().is_some_and(|c| c.is_alphabetic() || c == '_') && chars.all(letter) && !name.ends_with(' ')
}

/// `\boxed`, `\frac`: what follows in braces is its argument.
fn ends_with_command(text: &str) -> bool {
    let name = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    name.len() < text.len() && name.ends_with('\\')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(template: &str, cells: &[(&str, Shown)]) -> String {
        Template::parse(template, |_| false)
            .render(|name| cells.iter().find(|(n, _)| *n == name).map(|(_, s)| s.clone()))
    }

    fn list(items: &[&str]) -> Shown {
        Shown::List(items.iter().map(|s| s.to_string()).collect())
    }

    #[test]
    fn columns_are_filled_in_and_other_braces_stay() {
        let question = ("question", Shown::Text("Why {x}?".into()));
        assert_eq!(render("{question}", std::slice::from_ref(&question)), "Why {x}?");
        assert_eq!(
            render("Q: {question} \\boxed{} {{question}} {1}", &[question]),
            "Q: Why {x}? \\boxed{} {question} {1}"
        );
        let template = Template::parse("{question}\n{choices} {choices} {unit}", |_| false);
        assert_eq!((template.columns(), template.shows(QUESTION)), (vec!["choices".into(), "unit".into()], true));
        assert!(!Template::parse("How many?", |_| false).shows(QUESTION));
        let columns = |text: &str| Template::parse(text, |name| name == "x (1)" || name == "b").columns();
        assert_eq!(
            columns("{question number} {x (1)} {a|b|none} {y (2)} {a, b}"),
            ["question number", "x (1)", "a|b|none"]
        );
        assert_eq!(columns("\\boxed{a} \\frac{b}{ c}"), ["b"], "a column wins over LaTeX");
        assert_eq!(Template::fixed_text("Why {hint}?\nHow many?"), "How many?");
    }

    #[test]
    fn the_question_may_be_trimmed() {
        let question = [("question", Shown::Text(" Why?\n".into()))];
        assert_eq!(render("<{question:trim}|{question}>", &question), "<Why?| Why?\n>");
        assert!(Template::parse("{question:trim}", |_| false).shows(QUESTION));
    }

    #[test]
    fn a_marked_line_is_left_out_if_the_question_has_it() {
        let ask = |template, question: &str| {
            render(template, &[("question", Shown::Text(question.into())), ("choices", list(&["1", "2 "]))])
        };
        assert_eq!(ask("{question}\n{?choices}", "Q (A) 1 (B) 2"), "Q (A) 1 (B) 2");
        assert_eq!(ask("{question}\n{?choices} {?}", "1 or 2?"), "1 or 2?\n(A) 1\n(B) 2  {?}");
        assert_eq!(ask("{question}\n{choices}", "Q (A) 1 (B) 2"), "Q (A) 1 (B) 2\n(A) 1\n(B) 2 ");
    }

    #[test]
    fn a_brace_without_its_partner_is_no_text() {
        for fine in ["", "{question} {{", "\\frac{a}{\nb} }}", "\\boxed{}", "{1}"] {
            assert_eq!(Template::check(fine), Ok(()), "{fine}");
        }
        for (wrong, quoted) in
            [("Q: {question\n{choices}", "{question"), ("question}", "}"), ("\\boxed{\\text{a}}", "{\\text{a}}")]
        {
            let e = Template::check(wrong).unwrap_err().to_string();
            assert!(e.contains(&format!("`{quoted}")), "{wrong}: {e}");
        }
    }

    #[test]
    fn choices_become_letters_and_lines_without_content_go() {
        let q = ("question", Shown::Text("Q".into()));
        let choices = ("choices", list(&["1", "2", "3"]));
        assert_eq!(render("{question}\nUnit: {unit}\n{choices}", &[q.clone(), choices]), "Q\n(A) 1\n(B) 2\n(C) 3");
        assert_eq!(render("{question}\n{choices}", std::slice::from_ref(&q)), "Q");
        assert_eq!(render("{choices}\nend", &[("choices", list(&["A. 5", "B. 7"]))]), "A. 5\nB. 7\nend");
        assert!(list(&["A", "B"]).is_bare_letters());
        assert!(!list(&["A", "C"]).is_bare_letters());
        assert_eq!(list(&["5°", "7°"]).letter_of(" 7° ").as_deref(), Some("B"));
        assert_eq!(list(&["5°", "7°"]).letter_of("9"), None);
    }
}
