//! English plurals to singulars. Not a stemmer: that would merge different answers ("university", "universe") and leave
//! keys that are not words.

/// Whole words with their singular.
const IRREGULAR: [(&str, &str); 21] = [
    ("people", "person"),
    ("children", "child"),
    ("feet", "foot"),
    ("teeth", "tooth"),
    ("geese", "goose"),
    ("mice", "mouse"),
    ("oxen", "ox"),
    ("cacti", "cactus"),
    ("fungi", "fungus"),
    ("octopi", "octopus"),
    ("nuclei", "nucleus"),
    ("radii", "radius"),
    ("larvae", "larva"),
    ("bacteria", "bacterium"),
    ("vertices", "vertex"),
    ("indices", "index"),
    ("matrices", "matrix"),
    ("analyses", "analysis"),
    ("quizzes", "quiz"),
    ("busses", "bus"),
    ("lives", "life"),
];

/// Singulars that look like plurals, and those whose plural in "es" is not covered by `ENDINGS`.
const SINGULARS: &str = "yes this his has was does its news series species gas lens canvas atlas bias alias pancreas \
                         ananas christmas texas paris mars iris axis tennis ibis mantis trellis pelvis thermos \
                         rhinoceros chili chilli ramen omen amen yemen abdomen specimen stamen lumen";

/// Singulars that only take "s", although their plural has one of the endings below.
const TAKE_S: &str = "cookie brownie smoothie veggie movie pie tie lie die necktie bowtie hoodie beanie selfie zombie \
                      calorie collie magpie prairie goalie budgie birdie rookie hoagie onesie toe hoe doe foe roe aloe \
                      sloe floe oboe canoe mistletoe quiche brioche ganache ceviche niche cache ache headache mustache \
                      moustache avalanche porsche mousse crevasse axe pickaxe use fuse muse excuse abuse hypotenuse \
                      menu emu gnu tofu tutu guru yuzu tiramisu cpu gpu";

/// Endings with their replacement; the first that matches applies.
const ENDINGS: [(&str, &str); 29] = [
    ("leaves", "leaf"),
    ("loaves", "loaf"),
    ("halves", "half"),
    ("calves", "calf"),
    ("elves", "elf"),
    ("wolves", "wolf"),
    ("arves", "arf"),
    ("hooves", "hoof"),
    ("thieves", "thief"),
    ("knives", "knife"),
    ("wives", "wife"),
    ("men", "man"),
    ("ies", "y"),
    ("shoes", "shoe"),
    ("oes", "o"),
    ("ches", "ch"),
    ("shes", "sh"),
    ("sses", "ss"),
    ("xes", "x"),
    ("zzes", "zz"),
    ("ouses", "ouse"),
    ("auses", "ause"),
    ("uses", "us"),
    ("eaus", "eau"),
    ("us", "us"),
    ("ss", "ss"),
    ("sis", "sis"),
    ("itis", "itis"),
    ("s", ""),
];

/// The singular of a lower-case word. Words of two letters ("is", "ms") and words with digits ("1990s") stay as they
/// are.
pub(super) fn singular(word: &str) -> String {
    let listed = |list: &str, word: &str| list.split(' ').any(|entry| entry == word);
    if word.len() < 3 || !word.chars().all(char::is_alphabetic) || listed(SINGULARS, word) {
        return word.to_owned();
    }
    let exception = (IRREGULAR.iter().find(|(plural, _)| *plural == word).map(|(_, singular)| *singular))
        .or_else(|| word.strip_suffix("es").filter(|stem| listed(SINGULARS, stem)))
        .or_else(|| word.strip_suffix('s').filter(|stem| listed(TAKE_S, stem)));
    let regular = || ENDINGS.iter().find_map(|(from, to)| Some(word.strip_suffix(from)?.to_owned() + to));
    exception.map(str::to_owned).or_else(regular).unwrap_or_else(|| word.to_owned())
}
