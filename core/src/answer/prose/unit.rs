//! Canonical unit names, so that `5 cm` and `5 km` can be distinguished.
//! Units are never converted. All input is in lower case.

use crate::answer::pattern::{listed, pattern};
use std::collections::HashMap;
use std::sync::LazyLock;

/// The spellings of each unit, its name first.
const UNITS: &str = "nm nanometer|mm millimeter 毫米|cm centimeter 厘米|dm decimeter 分米|m meter 米|km kilometer 千米 公里|in \
                     inch inches 英寸|ft foot feet 英尺|yd yard|mi mile 英里|ha hectare 公顷|acre|mg milligram 毫克|g gm gram \
                     gramme 克|kg kilo kilogram 千克 公斤|斤|t ton tonne 吨|lb|pound|oz ounce|ml milliliter 毫升|l liter \
                     升|kl|gal gallon|pint|quart|ms millisecond|s sec second 秒|min minute 分钟|h hr hour 小时 个小时|day \
                     天|week wk 周|month 个月|year yr 年 岁|mi/h mph|km/h kph kmh kmph|knot|rpm|ppm|° deg degree 度|°c c ℃ \
                     celsius 摄氏度|°f f ℉ fahrenheit|k kelvin|rad radian|% percent pct|$ usd dollar 美元|cent|€ eur euro|£ \
                     gbp|¥ yuan rmb yen 元|₹ rupee|n newton|kn|j joule|kj|cal calorie|kcal|w watt|kw kilowatt|kwh|v \
                     volt|a amp ampere|ohm ω omega|hz hertz|khz|mhz|ghz|pa pascal|kpa|mol mole|bit|byte|kb kilobyte|mb \
                     megabyte|gb gigabyte|tb terabyte|px pixel";
/// Generic words that are compatible with any counted noun.
const GENERIC: &str = "unit item object thing piece total altogether each only respectively";

fn name(word: &str) -> Option<&'static str> {
    static NAMES: LazyLock<HashMap<&str, &str>> = LazyLock::new(|| {
        let spellings =
            |unit: &'static str| unit.split(' ').map(move |word| (word, unit.split(' ').next().unwrap_or(unit)));
        UNITS.split('|').flat_map(spellings).collect()
    });
    let word = word.replace("metre", "meter").replace("litre", "liter");
    NAMES.get(word.as_str()).or_else(|| NAMES.get(word.strip_suffix('s').filter(|stem| stem.len() > 1)?)).copied()
}

/// Returns the canonical name if the whole text is a unit of measure: "square metres" is `m2`.
pub(super) fn measure(text: &str) -> Option<String> {
    let text = text.replace("平方", " square ").replace("立方", " cubic ").replace('每', "/");
    let mut factors: Vec<(&str, i32)> = Vec::new();
    let mut sign = 1;
    let mut power = 1;
    for word in pattern!(r"[a-z]+|[一-龥]+|-?\d|[^\s^{}.\\·]").find_iter(&text) {
        match word.as_str() {
            "/" | "per" => sign = -1,
            "square" | "sq" => power = 2,
            "cubic" | "cu" => power = 3,
            "cdot" => {}
            "2" | "²" | "squared" => factors.last_mut().filter(|factor| factor.1.abs() == 1)?.1 *= 2,
            "3" | "³" | "cubed" => factors.last_mut().filter(|factor| factor.1.abs() == 1)?.1 *= 3,
            exponent @ ("-1" | "-2" | "-3") => factors.last_mut()?.1 = exponent.parse().ok()?,
            word => factors.push((name(word)?, sign * std::mem::replace(&mut power, 1))),
        }
    }
    let written = |(name, power): &(&str, i32)| {
        let exponent = if power.abs() > 1 { power.abs().to_string() } else { String::new() };
        format!("{}{name}{exponent}", if *power < 0 { '/' } else { '·' })
    };
    let all: String = factors.iter().map(written).collect();
    // After degrees, these letters are compass directions.
    let bearing = matches!(all.as_str(), "·°·n" | "·°·s" | "·°·w");
    Some(all.strip_prefix('·').filter(|_| !bearing)?.replace("°·°", "°"))
}

/// Normalises a counted noun; empty for a generic one.
pub(super) fn counted(noun: &str) -> String {
    crate::answer::text::key(noun).filter(|noun| !listed(GENERIC, noun)).unwrap_or_default()
}

/// The unit of a whole answer; empty if it names none.
pub(super) fn find(text: &str) -> String {
    if let Some(found) = pattern!(r"^-?([$€£¥₹]) ?[\d.,]+$").captures(text) {
        return found[1].to_owned();
    }
    // As ratios, 2:12 and 3:18 are equal; as times they are not.
    if pattern!(r"^(?:[1-9]|1[0-2]):[1-5]\d$").is_match(text) {
        return text.to_owned();
    }
    // A single letter directly after a number is a variable.
    let value = pattern!(r"(?:[\d}π)]|\\pi)( [a-z\\]|[a-z]{2}|[a-z]/| ?[°%℃℉$€£ω一-龥])");
    let tails = value.captures_iter(text).filter_map(|found| Some(text[found.get(1)?.start()..].trim()));
    let Some(tail) = tails.last().filter(|_| !pattern!(r", |;| and | or |\+").is_match(text)) else {
        return String::new();
    };
    let tail = pattern!(r" (?:long|wide|tall|high|old|ago|away|north|south|east|west|more|less)$|(?:^| )in total$")
        .replace(tail, "");
    let noun = || pattern!(r"^[\d,]+ [a-z]{3,}$").is_match(text).then(|| counted(&tail));
    measure(&tail).or_else(noun).unwrap_or_default()
}

/// Whether the unit `vague` may stand for `exact`: an empty unit for any unit, degrees for °C, cars for red cars.
pub(crate) fn covers(vague: &str, exact: &str) -> bool {
    vague.is_empty()
        || exact.strip_suffix(vague).is_some_and(|before| before.is_empty() || before.ends_with(' '))
        || matches!((vague, exact), ("°", "°c" | "°f") | ("pound", "lb" | "£") | ("°c", "coulomb") | ("°f", "farad"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn powers_have_one_name_however_they_are_written() {
        for (name, spellings) in [("m2", ["m^2", "m²", "square metres"]), ("m3", ["m^3", "m³", "metres cubed"])] {
            assert_eq!(spellings.map(measure), [name; 3].map(|name| Some(name.to_owned())));
        }
    }
}
