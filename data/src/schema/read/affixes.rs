//! Accounts for what stands before and after the digits of a number. Each part is a sign, a currency, a unit or a
//! label, or else the number is not read. Pure.

use super::chars::{Token, fold, fold_words, is_currency_sign, is_in, list_words, runs_together, split_tokens};
use super::locale::ALL_SCALES;
use super::{Context, Notation};
use iso_currency::{Country, Currency};
use std::collections::HashSet;

/// Currencies that are written in letters, beside their ISO codes.
const CURRENCIES: &str = "r p q rs rp rm kr kn km kc ft zl zł lei lv tl ls lt fr sfr dm bs gs ksh tsh ush sh tk br dh da dt \
                          kz rmb nt ntd fcfa cfa cfpf rd ar le nu rf db esc dkr nkr skr kshs dhs euro euros dollar \
                          dollars yen won yuan rupees pesos francs руб р грн лв ден дин сом тг so'm din den rub ман \
                          ብር नेरू රු ரூ రూ leke щд 円 元 圓 圆 원 đ d บาท रु रू دإ رس دك دب رع رق جم دم دت دج دا دع لل ريال درهم دينار ریال تومان";
/// Currencies without coins, beside the ISO codes that have no decimals.
const COINLESS: &str = "₩ ₫ ₲ 円 원 đ rp idr yen won";
/// These stand for the yen, which has no coins, or for the yuan, which has a decimal point.
const YEN_OR_YUAN: &str = "¥ 元 圓 圆";
/// Units that may touch the digits. Any other letter there may be a misread digit.
const UNITS: &str = "g kg KG Kg mg t lb lbs LB LBS oz OZ ml mL ML cl dl L gal mm cm m km MM CM KM ft in mi h hr hrs min \
                     s ms sec d x pc pcs PCS st nd rd th V W kW kWh Wh mA mAh Hz kHz MHz GHz MB GB TB kcal kJ cal mph \
                     ppm px pt ha kV hp pk pkg pkt bx ctn yr yrs wk wks mth mths pp pg pgs tbsp tsp kph kmh rpm bpm \
                     dpi º ª";
/// Scales that locale data lacks: those of finance, of everyday speech and of a currency's smaller coins.
const SCALES: &str = "k m b mm mn bn tn mil mill mio mln mrd bil bln thou grand hundred hundreds thousands millions \
                      billions dozen dozens lakh lakhs lac lacs crore crores dutzend trn mds mdr ths тр ngan tsd teur keur meur kusd musd ksek msek \
                      tkr mkr knok mnok tchf tdkk cent cents ct cts c p pence sen paise centimes centavos groszy коп \
                      十 百 千 萬 万 億 亿 兆 角 分 십 백";
/// Words that change a number's sign, make it a bound, or add to it.
const CHANGES: &str = "minus negative neg credit debit cr dr soll haben gutschrift refund ab bis unter uber \
                       mindestens hochstens desde hasta oltre vanaf от до mehr weniger eksi سالب \
                       ติดลบ 마이너스 零下 小于 大于 少于 低于 高于 超过 moins menos meno минус マイナス 负 負 less more fewer over under \
                       above below than least most up between from to or not maybe perhaps half quarter third point \
                       one two three four five six seven eight nine ten twenty thirty forty fifty sixty seventy \
                       eighty ninety 以上 以下 未満 半 이상 이하";
/// Those that are a sign even before a colon, where `Credit` may only name a way to pay.
const MINUS_WORDS: &str = "minus negative neg moins menos meno eksi минус マイナス";
/// Directions that make a latitude or a longitude negative.
const NEGATIVE_DIRECTIONS: &str = "s w o south west sud sur sul ouest oeste ovest zuid юш зд 南緯 南纬 西経 西经";
/// Words that leave a number of degrees as it is.
const AFTER_DEGREES: &str = "c f n e celsius fahrenheit north east";
/// The last word of a sentence before its number.
const FRAMES: &str = "is are was were be reads shows says has have contains costs see of about around approx \
                      approximately ca circa exactly ist sind betragt est es";
/// Words that only name a number.
const LABELS: &str = "total subtotal sub grand amount sum price cost due paid balance net gross tax vat tip qty quantity \
                      count number no nr num x value answer summe gesamt betrag totale totaal montant importe итого";
/// What may follow a whole amount in place of its decimals.
const CLOSERS: [&str; 9] = [".--", ",--", ".-", ",-", ".—", ",—", ":-", "/-", "/="];
/// Markup, quotation marks and the like, which say nothing about the value.
const HARMLESS: &str = "*\"'`“”„«»[].,;:!|";

