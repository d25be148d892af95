//! A page is rendered whole, or its document is reported and costs no other.

use super::Office;
use super::pdf::{Pdf, make_stream};
use image::GrayImage;
use quorum_tests::repository;
use std::fs;

const FORM: &str = "/Subtype /Form /BBox [0 0 200 200]";
const TEXT: &str = "BT /F 40 Tf 10 150 Td (42) Tj ET";

pub(super) fn read_fixture(name: &str) -> Vec<u8> {
    fs::read(repository().join("tests/fixtures/documents").join(name)).unwrap()
}

/// A form whose field `total` has these entries. Object 3 is an appearance that shows 42.
fn fill_form(field: &str) -> String {
    let page = format!("/Annots [<< /Subtype /Widget /T (total) /Rect [0 0 200 200] {field} >>]");
    let catalogue = "/AcroForm << /NeedAppearances true >>".into();
    Pdf { page, catalogue, objects: vec![make_stream(FORM, TEXT)], ..Pdf::new(&[""]) }.write()
}

/// A page with Chinese text in a font that is not embedded, in this rendering mode.
pub(super) fn write_chinese(mode: u8) -> String {
    let resources = "/Font << /F << /Type /Font /Subtype /Type0 /BaseFont /STSong-Light /Encoding /UniGB-UCS2-H \
                     /DescendantFonts [<< /Type /Font /Subtype /CIDFontType0 /BaseFont /STSong-Light \
                     /CIDSystemInfo << /Registry (Adobe) /Ordering (GB1) /Supplement 2 >> >>] >> >>";
    Pdf { resources: resources.into(), ..Pdf::new(&[&format!("BT {mode} Tr /F 20 Tf <53d17968> Tj ET")]) }.write()
}

/// A page with Czech letters in Helvetica, which the bundled fonts lack.
fn write_czech() -> String {
    let resources = "/Font << /F << /Type /Font /Subtype /Type1 /BaseFont /Helvetica \
                     /Encoding << /Differences [65 /rcaron /ccaron] >> >> >>";
    Pdf { resources: resources.into(), ..Pdf::new(&["BT /F 40 Tf 10 150 Td (AB4) Tj ET"]) }.write()
}

fn install_font(office: &Office, content: &[u8]) {
    fs::create_dir_all(office.project.at("fonts")).unwrap();
    fs::write(office.project.at("fonts/blocks.ttf"), content).unwrap();
}

/// The second page renders the first of these objects.
fn render_objects(objects: Vec<String>) -> String {
    Pdf { resources: "/XObject << /X 3 0 R >>".into(), objects, ..Pdf::new(&["", "/X Do"]) }.write()
}

/// Which quarters of a page have ink, in reading order.
fn find_ink(page: &GrayImage) -> [bool; 4] {
    let mut quarters = [false; 4];
    for (x, y, level) in page.enumerate_pixels() {
        quarters[(2 * y / page.height() * 2 + 2 * x / page.width()) as usize] |= level[0] < 128;
    }
    quarters
}

fn assert_refused(cases: &[(Vec<u8>, &str)]) {
    let office = Office::new();
    office.add("good.pdf", Pdf::from_greys(&[5]).write());
    for (at, (content, _)) in cases.iter().enumerate() {
        office.add(&format!("{at}.pdf"), content);
    }
    office.label("docs --to out.jsonl --set data.max_skipped=1");
    let rows = office.read("out.jsonl");
    assert_eq!(rows["good.pdf"], "5");
    for (at, (_, reason)) in cases.iter().enumerate() {
        assert!(rows[format!("{at}.pdf")].as_str().unwrap().contains(reason), "{at}: {reason}: {rows:#}");
    }
    assert_eq!(office.take_received().len(), 1);
}

#[test]
fn text_forms_and_turned_pages_are_rendered() {
    let cases = [
        (Pdf::new(&[TEXT]).write(), [true, false, false, false]),
        (Pdf { page: "/Rotate 90".into(), ..Pdf::new(&[TEXT]) }.write(), [false, true, false, false]),
        (fill_form("/FT /Tx /V (42) /AP << /N 3 0 R >>"), [true, false, false, false]),
        (fill_form("/FT /Btn /V /Off /AS /Off /AP << /N << /Yes 3 0 R >> >>"), [false; 4]),
        (fill_form("/FT /Tx /V (41.96) /AA << >> /AP << /N 3 0 R >>"), [true, false, false, false]),
        (write_chinese(3), [false; 4]),
    ];
    let office = Office::new();
    for (at, (content, ink)) in cases.iter().enumerate() {
        office.add("page.pdf", content);
        office.label(&format!("docs --to {at}.csv"));
        assert_eq!(Vec::from_iter(office.take_received().iter().map(find_ink)), [*ink], "{content}");
    }
}

#[test]
fn a_missing_font_is_taken_from_the_installed_ones() {
    let office = Office::new();
    office.add("good.pdf", Pdf::from_greys(&[5]).write());
    office.add("chinese.pdf", write_chinese(0));
    office.add("czech.pdf", write_czech());
    office.add("other.pdf", write_czech().replace("ccaron", "dcaron"));
    office.label("docs --to before.jsonl");
    assert!(office.read("before.jsonl")["czech.pdf"].as_str().unwrap().contains("install a font"));
    assert_eq!(office.take_received().len(), 1);

    install_font(&office, &read_fixture("blocks.ttf"));
    office.label("docs --to after.jsonl");
    let mut inks = Vec::from_iter(office.take_received().iter().map(find_ink));
    inks.sort();
    assert_eq!(inks, [[false, false, true, false], [true, false, false, false]]);
    assert!(office.read("after.jsonl")["other.pdf"].as_str().unwrap().contains("install a font"));
}

