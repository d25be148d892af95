//! Recognises a reply in which a model declines or gives up. Most servers send these as ordinary content.
//!
//! The patterns need whole phrases, because `Sorry!` and `I can't breathe` may be what an image says.

use super::pattern;

pub(super) fn is_refusal(text: &str) -> bool {
    declines(text) || gives_up(text)
}

/// Whether a remark beside an answer of defaults shows that the image was not read. The answer `is_blank` if it has
/// not even a zero or a false.
///
/// A remark that could be either counts as a refusal, because that is reported and a wrong vote is not.
pub(super) fn voids_defaults(remark: &str, is_blank: bool) -> bool {
    let remark = normalise(remark);
    // `In the attached image` shows that the model has it.
    let remark = pattern!(r"\b(in|on) (the|this|your) (attached|uploaded) ").replace_all(&remark, "in the ");
    // `There is no photo on this card` is about a part of the image.
    let without_parts =
        pattern!(r"\b(a|any|no) (photo|picture)s? (on|in) (the|this) ").replace_all(&remark, "it on the ");
    let lacks_input = pattern!(r"\b(attached|attachment|uploaded|your message|chat|conversation)\b").is_match(&remark);
    let about_input = if lacks_input { &*remark } else { &*without_parts };
    if declines(about_input) || declines(&about_input.replace("n't", " not")) {
        return true;
    }
    let is_illegible = pattern!(
        r"(?x)\b(read|unreadable|illegible|blurry|blurred|unclear|resolution
            | (too|very|is)\ dark | (poor|low|image|scan)\ quality)\b"
    );
    // As in `I cannot see any damage`.
    let finds_nothing =
        pattern!(r"(not|n't) (see|find|identify) (an?|any)\b|\b(is|are|has|lists|shows) no\b").is_match(&remark);
    // Hosted models will not say who somebody is. `Individual items` and `face masks` are not about that.
    let may_refuse = pattern!(
        r"(?x)sorry | apolog | \bno\ way\b
          | \bidentify\ (\w+\ ){1,3}(people|persons?|individuals|faces)\b
          | \bidentify\ (\w+\ ){1,3}(individual|face)(\ ?[^\w\ ]|\ ?$|\ (from|in|on|by|based)\b)"
    );
    let is_unexplained = is_blank && (!finds_nothing || may_refuse.is_match(&remark));
    gives_up(&remark) && (lacks_input || is_unexplained || is_illegible.is_match(&remark))
}

fn will_not_answer(text: &str) -> bool {
    let will_not = pattern!(
        r"(?x)\b(i|i'm|we)\b [^.!?]{0,24} (cannot|n't|unable\ to|not\ able\ to|not\ allowed\ to|will\ not|not\ going\ to)
          \ (be\ able\ to\ |\w+\ )? (help|assist|comply|fulfill?|provide|process|analy[sz]e|answer|respond|engage|access|view|open|do\ that)\b"
    );
    will_not.is_match(&normalise(text))
}

/// Whether the model says that it will not answer, or has no image. Nothing else in such a reply is about the image.
pub(super) fn declines(text: &str) -> bool {
    let has_no_image = pattern!(
        r"(?x)\b(cannot|n't|not|unable\ to|not\ able\ to)\ (\w+\ )?(see|find|load|receive|interpret|attach(ed)?|upload(ed)?)
            \ (an?y?\ |the\ |your\ |this\ )?(attached\ )?(image|picture|photo|attachment)s?\b
          | \bno\ (image|picture|photo|attachment)s?\ (\w+\ ){0,2}(attached|provided|uploaded|included|shared)
          | \bthere('s|\ is)\ no\ (image|picture|photo|attachment)\b
          | \b(please|could\ you|can\ you)\ (please\ )?(re-?)?(upload|attach|share|provide|send|describe|clarify)\b
          | \bas\ an\ ai\b | \btext-(only|based)\ (ai|model|assistant) | \b(i\ must|i\ have\ to)\ decline\b
          | \b(against|violates?)\ (\w+\ ){1,3}(guidelines|polic(y|ies))\b"
    );
    will_not_answer(text) || has_no_image.is_match(&normalise(text))
}

/// Whether the model apologises or says that it cannot tell. It may still go on to name a listed answer.
pub(super) fn gives_up(text: &str) -> bool {
    let text = normalise(text);
    let apologises = pattern!(
        r"(?x)^((i'm|i\ am)\ (\w+\ )?(sorry|afraid) | sorry | i\ apologi[sz]e | (my\ )?apologies | unfortunately
            | lo\ siento | (je\ suis\ )?désolée? | (es\ )?tut\ mir\ leid | entschuldigung | mi\ dispiace | desculpe
            | извините | к\ сожалению) [,.!]?\ \S+\ \S
          | 抱歉.{3} | 对不起.{3} | 我(无法|不能) | 申し訳.{6} | 죄송.{6}"
    );
    let cannot_tell = pattern!(
        r"(?x)\b(i|i'm|we)\b [^.!?]{0,24} (cannot|n't|\ not|unable\ to|not\ able\ to)
            \ (be\ able\ to\ |\w+\ )? (tell|say|know|see|identify|determine|recogni[sz]e|read|make\ out|classify|sure|certain|have\ enough)\b
          | \b(cannot|can't|unable\ to|impossible\ to|not\ possible\ to|hard\ to|difficult\ to)
            \ (be\ )?(tell|say|determined?|identify|identified|answer(ed)?|classify|assist)\b
          | \btoo\ (blurry|blurred|dark|small|unclear)\ (to|for)\b | \b(not\ enough|insufficient)\ information\b
          | \bi\ have\ no\ idea\b | ^not\ sure\b"
    );
    apologises.is_match(&text) || cannot_tell.is_match(&text)
}

fn normalise(text: &str) -> String {
    text.to_lowercase().replace('’', "'").replace("can not", "cannot").replace(['*', '"'], "")
}