const SCALE: &str = "a word or letter beside it may be a scale, such as millions or cents";
const LETTER: &str = "a letter touches its digits";
const SIGN: &str = "its sign is unclear";
const REMARK: &str = "the words or signs around it may change its value";

#[derive(Default)]
pub(super) struct Affixes {
    pub is_negative: bool,
    /// Whether a dash stands in place of its decimals, as in `1.200,-`.
    pub is_closed: bool,
    /// The decimal separators that amounts in its currency hardly ever have.
    pub unlikely_marks: &'static [Notation],
    /// Whether its unit is a scale in some language, as the `m` of `12 m` is.
    pub may_be_scaled: bool,
    /// Whether a word beside it is not known, and is taken for a unit or a label.
    pub has_unknown_word: bool,
    /// Whether its minus sign is a triangle, and nothing shows that the text is Japanese.
    pub may_be_rise: bool,
}

/// What has been found around a number so far.
#[derive(Default)]
struct Found {
    affixes: Affixes,
    minus_signs: u32,
    /// A dash after the digits, which is a minus sign unless it closes an amount of yen.
    has_trailing_dash: bool,
    has_opening_bracket: bool,
    has_closing_bracket: bool,
    has_currency: bool,
    /// The number of words that are no currency.
    words: usize,
}

/// `has_decimals` says whether the digits have decimals however they are read.
pub(super) fn read_affixes(
    before: &str,
    after: &str,
    has_decimals: bool,
    context: &Context,
) -> Result<Affixes, &'static str> {
    let mut found = Found::default();
    let closer = CLOSERS.iter().find(|closer| after.starts_with(**closer));
    found.read_suffix(&split_tokens(&after[closer.map_or(0, |closer| closer.len())..]), context)?;
    found.read_prefix(&split_tokens(before), has_decimals, context)?;
    found.check_signs_in_words(before, after, context)?;
    found.check_triangle(before, after, has_decimals, context)?;

    let is_bracketed = found.has_opening_bracket && found.has_closing_bracket;
    let closes_yen = before.contains('¥') || after.contains("円-");
    let is_trailing_minus = found.has_trailing_dash && !closes_yen;
    let signs = found.minus_signs + u32::from(is_bracketed) + u32::from(is_trailing_minus);
    let has_odd_brackets = found.has_opening_bracket != found.has_closing_bracket || is_bracketed && found.words > 0;
    if signs > 1 || has_odd_brackets {
        return Err(SIGN);
    }
    if found.affixes.may_be_scaled && found.has_currency {
        return Err(SCALE);
    }
    Ok(Affixes { is_negative: signs == 1, is_closed: closer.is_some(), ..found.affixes })
}