#[test]
fn a_run_does_not_resume_with_another_font() {
    let office = Office::new();
    office.add("czech.pdf", write_czech());
    let font = read_fixture("blocks.ttf");
    install_font(&office, &font);
    let train = "train --model model --data docs --question Colour? --recipe adapt --choices choices.txt --workers 1 \
                 --set run.steps=1 --set rollout.prompts_per_step=1";
    office.project.train("run", train);
    install_font(&office, &[&font[..], &[0; 4]].concat());
    office.project.output_of("extend run --steps 2");
    office.project.refuses("resume run", "Blocks-Regular");
}

#[test]
fn a_form_field_whose_text_is_not_its_value_is_named() {
    let office = Office::new();
    office.add("exact.pdf", fill_form("/FT /Tx /V (42) /AP << /N 3 0 R >>"));
    office.add("rounded.pdf", fill_form("/FT /Tx /V (41.96) /AA << >> /AP << /N 3 0 R >>"));
    // The second command finds the pages in the cache.
    for output in ["first.csv", "second.csv"] {
        let said = office.label(&format!("docs --to {output}"));
        assert!(said.contains("than their value: `total` in rounded.pdf. Check"), "{said}");
    }
}

#[test]
fn a_grey_tiff_with_alpha_is_rendered_on_white() {
    let office = Office::new();
    office.add("alpha.tif", read_fixture("alpha.tif"));
    office.label("docs --to out.csv");
    assert_eq!(Vec::from_iter(office.take_received().iter().map(find_ink)), [[true, false, false, false]]);
}

#[test]
fn each_kind_of_tiff_gives_the_same_page() {
    let office = Office::new();
    office.add("kinds.TIF", read_fixture("kinds.tif"));
    office.label("docs --to out.csv");
    let pages = office.take_received();
    assert_eq!(pages.len(), 9);
    for (at, page) in pages.iter().enumerate() {
        assert_eq!(page.dimensions(), (60, 40), "{at}");
        assert!(page.enumerate_pixels().all(|(x, y, level)| (level[0] < 128) == (x < 20 && y < 20)), "{at}");
    }
}

#[test]
fn what_cannot_be_rendered_is_reported_and_never_sent() {
    let two_pages = Pdf::from_greys(&[1, 2]).write();
    let image = |filter: &str| {
        let entries = format!("/Subtype /Image /Width 9 /Height 9 /BitsPerComponent 8 /Filter /{filter}");
        render_objects(vec![make_stream(&format!("{entries} /ColorSpace /DeviceGray"), "broken")]).into()
    };
    assert_refused(&[
        (read_fixture("locked.pdf"), "needs a password"),
        ("<html>Sign in</html>".into(), "is no PDF"),
        (two_pages[..two_pages.len() / 2].into(), "cut off"),
        (two_pages.replace("5 0 R", "9 0 R").into(), "only 1 of its 2 pages"),
        (two_pages.replace("6 0 R", "9 0 R").into(), "page 2: its content is damaged"),
        (image("JPXDecode"), "page 2: one of its images"),
        (image("FlateDecode"), "`X` is missing or damaged"),
        (write_chinese(0).into(), "font `STSong-Light`"),
        (Pdf::new(&[TEXT]).write().replace("Helvetica", "Wingdings").into(), "font `Wingdings`"),
        (image("ASCII85Decode"), "`X` is missing or damaged"),
        (fill_form("/FT /Btn /V (Yes) /AS /Off /AP << /N << /Yes 3 0 R >> >>").into(), "form field `total`"),
        (fill_form("/FT /Tx /V (42)").into(), "qpdf --generate-appearances"),
        (fill_form("/FT /Tx /V (43) /AP << /N 3 0 R >>").into(), "form field `total`"),
        (fill_form("/FT /Btn /V /Yes /AS /Off /AP << /N << /Yes 3 0 R >> >>").into(), "form field `total`"),
        (Pdf { catalogue: "/NeedsRendering true".into(), ..Pdf::new(&[TEXT]) }.write().into(), "XFA"),
        (fill_form("/FT /Tx /V (12.5) /AA << >> /AP << /N 3 0 R >>").into(), "form field `total`"),
        (fill_form("").replace("Widget", "Circle").into(), "an annotation"),
        (Pdf::new(&[&format!("NaN 0 m {TEXT}")]).write().into(), "to the end"),
        (Pdf { page: "/CropBox [0 0 0 0]".into(), ..Pdf::new(&[TEXT]) }.write().into(), "cropped"),
        (Pdf::new(&[""; 5000]).write().into(), "data.max_pages = 100"),
        (read_fixture("kinds.tif")[..1000].into(), "damaged"),
        (b"\0\0\0\x18ftypheic".into(), "convert"),
    ]);
}

#[test]
#[ignore = "slow"]
fn a_page_that_never_ends_costs_only_its_document() {
    // Each form renders the next one ten times.
    let nest =
        |next| make_stream(&format!("{FORM} /Resources << /XObject << /X {next} 0 R >> >>"), &"/X Do ".repeat(10));
    let forms = (4..18).map(nest).chain([make_stream(FORM, "")]);
    assert_refused(&[(render_objects(forms.collect()).into(), "took more than")]);
}
