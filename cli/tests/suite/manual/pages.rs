//! Links and commands of the Markdown pages.

use super::{parse, repository};
use clap::error::ErrorKind;
use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag, TagEnd};
use std::path::{Path, PathBuf};

/// Directories of build output, downloads and runs.
const NOT_OURS: [&str; 4] = ["target", "runs", "node_modules", "dist"];

fn pages(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        // A user's models and Python environments contain their own Markdown files.
        let foreign =
            !dir.ends_with("assets") && ["config.json", "pyvenv.cfg"].iter().any(|file| path.join(file).exists());
        if name.ends_with(".md") {
            found.push(path);
        } else if entry.file_type().unwrap().is_dir()
            && !foreign
            && !name.starts_with('.')
            && !NOT_OURS.contains(&&*name)
        {
            found.extend(pages(&path));
        }
    }
    found
}

#[derive(Default)]
struct Page {
    links: Vec<String>,
    anchors: Vec<String>,
    /// Lines of code blocks, except those that show output.
    lines: Vec<String>,
    inline_code: Vec<String>,
}

impl Page {
    fn read(path: &Path) -> Self {
        let source = std::fs::read_to_string(path).unwrap();
        let mut page = Self::default();
        let mut text = String::new();
        let mut output = false;
        for event in Parser::new_ext(&source, Options::ENABLE_TABLES) {
            match event {
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    page.links.push(dest_url.to_string())
                }
                Event::Start(Tag::Heading { .. }) => text.clear(),
                Event::Start(Tag::CodeBlock(kind)) => {
                    output = kind == CodeBlockKind::Fenced("text".into());
                    text.clear();
                }
                Event::Text(more) => text += &more,
                Event::Code(code) => {
                    text += &code;
                    page.inline_code.push(code.to_string());
                }
                Event::End(TagEnd::Heading(_)) => {
                    let dropped = |c: char| !c.is_alphanumeric() && !" -_".contains(c);
                    page.anchors.push(text.to_lowercase().replace(dropped, "").replace(' ', "-"));
                }
                Event::End(TagEnd::CodeBlock) if !output => {
                    page.lines.extend(text.replace("\\\n", "").lines().map(str::to_owned))
                }
                _ => {}
            }
        }
        page
    }
}

fn broken_links(path: &Path) -> Vec<String> {
    let broken = |link: &String| {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let target = if file.is_empty() { path.to_owned() } else { path.with_file_name(file) };
        !target.exists() || (!anchor.is_empty() && Page::read(&target).anchors.iter().all(|known| known != anchor))
    };
    Page::read(path).links.into_iter().filter(|link| !link.contains("://")).filter(broken).collect()
}

/// The error in a line that calls `quorum`, if any. Inline code may omit required arguments.
fn fault(line: &str, inline: bool) -> Option<String> {
    let (before, arguments) = line.split_once("quorum ").or_else(|| line.split_once("coordinator "))?;
    if !before.split_whitespace().all(|word| word == "$" || word.contains('=') || word.ends_with('/')) {
        return None;
    }
    let mut line = format!("quorum {arguments} ").replace(" N ", " 1 ");
    if line.contains(" config=") {
        // The program gives such arguments their flags before it parses them.
        line =
            line.replace(" config=", " --config=").replace(" data.", " --set data.").replace(" worker.", " --set w.");
    }
    let fault = match parse(&line) {
        Ok(cli) => match cli.check_ignored() {
            Ok(warnings) => warnings.first()?.clone(),
            Err(refusal) => refusal.to_string(),
        },
        Err(error) => match error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => return None,
            ErrorKind::MissingRequiredArgument
            | ErrorKind::MissingSubcommand
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
                if inline =>
            {
                return None;
            }
            _ => error.to_string(),
        },
    };
    Some(format!("{line}: {fault}"))
}

fn broken_commands(path: &Path) -> Vec<String> {
    let page = Page::read(path);
    let inline = page.inline_code.iter().filter_map(|code| fault(code, true));
    page.lines.iter().flat_map(|line| line.split(" && ")).filter_map(|line| fault(line, false)).chain(inline).collect()
}

fn check_all(faults: fn(&Path) -> Vec<String>) {
    let all = pages(repository());
    assert!(all.iter().any(|page| page.ends_with("docs/quickstart.md")));
    let wrong: Vec<_> = all.iter().map(|page| (page, faults(page))).filter(|(_, faults)| !faults.is_empty()).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn links_and_anchors_resolve() {
    check_all(broken_links);
}

#[test]
fn commands_parse_without_warnings() {
    check_all(broken_commands);
}

#[test]
fn broken_links_and_commands_are_found() {
    let dir = tempfile::tempdir().unwrap();
    let page = dir.path().join("a.md");
    let text = "# 1. A `b`\n[good](a.md#1-a-b) [bad](#c) ![bad](d.png) `quorum export` `quorum exprot`\n\
                ```sh\nquorum export\nA=1 quorum rewind RUN \\\n --trace\nquorum train # fine\n```\n";
    std::fs::write(&page, text).unwrap();
    assert_eq!(broken_links(&page), ["#c", "d.png"]);
    assert_eq!(broken_commands(&page).len(), 3);
}
