//! Invisible characters in names.
//!
//! Two names that look alike are two services, each with a policy and a breaker: a zero-width space that came along
//! with a copied name would leave `payments` without its policy. So a name with such a character is refused. Some of
//! them do show between others: joiners in Persian, Hindi and emoji, variation selectors after their base character.
//! There they are part of the writing, and allowed.
//!
//! The characters are those of Unicode's property `Default_Ignorable_Code_Point` and a few that are drawn as nothing.

/// Returns the first invisible character of a text.
pub fn invisible_in(text: &str) -> Option<char> {
    let mut before = None;
    let mut chars = text.chars().peekable();
    while let Some(character) = chars.next() {
        if is_invisible(character) && !shows(character, before, chars.peek().copied()) {
            return Some(character);
        }
        before = Some(character);
    }
    None
}

fn is_invisible(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
        | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
        | '\u{2800}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}'
        | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}

/// Whether it changes how its neighbours are rendered.
fn shows(character: char, before: Option<char>, after: Option<char>) -> bool {
    let Some(before) = before else { return false };
    match character {
        // A joiner has an effect between two Arabic letters, and after an Indic letter also at the end of a word.
        '\u{200c}' | '\u{200d}' if is_arabic(before) => after.is_some_and(is_arabic),
        '\u{200c}' | '\u{200d}' if is_indic(before) => true,
        '\u{200d}' => is_symbol(before) && after.is_some_and(is_symbol),
        // Variation selectors: the keycap emoji of a digit, ❤ in colour, or a variant ideograph in a personal name.
        '\u{fe00}'..='\u{fe0f}' | '\u{e0100}'..='\u{e01ef}' => {
            is_symbol(before) || is_ideograph(before) || after == Some('\u{20e3}')
        }
        '\u{180b}'..='\u{180f}' => matches!(before, '\u{1820}'..='\u{18aa}'),
        // The flags of England, Scotland and Wales.
        '\u{e0020}'..='\u{e007f}' => matches!(before, '\u{1f3f4}' | '\u{e0020}'..='\u{e007e}'),
        _ => false,
    }
}

/// Arabic and the scripts that join their letters as it does.
fn is_arabic(c: char) -> bool {
    matches!(c, '\u{600}'..='\u{8ff}' | '\u{fb50}'..='\u{fdff}' | '\u{fe70}'..='\u{fefc}' | '\u{1e900}'..='\u{1e95f}')
}

/// The scripts of India and those that descend from them, to Tibet, Burma and Java.
fn is_indic(c: char) -> bool {
    matches!(c, '\u{900}'..='\u{109f}' | '\u{1700}'..='\u{17ff}' | '\u{1900}'..='\u{1cff}' | '\u{a800}'..='\u{abff}'
        | '\u{11000}'..='\u{11fff}')
}

/// Arrows, signs and pictures, with the selector that colours them and the tones of skin.
fn is_symbol(c: char) -> bool {
    matches!(c, '\u{a9}' | '\u{ae}' | '\u{203c}' | '\u{2049}' | '\u{2100}'..='\u{2bff}' | '\u{3030}' | '\u{303d}'
        | '\u{3297}' | '\u{3299}' | '\u{fe0f}' | '\u{1f000}'..='\u{1faff}')
}

fn is_ideograph(c: char) -> bool {
    matches!(c, '\u{2e80}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{3ffff}')
}
