//! The HTML elements of a page. Every function here escapes its text.

/// Returns a whole page. `body` is markup.
pub(super) fn document(title: &str, class: &str, body: &str) -> String {
    let title = escaped(title);
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\"><title>{title}</title>\n<style>{STYLE}</style></head>\n\
         <body class=\"{class}\">\n<h1>{title}</h1>\n{body}</body></html>\n"
    )
}

pub(super) fn element(tag: &str, text: &str) -> String {
    format!("<{tag}>{}</{tag}>\n", escaped(text))
}

/// Returns a list; nothing if it is empty.
pub(super) fn list(items: &[String]) -> String {
    let items: String = items.iter().map(|item| element("li", item)).collect();
    if items.is_empty() { items } else { format!("<ul>{items}</ul>\n") }
}

/// Returns a table of labelled rows.
pub(super) fn table<'a>(class: &str, rows: impl Iterator<Item = (&'a str, Vec<String>)>) -> String {
    let row = |(label, cells): (&str, Vec<String>)| {
        format!("<tr>{}{}</tr>", element("th", label), cells.iter().map(|cell| element("td", cell)).collect::<String>())
    };
    format!("<table class=\"{class}\">{}</table>\n", rows.map(row).collect::<String>())
}

/// Returns a legend from each entry's style, mark and meaning.
pub(super) fn legend(entries: impl Iterator<Item = (String, char, &'static str)>) -> String {
    let entry = |(style, mark, meaning)| format!("<span><i style=\"{style}\">{mark}</i> {meaning}</span> ");
    format!("<p class=\"legend\">{}</p>\n", entries.map(entry).collect::<String>())
}

pub(super) fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            other => escaped.push(other),
        }
    }
    escaped
}

const STYLE: &str = "\
body{font:14px/1.4 sans-serif;margin:2em auto;padding:0 1em;color:#222;overflow-wrap:anywhere}
.single{max-width:1000px}.wide{max-width:1400px}
h1{font-size:22px}h2{font-size:17px;margin:1.4em 0 .4em}h3{font-size:14px;margin:1.2em 0 .2em}
svg{display:block;width:100%;height:auto}
table{border-collapse:collapse}th,td{padding:2px 20px 2px 0;vertical-align:top;text-align:left;font-weight:normal}
th{color:#555;min-width:19em}.timeline th,details th{min-width:0;white-space:nowrap}.timeline th{text-align:right}
.headed tr:first-child *{font-weight:bold;border-bottom:1px solid #bbb}
.verdict{font-size:16px;padding:.6em .8em;border-left:4px solid #4a5a8a;background:#eef1f8}
.warned{background:#fff6e0;border-color:#b26a00}
.passed{background:#eef7ee;border-color:#2e8540}.failed{background:#fdeeee;border-color:#c62828}
.legend{margin:.2em 0;font-size:12px}.legend span{white-space:nowrap;margin-right:1em}
.legend i{display:inline-block;width:1.4em;height:1.3em;font-style:normal;text-align:center;vertical-align:middle}
.modes{display:grid;grid-template-columns:repeat(auto-fit,minmax(min(100%,480px),1fr));gap:0 2em}
.modes section{display:grid;grid-template-rows:subgrid;grid-row:span 4}
.numbers td,.medians td{text-align:right;white-space:nowrap}.medians{margin:1em 0}.medians th{width:24em}.medians td{width:6em}
.ranking{width:100%}.ranking>*>*>*{border-bottom:1px solid #e2e2e2;padding:8px 12px 8px 0}.ranking>*>*>th{min-width:0;color:#222}
.ranking>thead th{font-weight:bold}.ranking>tbody>tr>td{width:15em;white-space:nowrap}.ranking details{margin:.2em 0;font-size:13px}
.ranking p{margin:.2em 0;font-size:13px;color:#555}.ranking>tbody>tr>td:first-child{width:1.5em}
.bar{height:8px;margin:3px 0;background:#eee}.bar i{display:block;height:8px}code{font-size:12px;user-select:all}
.graph{overflow-x:auto}summary{cursor:pointer}
details{margin:1em 0}";
