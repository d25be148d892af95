//! The words that may follow a value.

use std::collections::HashSet;
use std::sync::LazyLock;

/// The role of a word after a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// A unit or counted noun, which can be dropped.
    Unit,
    /// Changes the meaning, so it is part of the answer.
    Qualifier,
    /// An unknown word: the whole answer is compared as text.
    Unknown,
}

/// Words that are units wherever they follow a value; a plural -s or -es is understood.
const UNITS: &str = "mm cm dm km meter metre millimeter millimetre centimeter centimetre kilometer kilometre inch \
                     foot feet ft yard mile mph kmh kmph second sec minute min hour hr day week month year yr kg mg gm \
                     gram kilogram pound lb degree deg unit square cubic sq liter litre acre hectare gallon percent \
                     percentage pct per";
/// Units that only the wide notation recognises outside `\text{…}`.
const MORE_UNITS: &str = "nm in yd mi kph knot ms gramme tonne ton ounce oz radian rad celsius fahrenheit kelvin \
                          squared cubed ml kl milliliter millilitre ha pint quart cup newton joule kj watt kw kwh volt \
                          amp ampere ohm hertz hz khz mhz ghz pascal pa kpa mol mole coulomb tesla farad henry calorie \
                          cal kcal bit byte kb mb gb tb dollar cent euro usd eur gbp yuan rmb rupee pixel px point pt \
                          mark";
/// Counted nouns and filler words that cannot be recognised by a plural ending.
const COUNTED: &str = "people person children child men man women woman student item object apple ball cube block \
                       tile book coin way time total altogether each piece number sheep fish mice geese teeth vertices \
                       vertex side edge face term digit car cat dog bird figure shape of the a an in about \
                       approximately respectively";
/// Letters that are units after a bare number and a space or slash.
const LETTERS: &[&str] = &["m", "g", "s", "h", "l", "t", "L", "N", "V", "A", "W", "J", "K", "F", "C", "T", "H"];
/// Words that change the meaning of a number.
const QUALIFIERS: &str = "more fewer less increase increased decrease decreased rise fall drop growth decline \
                          reduction loss profit gain discount off surplus deficit north south east west northeast \
                          northwest southeast southwest northward southward eastward westward up down upward upwards \
                          downward downwards left right forward forwards backward backwards above below over under \
                          even odd prime before after ago later earlier ahead behind early late clockwise \
                          counterclockwise anticlockwise am pm bc ad bce ce hundred thousand million billion trillion \
                          dozen half halves third quarter tenth hundredth thousandth older younger taller shorter \
                          faster slower higher lower greater smaller larger longer wider heavier lighter cheaper \
                          warmer colder hotter minimum maximum min max least most remainder negative positive red blue \
                          green yellow black white orange purple pink brown gray grey boy girl male female win lose \
                          defeat victory head tail remaining extra additional true false yes no not only 万 亿 千 百 十 上午 \
                          下午 早上 晚上 公元前";
/// Characters that Chinese units and measure words are made of.
const HAN: &str = "平方立厘毫分米千公里尺寸斤克吨升小时钟秒天日周月年岁度个只条本张把块元角颗粒头匹件套双对层组种位名人次倍辆支枝棵朵点页题户根瓶杯箱袋座间台艘架段道场轮页行列盒包碗盘";

#[derive(Clone, Copy)]
enum List {
    Units,
    MoreUnits,
    Counted,
    Qualifier,
}

/// The lists above, in the order of `List`.
static LISTS: LazyLock<[HashSet<&str>; 4]> =
    LazyLock::new(|| [UNITS, MORE_UNITS, COUNTED, QUALIFIERS].map(|list| list.split(' ').collect()));

/// True for a word of the list, or its plural.
fn stem(list: List, w: &str) -> bool {
    let has = |w: &str| LISTS[list as usize].contains(w);
    has(w) || ["s", "es"].iter().any(|end| w.strip_suffix(end).is_some_and(|stem| stem.len() > 1 && has(stem)))
}

pub(super) fn is_unit_word(w: &str) -> bool {
    let lower = w.to_ascii_lowercase();
    stem(List::Units, &lower) || stem(List::MoreUnits, &lower) || w.chars().all(|c| HAN.contains(c))
}

/// True for the units that every notation reads.
pub(super) fn is_common_unit(w: &str) -> bool {
    stem(List::Units, &w.to_ascii_lowercase())
}

/// Whether a short unit could be a product of letters if no space precedes it: `2pa`, but not `2cm`.
pub(super) fn is_short(w: &str) -> bool {
    const GLUED: &[&str] =
        &["mm", "cm", "dm", "km", "ft", "mph", "hr", "sec", "kg", "mg", "gm", "lb", "lbs", "deg", "sq", "yr"];
    w.len() <= 3 && !GLUED.contains(&w.to_ascii_lowercase().as_str())
}

pub(super) fn is_letter_unit(w: &str) -> bool {
    LETTERS.contains(&w)
}

/// Classifies a word that follows a value.
pub(super) fn class(w: &str, in_text: bool) -> Class {
    let lower = w.to_lowercase();
    if lower == "second" || lower == "min" {
        return Class::Unit;
    }
    if stem(List::Qualifier, &lower) {
        return Class::Qualifier;
    }
    let letter = is_letter_unit(w) || (in_text && w.chars().count() == 1);
    if is_unit_word(w) || letter || stem(List::Counted, &lower) || matches!(w, "Pa" | "rpm" | "ppm" | "Ω") {
        return Class::Unit;
    }
    if !lower.is_ascii() {
        return if w.chars().all(|c| HAN.contains(c)) { Class::Unit } else { Class::Unknown };
    }
    // A plural is taken to be a counted noun.
    let plural =
        lower.len() > 3 && lower.ends_with('s') && !["ss", "us", "is", "ys"].iter().any(|e| lower.ends_with(e));
    let days = lower.len() > 3 && lower.ends_with("ys");
    let grammar = matches!(lower.as_str(), "plus" | "does" | "always" | "perhaps" | "sometimes" | "unless");
    if (plural || days) && !grammar { Class::Unit } else { Class::Unknown }
}

/// The canonical name of a unit that can appear in a compound measurement (`2 hours 30 minutes`, `5 ft 6 in`).
pub(super) fn duration_unit(w: &str) -> Option<&'static str> {
    Some(match w.to_lowercase().as_str() {
        "d" | "day" | "days" | "天" => "day",
        "h" | "hr" | "hrs" | "hour" | "hours" | "小时" => "hour",
        "min" | "mins" | "minute" | "minutes" | "分" | "分钟" => "minute",
        "s" | "sec" | "secs" | "second" | "seconds" | "秒" => "second",
        "wk" | "week" | "weeks" => "week",
        "month" | "months" => "month",
        "yr" | "yrs" | "year" | "years" => "year",
        "ft" | "foot" | "feet" => "foot",
        "in" | "inch" | "inches" => "inch",
        "yd" | "yard" | "yards" => "yard",
        "lb" | "lbs" | "pound" | "pounds" => "pound",
        "oz" | "ounce" | "ounces" => "ounce",
        "m" | "meter" | "meters" | "metre" | "metres" => "metre",
        "cm" | "centimeter" | "centimeters" | "centimetre" | "centimetres" => "centimetre",
        "km" | "kilometer" | "kilometers" | "kilometre" | "kilometres" => "kilometre",
        "kg" | "kilogram" | "kilograms" => "kilogram",
        "g" | "gram" | "grams" => "gram",
        "dollar" | "dollars" => "dollar",
        "cent" | "cents" => "cent",
        _ => return None,
    })
}
