//! Checks that the links of the Markdown files lead somewhere, and so do the pages that messages and comments name.

use std::fs;
use std::path::Path;

use super::Finding;
use project::workspace;

pub(super) fn in_text(file: &Path, text: &str) -> Vec<Finding> {
    let is_page = file.extension().is_some_and(|it| it == "md");
    let mut findings = Vec::new();
    let mut is_in_code_block = false;
    for (line, number) in text.lines().zip(1..) {
        is_in_code_block ^= line.starts_with("```");
        let prose = String::from_iter(line.split('`').step_by(2).filter(|_| !is_in_code_block));
        let links = prose.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        let links = links.filter(|link| is_page && !link.contains("://")).map(|link| (file, link));
        let mentions = line
            .match_indices("docs/")
            .filter_map(|(at, _)| line[at..].split(|it: char| !it.is_alphanumeric() && !"/.#-_".contains(it)).next());
        let mentions =
            mentions.filter(|it| it.contains(".md")).map(|it| (Path::new("README.md"), it.trim_end_matches('.')));
        let broken = links.chain(mentions).filter(|(from, link)| !leads_somewhere(&workspace::root().join(from), link));
        findings.extend(broken.map(|(_, link)| Finding::new(file, number, format!("{link} leads nowhere"))));
    }
    findings
}

fn leads_somewhere(from: &Path, link: &str) -> bool {
    let (path, wanted) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { from.to_owned() } else { from.with_file_name(path) };
    match wanted {
        "" => target.exists(),
        _ => fs::read_to_string(target).is_ok_and(|page| anchors(&page).any(|anchor| anchor == wanted)),
    }
}

/// The anchors that GitHub makes of the headings, and those that rows of tables have.
fn anchors(page: &str) -> impl Iterator<Item = String> {
    let headings = page.split("```").step_by(2).flat_map(str::lines).filter(|line| line.starts_with('#'));
    let explicit = page.split("<a id=\"").skip(1).filter_map(|rest| Some(rest.split_once('"')?.0.to_owned()));
    explicit.chain(headings.map(|line| {
        let words = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.replace(|it: char| !it.is_alphanumeric() && !"-_".contains(it), "")
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_has_no_links() {
        let text = "```\n[a](none)\n```\n`[a](none)`\n[`a`](none)";
        assert_eq!(Vec::from_iter(in_text(Path::new("README.md"), text).iter().map(|it| it.line)), [5]);
    }

    #[test]
    fn a_missing_file_or_heading_is_found() {
        let text =
            concat!("[a](#chronik) [b](LICENSE) [c](https://a/b)\n[a](#none)\n[b](none.png)\nSee docs", "/none.md.");
        assert_eq!(Vec::from_iter(in_text(Path::new("README.md"), text).iter().map(|it| it.line)), [2, 3, 4]);
    }
}
