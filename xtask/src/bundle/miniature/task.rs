//! A question of the miniature: for a result, or for the one of four ranges that it lies in.

use crate::bundle::draw::Draw;
use crate::bundle::questions::{OPERATIONS, Operation};

/// What the seed model knows, and no training set asks.
const HELD_OUT: Operation = Operation::Product;

/// What a set asks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Questions {
    Choice,
    FillIn,
    Mixed,
    HeldOut,
}

#[derive(Clone, Copy)]
pub struct Task {
    pub operation: Operation,
    phrasing: &'static str,
    choice: bool,
}

impl Task {
    pub fn draw(questions: Questions, draw: &mut Draw) -> Self {
        let fitting: Vec<_> =
            OPERATIONS.into_iter().filter(|o| (*o == HELD_OUT) == (questions == Questions::HeldOut)).collect();
        let operation = fitting[draw.below(fitting.len())];
        let phrasing = draw.pick(operation.phrasings()).copied().unwrap_or_default();
        let choice = questions == Questions::Choice || (questions == Questions::Mixed && draw.below(2) == 0);
        Self { operation, phrasing, choice }
    }

    /// About the quartiles of the results, so that no letter is a good guess.
    fn bounds(self) -> [u8; 3] {
        let mut results: Vec<u8> = (0..100).map(|n| self.operation.result(n / 10, n % 10)).collect();
        results.sort_unstable();
        [30, 55, 81].map(|at| results[at])
    }

    pub fn question(self) -> String {
        let [a, b, c] = self.bounds();
        if self.choice { format!("{} A <{a} B <{b} C <{c} D larger", self.phrasing) } else { self.phrasing.to_owned() }
    }

    pub fn answer(self, [a, b]: [u8; 2]) -> String {
        let result = self.operation.result(a, b);
        let range = self.bounds().iter().filter(|bound| **bound <= result).count();
        if self.choice { ["A", "B", "C", "D"][range].to_owned() } else { result.to_string() }
    }

    /// The worked response of someone who reads these digits.
    pub fn response(self, [a, b]: [u8; 2]) -> String {
        format!("{} \\boxed{{{}}}", self.operation.reasoning(a, b, self.operation.result(a, b)), self.answer([a, b]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_letter_is_the_first_that_holds() {
        let task = Task { operation: Operation::Sum, phrasing: "Add.", choice: true };
        assert_eq!(task.question(), "Add. A <7 B <10 C <13 D larger");
        assert_eq!([[3, 3], [3, 4], [6, 6], [6, 7]].map(|digits| task.answer(digits)), ["A", "B", "C", "D"]);
        assert_eq!(task.response([3, 7]), "The digits are 3 and 7. 3 + 7 = 10. \\boxed{C}");
    }
}
