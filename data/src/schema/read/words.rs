//! The words that stand in place of a value. One list serves replies, voters' files and a person's labels. Pure.
//!
//! A cell without a value is in one of three states.
//!
//! It is *absent* if it has `null`, `N/A` or words such as `not shown`. So is a voter's blank cell, and an optional
//! field that a reply leaves out. That is a vote that the image lacks the field, or an abstention if the field cannot
//! be absent. From a person, it is a label even if the schema requires the field.
//!
//! It has *failed* if its text is no value of the field, breaks a limit, or is a word such as `illegible`. A refusal,
//! a truncated reply and an echo of the template have failed too. In a voter's file, so has a cell without a confidence
//! in a line that has an `error`, and a blank without one if the file has confidences. Such a cell does not vote. If a
//! person wrote it, the command stops and names the line, except that a word such as `illegible` just gives no label.
//!
//! It is *doubtful* if it is a number or a date with two meanings, in a column of unknown format. It gives way if
//! another voter has one of its meanings. Otherwise it is a vote without a value, and if that wins, the cell stays
//! blank and the review offers it first. From a person, it is refused with both meanings.
//!
//! In a text field, `Not detected` is a value, and the command names the phrases that it read as absent. `Error: …` is
//! a value only if the field's name or description has a word such as `message`. A local model that scores the values
//! of an `enum` always picks one of them.
//!
//! In the output, Quorum writes a decimal point, and reads one that you type in the same way. `[]` means no tags. To
//! enter a text that looks like one of these words as your label, put `new:` before it, as in `new: None`.

use super::chars::{is_in, list_words, normalize};
use super::{Context, Reading, pattern};
use crate::schema::SchemaField;

/// What tools write into an empty cell. In a text, other cases may be names, as `Nan` and `Null` are.
const BLANKS: &str = "null NULL None none NONE nan NaN NaT n/a N/A N/a n.a N.A <NA> <na> undefined \\N";
/// In a text, these are values unless they stand in brackets.
const MAYBE_NAMES: &str = "blank missing empty nil na nothing keine kein aucun aucune ninguno nenhum 无 無";

/// What a denial may be about, beside the field itself.
const SUBJECTS: &str = "value information data text entry field name";
/// What a writer may call the thing that it reads.
const SOURCES: &str = "image picture photo photograph scan screenshot document page file pdf text data input context \
                       source view frame receipt invoice bill statement form card label ticket letter report table";
/// A field with one of these in its name or question may well hold the text of an error.
const MESSAGES: &str = "error exception message alert warning dialog log";
/// The errors of spreadsheets, in several languages, that look like a hashtag.
const ERROR_NAMES: &str = "VALUE REF NUM NULL ERROR SPILL CALC DATA FIELD BLOCKED UNKNOWN CONNECT BUSY PYTHON TIMEOUT \
                           EXTERNAL WERT BEZUG ZAHL KALK VALEUR NOMBRE NUL VALOR NULO VALORE RIF NULLO WAARDE VERW \
                           GETAL LEEG ARG ADR LICZBA ZERO HODNOTA ODKAZ VERDI REFERENS REFERENCE OGILTIGT ARVO \
                           VIITTAUS LUKU SAYI HIV NULLA";

/// What a text says in place of a value of this field, or of a list of tags, if it is such a word.
pub(in crate::schema) fn read_placeholder(text: &str, field: Option<&SchemaField>) -> Option<Reading> {
    // As in `N/A (not shown)`.
    let remarked = text.trim().strip_suffix(')').and_then(|text| text.split_once(" ("));
    if let Some((words, remark)) = remarked
        && let Some(reading) = read_placeholder(words, field)
    {
        if field.is_some_and(|field| may_hold_value(remark, &reading, field)) {
            return None;
        }
        return Some(if reading == Reading::Blank { Reading::Absent } else { reading });
    }
    if let Some(why) = super::marks::explain_mark(text) {
        return Some(Reading::Failed(why.into()));
    }
    let name = field.map_or("tags", |field| &field.name);
    let text_field = field.filter(|field| field.is_free_text());
    let is_free_text = text_field.is_some();
    let text = normalize(text);
    let bare = text.trim().trim_end_matches(['.', '。']);
    let is_blank = BLANKS.split(' ').any(|blank| blank == bare || !is_free_text && blank.eq_ignore_ascii_case(bare));
    if is_blank || text.chars().all(|c| "-—_ ".contains(c)) {
        return Some(Reading::Blank);
    }
    if field.is_some_and(|field| is_free_text && is_printed(bare, field)) {
        return None;
    }
    if is_spreadsheet_error(bare) {
        return Some(Reading::Failed("is a spreadsheet's error".into()));
    }
    let inner = bare.trim_matches(['<', '>', '[', ']', '(', ')', '*']);
    let is_bracketed = inner.len() < bare.len();
    let words = inner.to_lowercase().replace('_', " ");
    let may_be_name = is_in(MAYBE_NAMES, &words) || is_in(BLANKS, &words);
    let denies_field = words.strip_prefix("no ").is_some_and(|rest| rest == name.to_lowercase().replace('_', " "));
    if says_absent(&words, text_field) || denies_field || may_be_name && (is_bracketed || !is_free_text) {
        return Some(Reading::Absent);
    }
    says_unknown(&words).then_some(Reading::Unknown)
}

