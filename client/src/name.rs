//! The agent's rule for service names, for use where no agent can be asked.

/// Returns why the agent rejects a name, if it does.
pub(crate) fn fault(name: &str) -> Option<&'static str> {
    if name.len() > 200 {
        Some("it is longer than 200 bytes")
    } else if name.contains(|c: char| c.is_whitespace() || c.is_control() || c == '*') {
        Some("it contains a space, a control character or '*'")
    } else if name.split('/').any(str::is_empty) {
        Some("it is empty, or has a leading or trailing '/', or '//'")
    } else if name.split('/').count() > 4 {
        Some("it has more than 4 segments")
    } else {
        has_invisible(name).then_some("it contains an invisible character")
    }
}

/// The agent allows joiners and selectors in the scripts that use them. Here they may follow any non-ASCII character.
fn has_invisible(name: &str) -> bool {
    name.match_indices(|c| is_hidden(c) || matches!(c, '\u{2800}' | '\u{fdd0}')).any(|(at, found)| {
        let is_modifier = found.starts_with(|c| {
            matches!(c, '\u{180b}'..='\u{180f}' | '\u{200c}' | '\u{200d}' | '\u{fe00}'..='\u{fe0f}' | '\u{e0020}'..='\u{e01ef}')
        });
        let is_keycap = name[at + found.len()..].starts_with('\u{20e3}');
        !(is_modifier && name[..at].ends_with(|c: char| is_keycap || !c.is_ascii()))
    })
}

/// Whether a character is a control, a line separator, or has Unicode's property `Default_Ignorable_Code_Point`.
pub(crate) fn is_hidden(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
            | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
            | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}'
            | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}
