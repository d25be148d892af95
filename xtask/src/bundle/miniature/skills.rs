//! The second seed model's training tasks: answering, asking, judging and describing. bench/miniature/table.toml uses
//! the same prompts.

use super::task::{Questions, Task};
use crate::bundle::draw::Draw;

/// Share of examples in which a digit is deliberately misread.
/// It is the same for all skills, so that no method has a better teacher.
const CARELESS: f64 = 0.2;

/// A prompt about an image of these digits, and its response.
pub fn example(digits: [u8; 2], draw: &mut Draw) -> (String, String) {
    let seen = misread(digits, CARELESS, draw);
    let task = Task::draw(if draw.below(6) == 0 { Questions::HeldOut } else { Questions::Mixed }, draw);
    let question = task.question();
    let new = another(task, draw);
    // What somebody else has read, whose response is judged.
    let claimed = misread(misread(digits, 0.4, draw), 0.2, draw);
    match draw.below(40) {
        0 => ("Ask.".into(), new.question()),
        1 => (format!("{question} Ask."), new.question()),
        2..5 => ("Quiz.".into(), format!("{}\nAnswer: {}", new.question(), new.response(seen))),
        5 => ("Look.".into(), description(seen)),
        6 => ("Look. Guess.".into(), description(misread(seen, 1.0, draw))),
        7..9 => (format!("Description of the image: {}\n\n{question}", description(seen)), task.response(seen)),
        9..17 => (format!("{} OK?", new.response(claimed)), if claimed == seen { "yes" } else { "no" }.into()),
        17..25 => (format!("{question} {} Score?", task.response(claimed)), judgement(seen, claimed)),
        _ => (question, task.response(seen)),
    }
}

fn misread(mut digits: [u8; 2], rate: f64, draw: &mut Draw) -> [u8; 2] {
    if draw.uniform() < rate {
        let digit = &mut digits[draw.below(2)];
        *digit = (*digit + 1 + draw.below(9) as u8) % 10;
    }
    digits
}

/// A question for another operation, which ends as one.
fn another(than: Task, draw: &mut Draw) -> Task {
    loop {
        let task = Task::draw(Questions::FillIn, draw);
        if task.operation != than.operation && task.question().ends_with('?') {
            return task;
        }
    }
}

fn description([a, b]: [u8; 2]) -> String {
    format!("The digits are {a} and {b}.")
}

/// One point, and two for each digit that was read alike.
fn judgement(seen: [u8; 2], claimed: [u8; 2]) -> String {
    let alike = [0, 1].map(|i| seen[i] == claimed[i]);
    let [left, right] = [0, 1].map(|i| format!("{}{}{}", claimed[i], seen[i], if alike[i] { '+' } else { '-' }));
    format!("{left} {right} Score: {}", 1 + 2 * alike.iter().filter(|same| **same).count())
}
