//! Finds the last complete number in a text: `70,000`, `3/4`, `2 1/2`, `1.5\times 10^3`, `5\sqrt{2}`, `25\pi`, `4:35`.
//! Unit exponents, subscripts and digits inside names do not count as numbers.

/// A cursor over the text's bytes.
struct Scan<'t> {
    bytes: &'t [u8],
    at: usize,
}

/// The last number, with its sign.
pub(super) fn last(text: &str) -> Option<&str> {
    let mut scan = Scan { bytes: text.as_bytes(), at: 0 };
    let mut found: Option<(usize, usize)> = None;
    while scan.at < scan.bytes.len() {
        let start = scan.at;
        if scan.skip_name() {
            continue;
        }
        if scan.number() {
            found = Some((start, scan.at));
        } else {
            scan.at = start + 1;
        }
    }
    let (start, end) = found?;
    text.get(start..end)
}

impl Scan<'_> {
    fn byte(&self, ahead: usize) -> Option<u8> {
        self.bytes.get(self.at + ahead).copied()
    }

    fn digits(&self, from: usize) -> usize {
        self.bytes.get(from..).map_or(0, |b| b.iter().take_while(|b| b.is_ascii_digit()).count())
    }

    /// Skips letters and their attached digits, subscripts and exponents (`H2O`, `x_1`, `cm^{2}`).
    /// Commands that can form a number are left to `number`.
    fn skip_name(&mut self) -> bool {
        let start = self.at;
        if self.byte(0) == Some(b'\\') {
            if self.command().is_some() {
                return false;
            }
            self.at += 1;
        }
        let letters = self.bytes[self.at..].iter().take_while(|b| b.is_ascii_alphabetic()).count();
        if letters == 0 {
            self.at = start;
            return false;
        }
        self.at += letters;
        loop {
            let marked = usize::from(matches!(self.byte(0), Some(b'_' | b'^')));
            let braced = usize::from(marked == 1 && self.byte(1) == Some(b'{'));
            let sign = usize::from(marked == 1 && self.byte(1 + braced) == Some(b'-'));
            let n = self.digits(self.at + marked + braced + sign);
            if n == 0 {
                return true;
            }
            self.at += marked + braced + sign + n + usize::from(braced == 1);
            self.at +=
                self.bytes[self.at.min(self.bytes.len())..].iter().take_while(|b| b.is_ascii_alphabetic()).count();
        }
    }

    /// Length of the command at the cursor, if it can start a number.
    fn command(&self) -> Option<usize> {
        let rest = &self.bytes[self.at..];
        [&b"\\frac"[..], b"\\dfrac", b"\\tfrac", b"\\sqrt"].into_iter().find(|c| rest.starts_with(c)).map(<[u8]>::len)
    }

    /// Consumes a number at the cursor, and returns whether there was one.
    fn number(&mut self) -> bool {
        let start = self.at;
        if self.byte(0) == Some(b'-') {
            let before = start.checked_sub(1).map(|i| self.bytes[i]);
            if before.is_some_and(|b| b.is_ascii_alphanumeric() || matches!(b, b')' | b'}' | b'-')) {
                return false;
            }
            self.at += 1;
            if self.byte(0) == Some(b' ') {
                self.at = start;
                return false;
            }
        }
        if self.byte(0) == Some(b'\\') {
            return self.command_number() || {
                self.at = start;
                false
            };
        }
        let point = usize::from(self.byte(0) == Some(b'.'));
        let n = self.digits(self.at + point);
        if n == 0 {
            self.at = start;
            return false;
        }
        self.at += point + n;
        if point == 0 {
            self.groups(n);
            self.fraction_digits();
        }
        self.tail();
        true
    }

    /// `,ddd` groups.
    fn groups(&mut self, first: usize) {
        if first > 3 {
            return;
        }
        while self.byte(0) == Some(b',') && self.digits(self.at + 1) == 3 {
            self.at += 4;
        }
    }

    fn fraction_digits(&mut self) {
        let n = if self.byte(0) == Some(b'.') { self.digits(self.at + 1) } else { 0 };
        self.at += if n > 0 { n + 1 } else { 0 };
    }

    /// Consumes a number's optional suffixes: an exponent, a denominator, a fraction after a space, a power of ten, a
    /// root.
    fn tail(&mut self) {
        if matches!(self.byte(0), Some(b'e' | b'E')) {
            let sign = usize::from(matches!(self.byte(1), Some(b'-' | b'+')));
            let n = self.digits(self.at + 1 + sign);
            self.at += if n > 0 { 1 + sign + n } else { 0 };
        }
        self.power();
        self.colons();
        self.pi();
        self.denominator();
        // ` 1/2` of a mixed number.
        let n = if self.byte(0) == Some(b' ') { self.digits(self.at + 1) } else { 0 };
        if n > 0 && self.byte(1 + n) == Some(b'/') && self.digits(self.at + n + 2) > 0 {
            self.at += n + 2 + self.digits(self.at + n + 2);
        }
        let start = self.at;
        for times in
            [&b"\\times"[..], b" \\times", b"\\cdot", b" \\cdot", b" x", b"*", b" * ", b"\xc3\x97", b" \xc3\x97"]
        {
            if self.bytes[self.at..].starts_with(times) {
                self.at += times.len();
                self.at += usize::from(self.byte(0) == Some(b' '));
                if self.bytes[self.at..].starts_with(b"10^") {
                    self.at += 2;
                    self.power();
                    return;
                }
                self.at = start;
            }
        }
        self.command_number();
    }

    fn power(&mut self) {
        if self.byte(0) != Some(b'^') {
            return;
        }
        let braced = usize::from(self.byte(1) == Some(b'{'));
        let sign = usize::from(self.byte(1 + braced) == Some(b'-'));
        let n = self.digits(self.at + 1 + braced + sign);
        let closes = braced == 0 || self.byte(1 + braced + sign + n) == Some(b'}');
        if n > 0 && closes {
            self.at += 1 + 2 * braced + sign + n;
        }
    }

    /// Consumes the rest of a time or a ratio.
    fn colons(&mut self) {
        while self.byte(0) == Some(b':') && self.digits(self.at + 1) > 0 {
            self.at += 1 + self.digits(self.at + 1);
        }
    }

    fn pi(&mut self) {
        let stands = |sign: &&str| self.bytes[self.at..].starts_with(sign.as_bytes());
        self.at += ["\\pi", " \\pi", "π"].into_iter().find(stands).map_or(0, str::len);
    }

    fn denominator(&mut self) {
        let n = if self.byte(0) == Some(b'/') { self.digits(self.at + 1) } else { 0 };
        if n > 0 {
            self.at += n + 1;
            self.fraction_digits();
        }
    }

    /// `\frac{3}{4}`, `\frac34`, `\sqrt{2}` with digits alone as arguments.
    fn command_number(&mut self) -> bool {
        let Some(len) = self.command() else { return false };
        let arguments = if self.bytes[self.at..].starts_with(b"\\sqrt") { 1 } else { 2 };
        let mut at = self.at + len;
        for _ in 0..arguments {
            let braced = usize::from(self.bytes.get(at) == Some(&b'{'));
            let n = self.digits(at + braced);
            let n = if braced == 1 { n } else { n.min(1) };
            if n == 0 || (braced == 1 && self.bytes.get(at + 1 + n) != Some(&b'}')) {
                return false;
            }
            at += n + 2 * braced;
        }
        self.at = at;
        true
    }
}