impl Found {
    /// Looks for a sign in the words that a colon, a degree sign or a currency parts from the number.
    fn check_signs_in_words(&mut self, before: &str, after: &str, context: &Context) -> Result<(), &'static str> {
        let leading = list_words(before).pop().filter(|word| !context.has_word(word));
        let following = list_words(after);
        if let Some(word) = &leading {
            if is_in(MINUS_WORDS, word) {
                return Err(SIGN);
            }
            self.affixes.has_unknown_word |= is_change(word);
        }
        if let Some((_, rest)) = after.split_once(['°', 'º']) {
            let words = list_words(rest);
            if leading.iter().chain(&words).any(|word| is_in(NEGATIVE_DIRECTIONS, word)) {
                return Err(SIGN);
            }
            self.affixes.has_unknown_word |= words.first().is_some_and(|word| !is_in(AFTER_DEGREES, word));
        }
        // German banks mark a debit so, and some tills a rate of tax.
        self.affixes.has_unknown_word |= self.has_currency && following.last().is_some_and(|word| word == "s");
        Ok(())
    }

    /// Outside Japanese accounts, a triangle marks the rise of a price or a rate.
    fn check_triangle(
        &mut self,
        before: &str,
        after: &str,
        has_decimals: bool,
        context: &Context,
    ) -> Result<(), &'static str> {
        let is_japanese = context.locale.is_some_and(|locale| locale.name.to_lowercase().starts_with("ja"));
        let is_in_yen = ["¥", "円", "JPY"].iter().any(|yen| before.contains(yen) || after.contains(yen));
        if !before.contains(['▲', '△']) || is_japanese || is_in_yen {
            return Ok(());
        }
        if has_decimals || self.has_currency || after.contains('%') {
            return Err("its triangle may mark a rise; if it is a minus sign, give --locale ja-JP");
        }
        self.affixes.may_be_rise = true;
        Ok(())
    }

    fn add_currency(&mut self, written: &str) -> Result<(), &'static str> {
        if written == "¢" {
            return Err(SCALE);
        }
        let has_no_coins = Currency::from_code(written).is_some_and(|currency| currency.exponent() == Some(0));
        if has_no_coins || is_in(COINLESS, &fold(written)) {
            self.affixes.unlikely_marks = &[Notation::DecimalPoint, Notation::DecimalComma];
        } else if is_in(YEN_OR_YUAN, written) {
            self.affixes.unlikely_marks = &[Notation::DecimalComma];
        }
        self.has_currency = true;
        Ok(())
    }

    fn read_suffix(&mut self, tokens: &[Token], context: &Context) -> Result<(), &'static str> {
        let mut open_brackets = 0;
        for (at, &token) in tokens.iter().enumerate() {
            let previous = at.checked_sub(1).map(|at| tokens[at]);
            let has_words_after = tokens[at + 1..].iter().any(is_plain_word);
            match token {
                Token::Space => {}
                // As in `12US$`, but not in `12M€`.
                Token::Word(word) if is_country_of_sign(word, tokens.get(at + 1)) => {}
                Token::Word("US" | "CA" | "AU") if self.has_currency => {}
                // A longitude or a latitude.
                Token::Word("W" | "S" | "O") if tokens[..at].contains(&Token::Sign('°')) => return Err(SIGN),
                Token::Word(word) if self.may_scale_currency(word, &tokens[at + 1..]) => return Err(SCALE),
                Token::Word(word) => self.read_following_word(word, at == 0, context)?,
                Token::Sign(sign) if is_currency_sign(sign) => self.add_currency(&sign.to_string())?,
                Token::Sign('-') if at == 0 && is_tax_flag(&tokens[1..]) => {
                    return Err(SIGN);
                }
                // As in `5-star`, `12 US-Dollar` and `12.50 - paid in cash`.
                Token::Sign('-')
                    if matches!(previous, Some(Token::Word(_)))
                        && matches!(tokens.get(at + 1), Some(Token::Word(_))) => {}
                Token::Sign('-') if tokens.get(at + 1).is_some_and(is_plain_word) => {}
                Token::Sign('-' | '+') if previous == Some(Token::Space) && has_words_after => {}
                Token::Sign('-') if previous == Some(Token::Space) || self.has_trailing_dash || self.words > 0 => {
                    return Err(SIGN);
                }
                Token::Sign('-') => self.has_trailing_dash = true,
                Token::Sign('(') => open_brackets += 1,
                Token::Sign(')') if open_brackets > 0 => open_brackets -= 1,
                Token::Sign(')') => self.has_closing_bracket = true,
                Token::Sign('²' | '³') if matches!(previous, Some(Token::Word(_))) => {}
                // Dots may stand for digits that were cut off.
                Token::Sign('.') if previous == Some(token) => return Err(REMARK),
                Token::Sign('°') => self.words += 1,
                Token::Sign(sign) if HARMLESS.contains(sign) || "%٪‰′″/×。׳".contains(sign) => {}
                Token::Sign(_) => return Err(REMARK),
            }
        }
        Ok(())
    }

    /// Whether a short word stands between the number and its currency, as in `5 Mds €` and `5 mdkr`.
    fn may_scale_currency(&self, word: &str, after: &[Token]) -> bool {
        let folded = fold(word);
        let is_known = is_currency(word) || is_in(UNITS, word) || is_in(LABELS, &folded) || is_in("in en de", &folded);
        if is_known || is_long(&folded) || self.words > 0 || self.has_currency {
            return false;
        }
        let precedes_currency = match after.iter().find(|token| !matches!(token, Token::Space | Token::Sign('.' | '׳')))
        {
            Some(Token::Sign(sign)) => is_currency_sign(*sign),
            Some(Token::Word(next)) => is_currency(next),
            _ => false,
        };
        let has_scale = |scale: &str| folded.strip_prefix(scale).is_some_and(|rest| is_in("kr dh eur usd zl", rest));
        precedes_currency && word.parse::<Country>().is_err() || ["k", "m", "md"].into_iter().any(has_scale)
    }

    fn read_following_word(&mut self, word: &str, touches: bool, context: &Context) -> Result<(), &'static str> {
        let folded = fold(word);
        // Banks mark a debit so.
        let is_debit = matches!(word, "D" | "DB");
        let is_asked_for = is_in("refund gutschrift", &folded) && context.has_word(&folded);
        if is_debit || is_change(&folded) && !is_asked_for && !(self.words > 0 && is_in("from to up over", &folded)) {
            return Err(REMARK);
        }
        let is_litre = word == "l" && !touches;
        let is_unit = is_in(UNITS, word) || is_litre;
        let is_next = self.words == 0;
        let local_scales = context.locale.map(|locale| &locale.scales);
        let is_scale =
            is_scale_anywhere(&folded) || local_scales.is_some_and(|scales| has_word(&scales.after, &folded));
        // In Danish, `12 t` is twelve thousand.
        let is_local_scale = local_scales.is_some_and(|scales| touches || scales.spaced.contains(word));
        if is_scale && is_next && is_unit && !is_local_scale {
            self.affixes.may_be_scaled = true;
        } else if is_scale && (is_next || is_long(&folded) || self.words == 1 && folded.len() > 3) {
            return Err(SCALE);
        } else if is_currency(word) && !is_unit && (!touches || folded.len() > 1) {
            return self.add_currency(word);
        } else if touches && !is_unit && is_suspect(word) || is_next && word.chars().all(|c| "Oo".contains(c)) {
            return Err(LETTER);
        } else if is_next && !is_unit && !self.has_currency && !is_in(LABELS, &folded) && !context.has_word(&folded) {
            self.affixes.has_unknown_word = true;
        }
        self.words += 1;
        Ok(())
    }

    /// Reads from the number outwards: first its sign and currency, and then any words before them.
    fn read_prefix(&mut self, tokens: &[Token], has_decimals: bool, context: &Context) -> Result<(), &'static str> {
        for (at, &token) in tokens.iter().enumerate().rev() {
            let inner = tokens.get(at + 1).copied();
            match token {
                Token::Space => {}
                Token::Sign(':' | '=') => return check_label(&tokens[..at], context),
                Token::Sign(sign) if is_currency_sign(sign) => self.add_currency(&sign.to_string())?,
                Token::Sign('-') if is_separating_dash(&tokens[..at], inner) => return Err(SIGN),
                // Japanese accounts mark a negative amount with a triangle.
                Token::Sign('-' | '▲' | '△') => self.minus_signs += 1,
                // These letters look like a minus sign.
                Token::Word("ー" | "一") => return Err(SIGN),
                Token::Sign('(') => self.has_opening_bracket = true,
                Token::Sign('/') if matches!(tokens[..at].last(), Some(Token::Word("S" | "B"))) => {}
                Token::Sign(sign) if HARMLESS.contains(sign) || "+#№~≈%٪×".contains(sign) => {}
                Token::Sign(_) => return Err(REMARK),
                Token::Word(word) if is_leading_currency(word, tokens, at)? => self.add_currency(word)?,
                Token::Word(word) if inner.is_none() && word != "x" && is_suspect(word) => return Err(LETTER),
                Token::Word(_) => return self.check_leading_words(&tokens[..=at], has_decimals, context),
            }
        }
        Ok(())
    }

    /// Words before a number must name it, as in `Total 12` and `The total is 12`, but not in `see page 2`.
    fn check_leading_words(
        &mut self,
        tokens: &[Token],
        has_decimals: bool,
        context: &Context,
    ) -> Result<(), &'static str> {
        check_label(tokens, context)?;
        let words = fold_words(tokens);
        let Some(nearest) = words.last() else { return Ok(()) };
        if is_scale_before(nearest, context) {
            return Err(SCALE);
        }
        let is_frame = is_in(FRAMES, nearest);
        let is_negated = words.iter().any(|word| is_in("not no maybe perhaps", word));
        let is_changed = words.iter().rev().take(2).any(|word| is_change(word) && !context.has_word(word));
        let are_labels = words.iter().all(|word| is_in(LABELS, word) || context.has_word(word));
        let is_one_word = words.len() == 1 && (has_decimals || runs_together(nearest));
        let names_it = is_frame && !is_negated || are_labels || self.has_currency || is_one_word;
        self.words += 1;
        self.affixes.has_unknown_word |= !is_frame && !are_labels;
        if names_it && !is_changed { Ok(()) } else { Err(REMARK) }
    }
}

