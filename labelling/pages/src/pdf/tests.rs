//! An annotation is rendered as a viewer shows it, or its page is refused.

use super::*;

/// The colour of the upper left quarter, which these annotations cover. Layer 4 is on and layer 5 is off. Appearance 6
/// is black, appearance 7 shows 42, and appearance 8 shows two times on two lines.
fn render_annotations(annotations: &[&str]) -> Result<[u8; 3], String> {
    let list = annotations.join(" >> << /Rect [0 50 50 100] ");
    let to_form =
        |content: &str| format!("<< /BBox [0 0 99 99] /Length {} >> stream\n{content}\nendstream", content.len());
    let file = format!(
        "%PDF-1.7
        1 0 obj << /Type /Catalog /Pages 2 0 R /AcroForm << /NeedAppearances true >>
            /OCProperties << /OCGs [4 0 R 5 0 R] /D << /OFF [5 0 R] >> >> >> endobj
        2 0 obj << /Type /Pages /Kids [3 0 R] /Count 1 >> endobj
        3 0 obj << /Type /Page /MediaBox [0 0 100 100] /Annots [<< /Rect [0 50 50 100] {list} >>] >> endobj
        4 0 obj << /Type /OCG >> endobj
        5 0 obj << /Type /OCG >> endobj
        6 0 obj {} endobj
        7 0 obj {} endobj
        8 0 obj {} endobj
        trailer << /Root 1 0 R >>
        %%EOF",
        to_form("0 0 99 99 re f"),
        to_form("BT /F 9 Tf (42) Tj ET"),
        to_form("BT /F 9 Tf 0 12 Td (1:15) Tj 0 -12 Td (11:30) Tj ET"),
    );
    let file = open(file.into())?;
    Ok(PdfPages::new(&file).render_whole(0, 0.5)?.to_rgb8().get_pixel(12, 12).0)
}

#[test]
fn highlights_are_painted_and_hidden_layers_are_not() {
    for (annotation, colour) in [
        ("/Subtype /Highlight /C [0 1 0] /QuadPoints [0 100 50 100 0 50 50 50]", [0, 255, 0]),
        ("/Subtype /Highlight /QuadPoints [0 60 50 60 0 50 50 50]", [255; 3]),
        ("/Subtype /Highlight /CA 0.5", [255, 255, 127]),
        ("/Subtype /Highlight /OC 5 0 R", [255; 3]),
        ("/Subtype /Square /Border [0 0 0]", [255; 3]),
        ("/AP << /N 6 0 R >> /OC 4 0 R", [0; 3]),
        ("/AP << /N 6 0 R >> /OC 5 0 R", [255; 3]),
        ("/AP << /N 6 0 R >> /OC << /Type /OCMD /OCGs [4 0 R 5 0 R] >>", [0; 3]),
        ("/AP << /N 6 0 R >> /OC << /Type /OCMD /OCGs [4 0 R 5 0 R] /P /AllOn >>", [255; 3]),
        ("/Subtype /Underline /QuadPoints [0 90 50 90 0 73.5 50 73.5]", [0; 3]),
        ("/Subtype /Square /QuadPoints [25.5 90 50 90 25.5 60 50 60]", [0; 3]),
        ("/FT /Ch /Ff 131072 /V (a) /Opt [[(a) (42)] [(b) (43)]] /AP << /N 7 0 R >>", [255; 3]),
        ("/FT /Tx /V (0) /AA << /F << >> >> /AP << /N 6 0 R >>", [0; 3]),
        ("/FT /Tx /V (-42) /AA << /F << /JS (AFNumber_Format(0, 0, 1, 0)) >> >> /AP << /N 7 0 R >>", [255; 3]),
        ("/FT /Tx /V ()", [255; 3]),
        ("/FT /Tx /V () /AP << /N 6 0 R >>", [0; 3]),
        ("/FT /Tx /V 42 /AP << /N 7 0 R >>", [255; 3]),
        ("/FT /Ch /Ff 131072 /V () /Opt [(42) (43)] /AP << /N 7 0 R >>", [255; 3]),
        ("/FT /Tx /V ($42) /AA << /F << >> >> /AP << /N 7 0 R >>", [255; 3]),
        ("/FT /Tx /V (1:15\r11:30) /AA << /K << >> >> /AP << /N 8 0 R >>", [255; 3]),
        ("/FT /Ch /V (11:30) /Opt [(1:15) (11:30)] /AA << /K << >> >> /AP << /N 8 0 R >>", [255; 3]),
    ] {
        assert_eq!(render_annotations(&[annotation]), Ok(colour), "{annotation}");
    }
}

#[test]
fn what_a_viewer_shows_otherwise_is_refused() {
    for (annotations, reason) in [
        (&["/Subtype /Square /C [1 0 0]"][..], "an annotation"),
        (&["/FT /Ch /Ff 131072 /V (4) /Opt [(4) (42)] /AP << /N 7 0 R >>"], "form field"),
        (&["/FT /Ch /Ff 131072 /V (b) /Opt [[(a) (42)] [(b) (43)]] /AP << /N 7 0 R >>"], "form field"),
        (&["/FT /Tx /V () /AP << /N 7 0 R >>"], "form field"),
        (&["/FT /Tx /V (420) /AA << /F << >> >> /AP << /N 7 0 R >>"], "form field"),
        (&["/FT /Tx /V (Ann) /AA << /K << >> >> /AP << /N 7 0 R >>"], "form field"),
        (&["/FT /Tx /V (42 unpaid) /AA << /K << >> >> /AP << /N 7 0 R >>"], "form field"),
        (&["/FT /Tx /V (4/2) /AP << /N 7 0 R >>"], "form field"),
        (&["/FT /Ch /Ff 131072 /V () /Opt [() (42)] /AP << /N 7 0 R >>"], "form field"),
        (&["/FT /Ch /Ff 131072 /V () /Opt [[(a) (41)] [(b) (42)]] /AP << /N 7 0 R >>"], "form field"),
        (&["/FT /Tx /V (42%) /AP << /N 7 0 R >>"], "form field"),
        (&["/FT /Tx /V (<42) /AA << /F << >> >> /AP << /N 7 0 R >>"], "form field"),
        (&["/AP << /N 6 0 R >> /OC 5 0 R", "/AP << /N 6 0 R >>"], "hidden layer"),
    ] {
        assert!(render_annotations(annotations).unwrap_err().contains(reason), "{annotations:?}");
    }
}
