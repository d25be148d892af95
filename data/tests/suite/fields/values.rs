//! Single values. Each case is `text => value`, with `?` for a text that has two meanings and `-` for no vote.

use super::{ask, date, number, show};
use quorum_data::schema::{ColumnFormat, Reading, text_key};
use serde_json::{Value, json};

#[track_caller]
fn assert_reads(property: Value, locale: &str, cases: &str) {
    let question = ask(property, locale);
    let mut wrong = Vec::new();
    for case in cases.split(['|', '\n']).map(str::trim).filter(|case| !case.is_empty()) {
        let (text, expected) = case.split_once(" => ").unwrap();
        let shown = show(&question, text, ColumnFormat::default());
        if shown != expected {
            wrong.push(format!("`{text}` gives {shown}, not {expected}"));
        }
        if let Reading::Value(label) = question.interpret(text, ColumnFormat::default()) {
            assert_eq!(question.interpret(&label, ColumnFormat::default()), Reading::Value(label), "{text}");
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn amounts_are_read_with_their_currencies_labels_and_units() {
    let cases = "RM9.00 => 9 | The total is $1,234.50. => 1234.5 | 1.234,50 € => 1234.5 | 1 234,5 => 1234.5
        1'234'567 => 1234567 | 1,23,456 => 123456 | .50 => 0.5 | ,89 € => 0.89 | $.99 => 0.99 | Rs.50 => 50
        S/. 12.50 => 12.5 | 0.125 => 0.125 | 1.2340 => 1.234 | 1.5e3 => 1500 | Two. => 2 | 1.234 => ? | $1,234 => ?
        ¥1,200 => 1200 | Rp 25.000 => 25000 | 12,800원 => 12800 | 1.200,- => 1200 | Rs. 100/- => 100 | ¥980- => 980
        合計1,200円 => 1200 | Summe 12,50 => 12.5 | Total: 12.50 EUR incl. VAT => 12.5 | **12.50** => 12.5 | +5 => 5
        12 m => 12 | 250 g => 250 | 250g => 250 | 1.75m => 1.75 | 3 items => 3 | 12 Stück => 12 | 19% => 19
        21.5 °C => 21.5 | 45 m² => 45 | 5-star => 5 | There are 3 cats. => 3 | US$12 => 12 | R 12,50 => 12.5
        12,50 zł => 12.5 | Grand Total 12.50 => 12.5 | $12.50/kg => 12.5 | No. 5 => 5 | 12.50 (USD) => 12.5
        ١٢٣٫٥٠ => 123.5 | ١٬٢٣٤ => 1234 | १२३ => 123 | ๑๒๓ => 123 | １２．５ => 12.5 | 12 kg => 12 | 100 km => 100
        ₹.450/- => 450 | ₹.75 => 75 | ₹.1,450.00 => 1450 | INR.500 => 500 | USD.50 => - | USD .50 => 0.5";
    assert_reads(number(), "", cases);
}

#[test]
fn a_sign_is_understood_or_there_is_no_vote() {
    let cases = "-$4.20 => -4.2 | (4.20) => -4.2 | -€ 12.50 => -12.5 | -R$ 2.50 => -2.5 | -kr 66.45 => -66.45
        $(48.20) => -48.2 | (3.00 €) => -3 | 7.40- EUR => -7.4 | –5.25 => -5.25 | ▲120 => -120 | 12.50- => -12.5
        CHF-12.50 => -12.5 | € -4,20 => -4.2 | Discount: -4.20 => -4.2 | The total is -4.20 => -4.2 | -0.00 => 0
        12,50 €- => -12.5 | -18 °C => -18 | $108.43 CR => - | 12.50 DR => - | Total - 4.20 => - | minus 5 => -
        INV-2024 => - | (12.50 => - | --5 => - | ±5 => - | —5 => - | (3 items) => - | 12.50 credit => -
        8,53 US-Dollar => 8.53 | -ብር 2.97 => -2.97 | -Kwacha 2.97 => - | ▲2.5% => - | ▲$5 => - | ▲2.5円 => -2.5
        33.86° South => - | 74.01° West => - | S 33.86° => - | 33.86° North => 33.86 | Minus: 12.50 => -
        Amount to pay: 12.50 => 12.5 | - (5.00) => - | N/A (see page 2) => absent";
    assert_reads(number(), "ja-JP", "▲2.5% => -2.5");
    assert_reads(number(), "", cases);
}

#[test]
fn what_could_change_an_amount_gives_no_vote() {
    let texts = "$1.2M|$2.45B|$54K|3万円|50rb|$ 4 millones|2 lakhs|1.2 million|2,5 Mrd. €|3 tys. zł|1,2 млн|£12m|12 TEUR|\
        k€ 12|50 cents|99¢|2 dozen|1½|1 1/2|10²|l2.50|12O|1,2OO|40N|4?|S0|12l|see page 2|Not visible, maybe on page 2|\
        <5|>= 5|5+|less than 5|5 or more|up to $20|12 dollars and fifty cents|9.00 or 9.50|12 34|1.2.3|25/12/2018|\
        5-10|12...|#DIV/0!|Err:502|cash|24952000000010910141|Sales in millions: 12|INV2024|1,23,4567";
    assert_reads(number(), "", &format!("{} => -", texts.replace('|', " => -|")));
    assert_reads(json!({"type": "integer"}), "", "3.0 => 3 | 1,234 => 1234 | 2.5 => - | 2.000 => ? | 3rd => 3");
}

#[test]
fn scales_signs_and_bounds_of_other_languages_give_no_vote_on_either_side() {
    let texts = "5 Mds €|5 mdkr|5 MDH|5 trn|5 т.р.|5 ngàn|5 Dutzend|1 א׳ ₪|Mio. € 5,2|TEUR 5,2|Mrd. 1,2|Sales ($m): 1.2|\
        Rs. in lakh: 1.2|bn $1.2|ー500|118.2° W|108.43 Soll|108.43 DB|CR 12.50|Discount (-): 5.00|零下5度|ติดลบ5|小于5|\
        ab 5 €|mehr als $5|-,50 €|Fr. -.50";
    assert_reads(number(), "", &format!("{} => -", texts.replace('|', " => -|")));
    assert_reads(number(), "", "-.50 => -0.5 | 12 US dollars => 12 | 12.50 in USD => 12.5 | 8,99 A => 8.99");
    assert_reads(number(), "zh-CN", "¥7.125 => 7.125 | 1.588元 => 1.588 | ¥1,200 => 1200");
    assert_reads(json!({"enum": [1, 5.5, 19, 1000]}), "", "19% => 19 | 5,5 => 5.5 | 19.0 => 19 | 1.000 => - | 7 => -");
    assert_reads(json!({"enum": ["1.1", "1.20", "2"]}), "", "1.10 => - | 1.2 => 1.20 | 2.0 => 2");
}

#[test]
fn a_date_is_not_read_in_part() {
    let texts = "15 มี.ค. 67|平30.4.12|15.03.20__|15.03.20..|_5.03.2024|March 15 & 16|March 5 at 10|before 15 March 2024|\
        two weeks from 15 March 2024|2024-03-14 23:00:00.000000 +00:00";
    assert_reads(date(), "", &format!("{} => -", texts.replace('|', " => -|")));
    assert_reads(
        date(),
        "",
        "15 MAR/MARS 2024 => 2024-03-15 | 6月4日2024年 => 2024-06-04 | March 5th, 24 => 2024-03-05",
    );
    assert_reads(date(), "hu-HU", "24 márc. 15 => - | 2024. márc. 15. => 2024-03-15");
    assert_reads(date(), "fa-IR", "03/01/15 => -");
    let moments = "15.03.2024 09:00-12:00 => - | PM 3:30 15/03/2024 => - | 10:30 PST 15 March 2024 => -
        2024年3月15日 晚上12:30 => - | 2024-03-15T10:30-05:00 => 2024-03-15T10:30:00-05:00";
    assert_reads(json!({"type": "string", "format": "date-time"}), "", moments);
}

#[test]
fn dates_are_read_in_many_languages_and_with_a_time() {
    let texts = "15/03/2024 8:13:39 PM|Date: 03-15-24|2024-03-15T10:30:00.000Z|Fri, 15 Mar 2024 10:30:00 +0100|\
        15.03.2024 14.30 Uhr|2024年3月15日 10時30分|March 15, 2024 at 11 am|2024-03-15 00:00:00.000000 +00:00|15MAR2024|\
        March 15th, 2024.|20240315|15032024|24年3月15日|24년 3월 15일|15. März 2024|15 de marzo de 2024|15 mars 2024|\
        15 марта 2024 г.|mar, 15 mar 2024|the 15th of March, 2024|١٥/٠٣/٢٠٢٤|२०२४-०३-१५|２０２４年３月１５日|15.III.2024|\
        Berlin, den 15. März 2024|2024:03:15 10:30:00|20240315T103000Z|15/3-2024|Best before 15 Mar '24|15/03/24|\
        The date is March 15, 2024.|10:30 15/03/2024|15 mars 2024 à 14h30|2024/3/15|Mar-15-24|15 Mrz 2024";
    assert_reads(date(), "", &format!("{} => 2024-03-15", texts.replace('|', " => 2024-03-15|")));
    let cases = "21 MAR 55 => 1955-03-21 | 16-07-68 => 1968-07-16 | 31/12/35 => 2035-12-31 | 04.04.99 => 1999-04-04
        29/02/2020 => 2020-02-29 | 03/04/18 => ? | 1 Sept 2001 => 2001-09-01 | 13 decembre 2023 => 2023-12-13";
    assert_reads(date(), "", cases);
}

#[test]
fn what_could_change_a_date_gives_no_value() {
    let texts = "15/03/2567|平成30年4月12日|H30.4.12|R 6.3.15|Heisei 30.4.12|1402/12/25|1445/09/05 هـ|113/03/15|\
        15 มี.ค. 2567|29/02/2019|April 2018|1/2/18 or 3/4/18|March 3-4, 2024|March 15-16|3-4 March 2024|l5/03/2024|\
        2024-03-1S|15/03/2024?|46095|15 listopada 2024|12 apples 2024";
    assert_reads(date(), "", &format!("{} => -", texts.replace('|', " => -|")));
    assert_reads(date(), "", "31/04/18 => ?");
    assert_reads(date(), "hr-HR", "15 listopada 2024 => 2024-10-15");
    assert_reads(date(), "th-TH", "15/3/67 => - | 15/3/24 => 2024-03-15");
}

#[test]
fn a_locale_decides_only_between_two_meanings() {
    assert_reads(number(), "de-DE", "1.234 => 1234 | 1,234 => 1.234 | 12.50 => 12.5 | 1,234.50 => 1234.5");
    assert_reads(number(), "en-US", "1.234 => 1.234 | 1,234 => 1234 | 12,50 => 12.5 | 12 m => 12");
    assert_reads(number(), "da-DK", "12 t => -");
    assert_reads(date(), "en-GB", "03/04/18 => 2018-04-03 | 12/25/2018 => 2018-12-25 | 2018-03-04 => 2018-03-04");
    assert_reads(date(), "en-US", "03/04/18 => 2018-03-04");
    assert_reads(date(), "ja-JP", "24/03/15 => 2024-03-15 | 03/04/2018 => ?");
}

#[test]
fn moments_are_written_in_iso_form() {
    let cases = "15.03.2024 10:30 => 2024-03-15T10:30:00 | 2024-03-15T10:30:00.000Z => 2024-03-15T10:30:00Z
        March 15, 2024 at 12:05 am => 2024-03-15T00:05:00 | 2024年3月15日 午後3時5分 => 2024-03-15T15:05:00
        Fri, 15 Mar 2024 10:30:00 +0100 => 2024-03-15T10:30:00+01:00 | 15/03/2024 8 PM => 2024-03-15T20:00:00
        2024-03-15 10:30:00.25-05:00 => 2024-03-15T10:30:00.25-05:00 | 2024-03-15 10:30 EST => - | 2024-03-15 => -
        2024-03-15 25:30 => - | soon => - | 03/04/2024 10:30 => ?
        10:30P 03/15/2024 => 2024-03-15T22:30:00 | 03/15/2024 12:30A => 2024-03-15T00:30:00
        12:30 a 15 de março de 2024 => 2024-03-15T12:30:00
        7:30  pm 03/15/2024 => 2024-03-15T19:30:00 | 15/03/2024 7:30 p. m. => 2024-03-15T19:30:00
        7:30 in the evening, March 5, 2024 => - | a las 7:30 de la tarde del 5 de marzo de 2024 => -
        3:00 PM EST, March 5, 2024 => - | 3:00 PM PT, March 5, 2024 => - | 3:00 PM ET, March 5, 2024 => -
        3:00 CH, 15/03/2024 => - | abends um 7:30 am 5. März 2024 => - | Time (UTC): 15/03/2024 10:30 => -
        3:00 PM on Tuesday, March 5, 2024 => 2024-03-05T15:00:00 | 10:30 Freitag, 15.03.2024 => 2024-03-15T10:30:00
        Time: 10:30 Date: 15/03/2024 => 2024-03-15T10:30:00 | Printed 15/03/2024 10:30 => 2024-03-15T10:30:00";
    assert_reads(json!({"type": "string", "format": "date-time"}), "", cases);
}

#[test]
fn times_of_day_agree_however_they_are_written() {
    let cases = "14:05 => 14:05:00 | 14.05.00 => 14:05:00 | 2:05 PM => 14:05:00 | 16:45 => 16:45:00
        6:45 p.m. => 18:45:00 | 18h45 => 18:45:00 | 2:05 in the afternoon => - | 9:00-11:00 => -";
    assert_reads(json!({"type": "string", "format": "time"}), "", cases);
}

#[test]
fn check_boxes_are_booleans() {
    let cases = "SELECTED => true | NOT_SELECTED => false | :selected: => true | :unselected: => false | ☑ => true
        ☐ => false | [x] => true | [ ] => false | ja => true | Non. => false | FALSCH => false | maybe => - | ✗ => -";
    assert_reads(json!({"type": "boolean"}), "", cases);
}

#[test]
fn words_for_absent_and_unknown_are_no_texts_but_names_are() {
    let cases =
        "Not found => absent | not provided. => absent | nicht angegeben => absent | N/A => absent | — => absent
        NOT_AVAILABLE => absent | [blank] => absent | No amount => absent | nan => absent | None => absent
        The shop name is not visible in the image. => absent | Unknown => - | <UNKNOWN> => - | illegible => - | ? => -
        Unknown Pleasures => Unknown Pleasures | Nan => Nan | Null => Null | NA => NA | Blank => Blank | € => €
        No refunds given => No refunds given | No amount given => absent | N/A (not shown) => absent
        The item is not available => The item is not available | The image does not show a sum. => absent
        Not detected => Not detected | Not available in stores => Not available in stores | #SALE! => #SALE!
        Not found in the contract => absent
        Not available on this receipt => absent | Not shown on the cheque => absent | #WERT! => -
        Unknown (2011) => Unknown (2011) | Unknown (torn) => - | Error: timed out => - | #FORMULA! => -
        #N/A #ERROR! => - | Not applicable on sale items => Not applicable on sale items
        No Frills => No Frills | #1 Hits! => #1 Hits! | #REF! => - | 2.4952E+19 => - | What is the amount? => -";
    assert_reads(json!({"type": "string"}), "", cases);
    assert_reads(number(), "", "NA => absent | NULL => absent | Not provided => absent | unknown => -");
    assert_reads(json!({"type": "string", "description": "The message"}), "", "Error: no file => Error: no file");
    let listed = json!({"enum": ["unknown", "None", "B"]});
    assert_reads(listed, "", "Unknown => unknown | none => None | n/a => absent | B- => -");
}

#[test]
fn a_value_outside_its_limits_does_not_vote() {
    let price = json!({"type": "number", "exclusiveMinimum": 0, "maximum": 10, "multipleOf": 0.001});
    assert_reads(price, "", "0 => - | 10 => 10 | 10.5 => - | 1.859 => 1.859 | 0.0705 => - | 0.07 => 0.07");
    assert_reads(
        json!({"type": "integer", "multipleOf": 2}),
        "",
        "4006381333931 => - | 4006381333932 => 4006381333932",
    );
    assert_reads(json!({"allOf": [{"enum": ["a", "b", "c"]}, {"enum": ["b", "c", "d"]}]}), "", "b => b | d => -");
    assert_reads(json!({"type": "integer", "minimum": 1, "exclusiveMinimum": true}), "", "1 => - | 2 => 2");
    assert_reads(json!({"type": "string", "pattern": "^(?!XX)[A-Z]{2}$"}), "", "DE => DE | XX => - | Germany => -");
    assert_reads(json!({"type": "string", "minLength": 2, "maxLength": 3}), "", "梨子 => 梨子 | a => - | four => -");
    let tags = ask(json!({"type": "array", "items": {"enum": ["a", "b"]}, "maxItems": 1}), "");
    assert!(tags.field.split(&json!(["a", "b"])).unwrap_err().contains("maxItems: 1"));
}

#[test]
fn texts_agree_only_if_nothing_that_carries_meaning_differs() {
    let different = "-5|5 ; -18 °C|18 °C ; <5|>5 ; $20|€20 ; .5 mg|5 mg ; 1 1/2|11/2 ; O−|O ; A-1|A1 ; 1.000|1000 ; \
        jo.ann@example.org|joann@example.org ; ไม้|ไม่ ; ข้าว|ขาว ; B+|B- ; 1.5 kg|15 kg ; (5.00)|5.00 ; -$5|$5 ; 5'|5\" ; \
        10²|102 ; कम|काम ; Williams|William ; C++|C ; O- blood|O blood ; 2 100 ml|2100 ml ; € |$ ; \
        -RM5.00|RM5.00 ; - $5|$5 ; (USD 48.20)|USD 48.20 ; a.b.com|ab.com ; Email: jo.ann@x.org|Email: joann@x.org";
    for pair in different.split(" ; ") {
        let (a, b) = pair.split_once('|').unwrap();
        assert_ne!(text_key(a), text_key(b), "{pair}");
    }
    let same = "SANYU SUPPLY SDN. BHD.|SanyuSupplySdnBhd ; ＡＢＣ１２３|abc123 ; ｾﾌﾞﾝ|セブン ; Cafe\u{301}|Café ; O−|O- ; \
        \u{1100}\u{1161}\u{11b7}|감 ; Coca-Cola|Coca Cola ; O’Neil|O'Neil ; No.5|No. 5 ; U 12. 1261|U 12.1261 ; ١٢|12 ; \
        DE89 3704 0044|DE8937040044 ; ΟΔΟΣ|οδος ; a\u{200b}b|ab ; \"123\"|123 ; 12, Main St.|12 Main St";
    for pair in same.split(" ; ") {
        let (a, b) = pair.split_once('|').unwrap();
        assert_eq!(text_key(a), text_key(b), "{pair}");
    }
    let name = ask(json!({"type": "string"}), "");
    assert_ne!(name.key("Null"), name.key(quorum_data::schema::ABSENT));
}

#[test]
fn regional_forms_are_read_or_give_no_vote() {
    assert_reads(
        number(),
        "",
        "1,200円- => 1200 | 42,15 l => 42.15 | 42l => - | ₹12 l => - | 3.00-A => - | 10-FT => - | 16-OZ => 16",
    );
    assert_reads(date(), "en-BD", "03/04/2024 => ?");
    assert_reads(date(), "zh-TW", "99/03/15 => - | 24/03/15 => 2024-03-15");
    let times = "2024年3月15日(金) 10:30 => 2024-03-15T10:30:00 | 03/15/2024 Fri 10:30 => 2024-03-15T10:30:00
        15 de marzo de 2024 a las 10:30 => 2024-03-15T10:30:00 | 2024. nov. 26. du. 1:30 => - | 12:30 a 03/15/2024 => -";
    assert_reads(json!({"type": "string", "format": "date-time"}), "", times);
    assert!(super::load(&json!({"properties": {"total": number()}}), "UK").is_err());
    let size = ask(json!({"type": "string"}), "");
    assert_ne!(size.key("5”"), size.key("5"));
    assert_eq!(size.key("Club “54”"), size.key("Club 54"));
}