/// Refuses a label such as `Sales in millions`, unless the field's own question has that scale.
fn check_label(tokens: &[Token], context: &Context) -> Result<(), &'static str> {
    if tokens.iter().any(|token| matches!(token, Token::Sign('<' | '>' | '≤' | '≥' | '±'))) {
        return Err(REMARK);
    }
    // A currency that is not known may stand between a sign and its number.
    let has_sign = |word: &[Token]| matches!(word, [Token::Sign('-' | '▲' | '△'), Token::Word(_), ..]);
    if tokens.split(|token| *token == Token::Space).any(has_sign) {
        return Err(SIGN);
    }
    if tokens.windows(3).any(|marks| marks == ['(', '-', ')'].map(Token::Sign)) {
        return Err(SIGN);
    }
    // A short word is a scale in too many languages, and one letter only counts beside a currency, as in `$m`.
    let has_currency = tokens.iter().any(|token| matches!(token, Token::Sign(sign) if is_currency_sign(*sign)));
    let may_be_scale = |word: &String| match word.chars().count() {
        _ if is_long(word) => is_scale_anywhere(word),
        1 => has_currency && is_in("k m b", word),
        _ => is_in(SCALES, word),
    };
    let is_scale = |word: &String| !is_in(LABELS, word) && !context.has_word(word) && may_be_scale(word);
    if fold_words(tokens).iter().any(is_scale) { Err(SCALE) } else { Ok(()) }
}

