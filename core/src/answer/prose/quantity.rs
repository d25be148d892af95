//! Numbers with a scale (`45K`) and angles with minutes.

use super::{Form, unit};
use crate::answer::Notation;
use crate::answer::pattern::{group, pattern};

/// `45K`, `$2.5M`, `1.2bn`. Without a currency, `5m` is a length, `300 K` a temperature and `2k` a product.
pub(super) fn scaled(text: &str, notation: Notation) -> Option<Form> {
    let found = pattern!(
        r"^(?i:about |approximately )?(?<sign>-?)(?<money>[$€£¥₹]|(?i:us\$|usd|eur))? ?(?<whole>\d+(?:,\d{3})*)(?:\.(?<part>\d+))?(?<scale> ?[A-Za-z]+)(?: [a-z]{3,}s| people| USD)?$"
    )
    .captures(text)?;
    let [sign, money, whole, part, scale] = ["sign", "money", "whole", "part", "scale"].map(|name| group(&found, name));
    let certain = !money.is_empty()
        || scale.trim().len() > 1
        || matches!(scale, "K" | "M" | "B")
        || (scale == "k" && (whole.len() + part.len() > 1 || notation == Notation::Text));
    let zeros = match scale.trim().to_lowercase().as_str() {
        "k" | "thousand" => 3,
        "m" | "mn" | "mln" | "million" if scale.trim() != "mN" && scale.trim() != "MN" => 6,
        "b" | "bn" | "billion" => 9,
        "t" | "tn" | "trillion" => 12,
        _ => return None,
    };
    // `2mn` is a product too.
    if !certain || part.len() > zeros || (scale == "mn" && money.is_empty() && part.is_empty()) {
        return None;
    }
    let value: u128 = format!("{}{part:0<zeros$}", whole.replace(',', "")).parse().ok()?;
    let after = text[found.name("scale")?.end()..].to_lowercase();
    Some(Form::Spelling(format!("{sign}{value}"), unit::find(&format!("{money}1{after}"))))
}

/// Converts an angle such as `30°15'36"` to degrees. `text` is in lower case.
pub(super) fn angle(text: &str, notation: Notation) -> Option<Form> {
    let text = pattern!(r"\^\{('+)\}|\^(')")
        .replace_all(&text.replace("\\prime", "'").replace("' '", "''"), "$1$2")
        .into_owned();
    let found = pattern!(concat!(
        r"^(?:(?:\\angle |∠)?[a-z\d]{1,3} ?= ?)?(?<sign>-?)(?<d>\d{1,3}) ?(?:°|度|deg(?:rees?)?),? ?(?:and )?",
        r"(?<m>\d{1,2}(?:\.\d+)?) ?(?:'|分|min(?:utes?)?)",
        r#"(?:,? ?(?:and )?(?<s>\d{1,2}(?:\.\d+)?) ?(?:"|''|秒|sec(?:onds?)?))? ?(?<side>[nsew])?$"#
    ))
    .captures(&text)?;
    let [d, m, s] = ["d", "m", "s"].map(|name| group(&found, name).parse::<f64>().unwrap_or(0.0));
    let sign = group(&found, "sign");
    let side = group(&found, "side").to_uppercase();
    Some(match notation {
        Notation::Text => Form::literal(&format!("{sign}{d}°{m}'{s}{side}")),
        _ => Form::Spelling(format!("{sign}({d}+{m}/60+{s}/3600)^\\circ {side}"), "°".into()),
    })
}