/// Whether the brackets after a word with this reading have more than a remark, as in `- (5.00)` and `Unknown (2011)`.
fn may_hold_value(remark: &str, reading: &Reading, field: &SchemaField) -> bool {
    match reading {
        Reading::Absent | Reading::Blank => remark.contains(char::is_numeric) && !remark.contains(char::is_lowercase),
        Reading::Unknown => field.is_free_text() && matches!(remark.parse::<u32>(), Ok(1900..2100)),
        _ => false,
    }
}

/// Whether a text that looks like a writer's remark is likelier what the image says.
fn is_printed(text: &str, field: &SchemaField) -> bool {
    if let Some(name) = text.strip_prefix('#').and_then(|rest| rest.strip_suffix('!')) {
        return name.chars().all(|c| c.is_ascii_uppercase()) && !is_in(ERROR_NAMES, name);
    }
    if pattern!(r"(?i)^(error|exception): ").is_match(text).unwrap_or(false) {
        let context = Context { locale: None, field };
        return MESSAGES.split(' ').any(|word| context.has_word(word));
    }
    is_printed_denial(text)
}

/// Whether a denial is a finding or a condition, as `Not detected` and `Not available in stores` are.
pub(super) fn is_printed_denial(text: &str) -> bool {
    let denial = pattern!(
        r"(?xi)^(not|none)\ (
            detected | included | (detected|included|available|applicable|found|present|provided|given)
                \ (in|on)\ (?!the\b|this\b|these\b|any\b).+
        )\.?$"
    );
    let is_source = |word: &String| is_in(SOURCES, word.trim_end_matches('s'));
    denial.is_match(text).unwrap_or(false) && !list_words(text).iter().any(is_source)
}

/// As `#DIV/0!`, `#N/A` and `Err:502`, some of which hold a number.
fn is_spreadsheet_error(text: &str) -> bool {
    pattern!(r"^(#[\p{Lu}/0_ ]{3,}[!?]|#N/[AD]|#NV|#{4,}|(Err|Fehler):[0-9]{3})$").is_match(text).unwrap_or(false)
}

fn says_absent(words: &str, text_field: Option<&SchemaField>) -> bool {
    let phrases = pattern!(
        r"(?x)^(
            absent | unspecified | unavailable | no\ (value|data|information|info|entry)
          | ( (the\ (?<subject>[\w\ ']{1,40})\ (is|was|are)\ |(value|information)\ )?not\ (explicitly\ |clearly\ )?
              | none\ | no\ (?<denied>[\w\ ']{1,40})\ )
            (available|visible|shown|given|specified|found|provided|present|applicable|stated|listed|mentioned
              |included|indicated|detected|printed|displayed)
            (\ (in|on)\ (the\ |this\ )?[\w\ ]{1,30})?
          | (not|there\ (is|are)\ no\ [\w\ ']{1,40})\ (in|on)\ (the\ |this\ )?
            (image|picture|photo|document|page|receipt|invoice|form|card|label)
          | (the|this)\ (image|picture|photo|document)\ does\ not\ (show|contain|have|include)\ [\w\ ']{1,40}
          | nicht\ (angegeben|vorhanden|gefunden|verfügbar|sichtbar|zutreffend|ersichtlich) | keine\ angaben? | k\.\ ?a
          | non\ (spécifiée?|indiquée?|disponible|renseignée?|précisée?|trouvée?|applicable|mentionnée?) | sans\ objet
          | no\ (especificad[oa]|disponible|aplica|indicad[oa]|encontrad[oa]|consta|proporcionad[oa]) | sin\ datos
          | não\ (informad[oa]|especificad[oa]|disponível|encontrad[oa]|consta|se\ aplica)
          | non\ (specificat[oa]|disponibile|indicat[oa]|presente|trovat[oa])
          | niet\ (vermeld|beschikbaar|gevonden|aanwezig|opgegeven) | n\.v\.t | brak\ danych | nie\ podano
          | не\ (указан[оа]?|найден[оа]?) | нет\ данных | отсутствует | belirtilmemiş | tidak\ (ada|tersedia|ditemukan)
          | 未(提供|找到|注明|显示|提及) | 不适用 | (該当|記載)?なし | (해당\ ?|정보\ ?)?없음 | غير\ (متوفر|موجود|محدد)
        )$"
    );
    let Some(found) = phrases.captures(words).ok().flatten() else { return false };
    let Some((subject, field)) = found.name("subject").or(found.name("denied")).zip(text_field) else { return true };
    // `No refunds given` may be what the image says.
    let context = Context { locale: None, field };
    let is_about_field = |word: &str| is_in(SUBJECTS, word) || word.len() > 3 && context.has_word(word);
    let names_image = words.split(' ').any(|word| is_in("visible image picture photo", word));
    names_image || subject.as_str() == field.name || subject.as_str().split(' ').any(is_about_field)
}

fn says_unknown(words: &str) -> bool {
    let phrases = pattern!(
        r"(?x)^(
            \?+ | todo | unlabell?ed | unknown | illegible | unreadable | unclear | indecipherable | undetermined
          | not\ (known|readable|legible|sure|clear|determinable)
          | (cannot|can't|could\ not|couldn't|unable\ to)\ (be\ )?(read|determined?|tell|identify|identified|extract(ed)?)
            (\ [\w\ ]{1,40})?
          | (error|exception):\ .*
          | unbekannt | unleserlich | nicht\ (lesbar|erkennbar) | inconnue? | illisible | desconocid[oa] | ilegible
          | desconhecid[oa] | ilegível | sconosciut[oa] | illeggibile | onbekend | onleesbaar | неизвестно | неразборчиво
          | 不明 | 未知 | 无法识别 | 判読不能 | 알\ 수\ 없음
        )$"
    );
    phrases.is_match(words).unwrap_or(false)
}
