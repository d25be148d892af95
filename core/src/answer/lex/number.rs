//! Number literals: digits with a decimal point, an exponent and thousands separators.

use super::{Lexer, TokenKind};

impl Lexer {
    pub(super) fn number(&mut self, text: bool) {
        let mut n = String::new();
        self.digits(&mut n);
        if !self.lakhs(&mut n) {
            self.thousands(&mut n);
        }
        if self.peek(0) == Some('.') && !n.contains('.') {
            if self.peek(1).is_some_and(|c| c.is_ascii_digit()) {
                n.push('.');
                self.at += 1;
                self.digits(&mut n);
                self.pointed_thousands(&mut n);
            } else if self.peek(1).is_none_or(|c| c != '.') {
                // A point at the end of a number: `24.`
                self.at += 1;
                n.push('.');
            }
        }
        let sign = usize::from(matches!(self.peek(1), Some('+' | '-')));
        if matches!(self.peek(0), Some('e' | 'E')) && self.peek(1 + sign).is_some_and(|c| c.is_ascii_digit()) {
            n.extend(&self.chars[self.at..=self.at + sign]);
            self.at += 1 + sign;
            self.digits(&mut n);
        }
        self.push(TokenKind::Num(n), text);
    }

    fn digits(&mut self, into: &mut String) {
        while let Some(c) = self.peek(0).filter(char::is_ascii_digit) {
            into.push(c);
            self.at += 1;
        }
    }

    /// Reads European grouping, as in `1.250.000`. With more than one point, the points must be thousands separators.
    fn pointed_thousands(&mut self, n: &mut String) {
        let grouped = |g: &str| g.len() == 3 && g.bytes().all(|b| b.is_ascii_digit());
        let Some((whole, part)) = n.split_once('.').filter(|(w, p)| (1..=3).contains(&w.len()) && grouped(p)) else {
            return;
        };
        let mut digits = format!("{whole}{part}");
        let mut at = self.at;
        while let Some(group) = self.chars.get(at..at + 4)
            && group[0] == '.'
            && group[1..].iter().all(char::is_ascii_digit)
            && digits.len() < 40
        {
            digits.extend(&group[1..]);
            at += 4;
        }
        if at > self.at && !self.chars.get(at).is_some_and(|c| c.is_ascii_digit() || *c == '.') {
            *n = digits;
            self.at = at;
        }
    }

    /// Reads Indian grouping, as in `12,34,567`: pairs of digits, then a final three.
    fn lakhs(&mut self, n: &mut String) -> bool {
        if self.bracketed || !(1..=2).contains(&n.len()) {
            return false;
        }
        let mut at = self.at;
        let mut digits = String::new();
        loop {
            let Some(',') = self.chars.get(at) else { return false };
            let group: String = self.chars[at + 1..].iter().take_while(|c| c.is_ascii_digit()).take(4).collect();
            at += 1 + group.len();
            match group.len() {
                2 if digits.len() < 20 => digits.push_str(&group),
                3 if !digits.is_empty() && self.chars.get(at) != Some(&',') => {
                    n.push_str(&digits);
                    n.push_str(&group);
                    self.at = at;
                    return true;
                }
                _ => return false,
            }
        }
    }

    /// Consumes `,ddd` groups (also `{,}ddd` and `,\!ddd`) if they form a correctly grouped number with the digits in
    /// `n`.
    fn thousands(&mut self, n: &mut String) {
        if n.is_empty() || n.len() > 3 {
            return;
        }
        let mut at = self.at;
        let mut groups = String::new();
        let mut sure = !self.bracketed;
        loop {
            let rest: String = self.chars[at..].iter().take(8).collect();
            let Some(mark) = ["{,}", ",\\!\\!", ",\\!", "\\!,\\!", ","].into_iter().find(|m| rest.starts_with(m))
            else {
                break;
            };
            let from = at + mark.len();
            let digits =
                self.chars[from.min(self.chars.len())..].iter().take(4).take_while(|c| c.is_ascii_digit()).count();
            if digits != 3 {
                // `1,00` and `1,000,00` are lists, not numbers.
                if digits > 0 && mark == "," {
                    return;
                }
                break;
            }
            sure |= mark != "," || self.chars[from] == '0';
            groups.extend(&self.chars[from..from + 3]);
            at = from + 3;
            if groups.len() > 60 {
                return;
            }
        }
        if sure {
            n.push_str(&groups);
            self.at = at;
        }
    }
}
