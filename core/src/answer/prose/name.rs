//! Distinguishes initials from option letters.
//! "B. Harper" and "B. Paris" have the same shape, so the word after the letter decides.

use super::Form;
use crate::answer::pattern::{listed, pattern};

/// Common surnames that are not everyday words and have none of the endings below.
const SURNAMES: &str = "smith williams jones garcia miller davis thomas taylor moore martin lee harris clark lewis \
                        walker allen wright scott torres nguyen flores adams baker rivera campbell mitchell carter \
                        roberts phillips evans turner diaz parker cruz edwards collins reyes stewart morris morales \
                        murphy rogers ortiz morgan cooper bailey reed kelly howard ramos kim cox ward brooks james \
                        bennett hughes sanders patel myers ross foster powell jenkins perry russell sullivan fisher \
                        simmons graham wallace cole hayes ellis stevens murray marshall owens harper doe davies palmer \
                        holmes wagner weber meyer schmidt schneider fischer becker muller müller rossi silva santos \
                        dupont dubois novak cohen singh kumar sharma gupta khan ali wang li zhang liu chen yang huang \
                        zhao wu zhou wong chan tanaka suzuki sato";
/// Epithets of well-known species that have none of the endings below.
const EPITHETS: &str = "coli aureus elegans difficile melanogaster pylori sapiens erectus rex lupus cereus albicans \
                        thaliana rerio niger botulinum tetani jejuni faecium enterica mellifera aegypti gallus catus \
                        taurus carcharias sativa annuus vulpes neoformans perfringens anthracis pertussis trachomatis \
                        histolytica lamblia flavus fumigatus arabica rapa napus cepa latrans arctos caballus mydas";

/// `J. K. Rowling`, `J. Smith`, `E. coli`.
pub(super) fn with_initials(text: &str) -> Option<Form> {
    let shape = pattern!(r"^([A-Za-z])\. ?((?:[A-Za-z]\. ?)*)([A-Za-zÀ-ž][A-Za-zÀ-ž'-]+)((?:[ ,].*)?)$");
    let (_, [initial, more, word, rest]) = shape.captures(text)?.extract();
    let word = word.to_lowercase();
    let surname = pattern!(
        r"^(?:mc|o').{3}|..(?:[dlmnkst]son|.{2}erson|[lnrs]sen|q[uv]ist|stein|mann|[lnvw]sk[iy]|ov|ova|enko|ez|strom)$"
    );
    let latin = pattern!(r"..(?:[aiu]lis|ensis|aris|iae|ii|ogenes|icus|atus|osa|oides|formis|philus|escens)$");
    // Benchmarks have up to ten options, but "J." is far more often an initial than the tenth option.
    let letter = initial.to_ascii_uppercase();
    let late = letter.as_str() > "J" || (letter == "J" && text.contains(|c: char| c.is_uppercase() && c != 'J'));
    // "B. E. coli" is an option with a species.
    let species = listed(EPITHETS, &word) || latin.is_match(&word);
    let named = if more.is_empty() { species || listed(SURNAMES, &word) || surname.is_match(&word) } else { !species };
    // "A" followed by a space would be read as an article.
    let spelling =
        format!("{initial}{}{}{word}{rest}", more.replace(['.', ' '], ""), if letter == "A" { "" } else { " " });
    (late || named).then(|| Form::spelling(spelling))
}