/// Whether a dash may only part a word from the number, as in `Total - 4.20` and `INV-2024`.
fn is_separating_dash(outer: &[Token], inner: Option<Token>) -> bool {
    match outer {
        [.., word] if is_plain_word(word) => true,
        [.., word, Token::Space] => is_plain_word(word) && inner == Some(Token::Space),
        _ => false,
    }
}

/// Whether the word at `at` is a currency or a part of one, as in `RM9`, `US$9`, `$US 9` and `S/ 9`.
fn is_leading_currency(word: &str, tokens: &[Token], at: usize) -> Result<bool, &'static str> {
    let is_sign = |token: Option<&Token>| matches!(token, Some(Token::Sign(sign)) if is_currency_sign(*sign));
    let inner = tokens.get(at + 1);
    if word.len() <= 3 && (is_sign(inner) || is_sign(tokens[..at].last())) {
        // As in `k€ 12` and `$M 1.2`.
        return if is_in("k m t b mm mn bn mio", &fold(word)) { Err(SCALE) } else { Ok(true) };
    }
    let is_one_touching_letter = inner.is_none() && word.len() == 1;
    Ok(inner == Some(&Token::Sign('/')) || is_currency(word) && (!is_one_touching_letter || is_in("R P Q", word)))
}

/// Receipts print a discount as `3.00-A`, and addresses a house as `3-A`.
fn is_tax_flag(tokens: &[Token]) -> bool {
    let [Token::Word(word), ..] = tokens else { return false };
    !is_in("OZ LB KG PK PC ML MM CM", word) && word.len() <= 2 && word.bytes().all(|letter| letter.is_ascii_uppercase())
}

fn is_country_of_sign(word: &str, next: Option<&Token>) -> bool {
    let is_country = word.len() == 2 && word.parse::<Country>().is_ok() && !is_scale_anywhere(&fold(word));
    is_country && matches!(next, Some(Token::Sign(sign)) if is_currency_sign(*sign))
}

fn is_currency(word: &str) -> bool {
    Currency::from_code(&word.to_uppercase()).is_some() && !is_in("all try top cup mad pen", word)
        || is_in(CURRENCIES, &fold(word)) && !is_in("p d le da den", word)
}

fn is_plain_word(token: &Token) -> bool {
    matches!(token, Token::Word(word) if !is_currency(word))
}

/// Whether a word that touches the digits may be misread digits, a part of a code or a scale. In a script without
/// spaces, every word touches them.
fn is_suspect(word: &str) -> bool {
    !runs_together(word)
}

fn is_change(word: &str) -> bool {
    is_in(CHANGES, word)
        || runs_together(word) && CHANGES.split(' ').any(|change| !change.is_ascii() && word.contains(change))
}

/// Whether a word is too long to be a scale by chance.
fn is_long(word: &str) -> bool {
    word.chars().count() > 4
}

fn is_scale_before(word: &str, context: &Context) -> bool {
    has_word(&ALL_SCALES.before, word) || context.locale.is_some_and(|locale| has_word(&locale.scales.before, word))
}

fn is_scale_anywhere(word: &str) -> bool {
    list_beginnings(word).any(|start| is_in(SCALES, start)) || has_word(&ALL_SCALES.after, word)
}

fn has_word(words: &HashSet<String>, word: &str) -> bool {
    list_beginnings(word).any(|start| words.contains(start))
}

/// The word or, in a script without spaces, each way in which it may begin with a shorter one.
fn list_beginnings(word: &str) -> impl Iterator<Item = &str> {
    let ends = word.char_indices().skip(1).map(|(at, _)| at).filter(|_| runs_together(word));
    ends.chain([word.len()]).map(|end| &word[..end])
}
