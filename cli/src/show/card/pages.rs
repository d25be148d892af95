//! The Python with which the card's examples read a file as the run did.

use quorum_core::config::DataSection;
use quorum_data::pages::{PageRange, PageSelection};
use quorum_pages::{LONGEST, NARROWEST, USUAL_DPI, WIDEST};

pub(super) const IGNORED_ORIENTATION: &str = "llama.cpp and Ollama ignore a photograph's EXIF orientation, and take no \
    PDFs. Turn images upright first, as the example below does, or with `mogrify -auto-orient`.";

/// Defines `read_pages(file)`, which gives the images of one request. Without documents, it only imports.
pub(super) fn render_reader(data: &DataSection, has_documents: bool) -> String {
    if !has_documents {
        return "from PIL import Image, ImageOps\n".to_owned();
    }
    let selection = render_selection(data);
    format!(
        r#"import numpy
from PIL import Image, ImageSequence

def draw_pdf(file):
    import pypdfium2
    document = pypdfium2.PdfDocument(file)
    document.init_forms()
    for page in document:
        short, long = sorted(page.get_size())
        yield page.render(scale=min(max({USUAL_DPI} / 72, {NARROWEST} / short), {WIDEST} / short, {LONGEST} / long)).to_pil()

def read_tiff(image):
    full = min((frame.width for frame in ImageSequence.Iterator(image) if not frame.tag_v2.get(254, 0) & 1), default=0)
    for frame in ImageSequence.Iterator(image):
        tags = dict(frame.tag_v2)
        if tags.get(254, 0) & 4 or frame.width < full:  # A mask or a thumbnail.
            continue
        frame.getexif()[274] = tags.get(274, 1)  # An orientation in XMP does not count.
        page = frame.copy()  # Pillow turns it upright.
        if page.mode.startswith("I;16"):
            levels = numpy.asarray(page)
            page = Image.fromarray((levels >> max(int(levels.max()).bit_length() - 8, 0)).astype("uint8"))
        tall = float(tags.get(282) or 1) / float(tags.get(283) or 1)  # A fax's pixels are not square.
        factors = (tall, 1 / tall) if tags.get(274, 1) > 4 else (1 / tall, tall)
        yield page.resize([round(side * by) if 1.1 <= by < 4.5 else side for side, by in zip(page.size, factors)])

def turn_upright(image):
    turns = "FLIP_LEFT_RIGHT ROTATE_180 FLIP_TOP_BOTTOM TRANSPOSE ROTATE_270 TRANSVERSE ROTATE_90".split()
    try:
        return image.transpose(Image.Transpose[dict(enumerate(turns, 2))[image.getexif()[274]]])
    except (KeyError, SyntaxError):  # It is upright, or its EXIF is damaged.
        return image

def read_pages(file):
    """An image or a document's pages as in training: upright, and on white."""
    if str(file).lower().endswith(".pdf"):
        pages = list(draw_pdf(file))
    else:
        image = Image.open(open(file, "rb"))
        pages = list(read_tiff(image)) if image.format == "TIFF" else [turn_upright(image)]
{selection}    return [Image.alpha_composite(Image.new("RGBA", page.size, "white"), page.convert("RGBA")).convert("RGB")
            for page in pages]
"#
    )
}

fn render_selection(data: &DataSection) -> String {
    let ranges = PageSelection::parse(&data.pages).unwrap_or_default().ranges;
    if ranges.is_empty() {
        return String::new();
    }
    let render_page = |page: Option<u32>| page.map_or("len(pages)".to_owned(), |page| page.to_string());
    let render_range = |range: &PageRange| match range.from == range.to {
        true => format!("n == {}", render_page(range.from)),
        false => format!("{} <= n <= {}", render_page(range.from), render_page(range.to)),
    };
    let condition = Vec::from_iter(ranges.iter().map(render_range)).join(" or ");
    format!("    if len(pages) > 1:\n        pages = [page for n, page in enumerate(pages, 1) if {condition}]\n")
}

/// Assigns `pages` from the file that the expression `file` names.
pub(super) fn render_call(data: &DataSection, has_documents: bool, file: &str) -> String {
    if !has_documents {
        return format!(
            "upright = ImageOps.exif_transpose(Image.open({file})).convert(\"RGBA\")\npages = \
             [Image.alpha_composite(Image.new(\"RGBA\", upright.size, \"white\"), upright).convert(\"RGB\")]\n"
        );
    }
    let one_page =
        if data.split_pages { "[:1]  # The model learned single pages, so ask about each in turn." } else { "" };
    format!("pages = read_pages({file}){one_page}\n")
}
