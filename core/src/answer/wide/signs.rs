//! Converts Unicode symbols to LaTeX.

/// Converts character by character. Only roots, exponents and subscripts look ahead.
pub(super) fn rewritten(s: &str) -> String {
    if s.is_ascii() {
        return s.replace('~', " ");
    }
    let mut out = String::with_capacity(s.len() + 8);
    let mut chars = s.chars().peekable();
    // The closing character for each open bracket. A root's bracket has become a brace.
    let mut closers = Vec::new();
    while let Some(c) = chars.next() {
        if let Some(first) = raised(c) {
            out.push_str("^{");
            out.push(first);
            out.extend(std::iter::from_fn(|| chars.next_if(|c| raised(*c).is_some()).and_then(raised)));
            out.push('}');
        } else if let Some(first) = lowered(c) {
            out.push_str("_{");
            out.push(first);
            out.extend(std::iter::from_fn(|| chars.next_if(|c| lowered(*c).is_some()).and_then(lowered)));
            out.push('}');
        } else if let Some(latex) = sign(c) {
            out.push_str(latex);
        } else {
            match c {
                '！'..='～' => out.extend(char::from_u32(c as u32 - 0xFEE0)),
                '√' | '∛' => {
                    out.push_str(if c == '√' { "\\sqrt{" } else { "\\sqrt[3]{" });
                    while chars.next_if_eq(&' ').is_some() {}
                    match chars.next_if_eq(&'(') {
                        Some(_) => closers.push('}'),
                        None => radicand(&mut chars, &mut out),
                    }
                }
                '(' => {
                    closers.push(')');
                    out.push(c);
                }
                ')' => out.push(closers.pop().unwrap_or(c)),
                c => out.push(c),
            }
        }
    }
    out
}

/// Copies the operand of a root sign: digits, one letter, or a braced group.
fn radicand(chars: &mut std::iter::Peekable<std::str::Chars<'_>>, out: &mut String) {
    let digit = |c: &char| c.is_ascii_digit() || *c == '.';
    match chars.peek() {
        Some(c) if digit(c) => out.extend(std::iter::from_fn(|| chars.next_if(digit))),
        Some('{') => {
            chars.next();
            return;
        }
        Some(c) if c.is_alphabetic() => out.extend(chars.next()),
        _ => {}
    }
    out.push('}');
}

fn raised(c: char) -> Option<char> {
    Some(match c {
        '⁰' => '0',
        '¹' => '1',
        '²' => '2',
        '³' => '3',
        '⁴'..='⁹' => char::from_u32(c as u32 - '⁴' as u32 + '4' as u32)?,
        '⁻' => '-',
        '⁺' => '+',
        'ⁿ' => 'n',
        'ˣ' => 'x',
        _ => return None,
    })
}

fn lowered(c: char) -> Option<char> {
    match c {
        '₀'..='₉' => char::from_u32(c as u32 - '₀' as u32 + '0' as u32),
        'ₙ' => Some('n'),
        _ => None,
    }
}

fn sign(c: char) -> Option<&'static str> {
    Some(match c {
        '。' => ".",
        '、' => ",",
        '–' | '—' | '‒' | '‐' | '‑' | '―' | '－' => "-",
        '·' | '⋅' | '∙' => "\\cdot ",
        '∞' => "\\infty ",
        '°' | 'º' | '˚' => "^\\circ ",
        '℃' => "^\\circ C",
        '℉' => "^\\circ F",
        '½' => "\\frac{1}{2}",
        '⅓' => "\\frac{1}{3}",
        '⅔' => "\\frac{2}{3}",
        '¼' => "\\frac{1}{4}",
        '¾' => "\\frac{3}{4}",
        '⅕' => "\\frac{1}{5}",
        '⅖' => "\\frac{2}{5}",
        '⅗' => "\\frac{3}{5}",
        '⅘' => "\\frac{4}{5}",
        '⅙' => "\\frac{1}{6}",
        '⅚' => "\\frac{5}{6}",
        '⅛' => "\\frac{1}{8}",
        '⅜' => "\\frac{3}{8}",
        '⅝' => "\\frac{5}{8}",
        '⅞' => "\\frac{7}{8}",
        '“' | '”' | '「' | '」' | '『' | '』' => "\"",
        '‘' | '’' => "'",
        '€' | '£' | '¥' | '₹' | '￥' | '＄' => "",
        '～' | '~' | '\u{a0}' | '\u{202f}' | '\u{2009}' | '\u{3000}' | '\u{200b}' => " ",
        '…' | '⋯' => "\\ldots ",
        'ℝ' => "\\mathbb{R}",
        'ℤ' => "\\mathbb{Z}",
        'ℕ' => "\\mathbb{N}",
        '⟨' | '〈' => "\\langle ",
        '⟩' | '〉' => "\\rangle ",
        '【' => "[",
        '】' => "]",
        '∶' | '︰' => ":",
        '△' | '▲' => "\\triangle ",
        'Ω' | '\u{2126}' => "\\Omega ",
        '∧' => "\\land ",
        '∨' => "\\lor ",
        '∖' => "\\setminus ",
        '⇒' | '→' => "\\to ",
        _ => return None,
    })
}
