//! Decoding against what Pillow makes of the same files (`tests/fixtures/data_images`).

use super::*;
use std::fs;
use std::path::PathBuf;

fn fixture(name: &str) -> Vec<u8> {
    fs::read(PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/data_images").join(name)).unwrap()
}

fn largest_difference(stem: &str, extension: &str) -> u8 {
    let ours = decode(&fixture(&format!("{stem}.{extension}")), &Limits::default()).unwrap();
    let theirs = image::load_from_memory(&fixture(&format!("{stem}.expected.png"))).unwrap().to_rgb8();
    assert_eq!(ours.dimensions(), theirs.dimensions(), "{stem}");
    ours.as_raw().iter().zip(theirs.as_raw()).map(|(a, b)| a.abs_diff(*b)).max().unwrap()
}

#[test]
fn every_kind_of_png_equals_pillow() {
    for stem in ["rgb", "rgba", "grey", "grey_alpha", "rgb16", "palette", "palette_transparent", "one_bit"] {
        assert_eq!(largest_difference(stem, "png"), 0, "{stem}");
    }
}

#[test]
fn a_jpeg_is_turned_by_its_exif_entry_and_equals_pillow() {
    assert_eq!(largest_difference("rotated", "jpg"), 0);
}

/// Files made by Pillow, by name; the expectation is what Pillow makes of them.
fn differs_from_pillow(file: &str) -> u8 {
    let ours = decode(&fixture(file), &Limits::default()).unwrap();
    let name = format!("{}.expected.png", file.replace('.', "_"));
    let theirs = image::load_from_memory(&fixture(&name)).unwrap().to_rgb8();
    assert_eq!(ours.dimensions(), theirs.dimensions(), "{file}");
    assert_eq!(dimensions(&fixture(file), &Limits::default()), Ok(theirs.dimensions()), "{file}");
    ours.as_raw().iter().zip(theirs.as_raw()).map(|(a, b)| a.abs_diff(*b)).max().unwrap()
}

#[test]
fn the_other_formats_equal_pillow() {
    let exact =
        ["oriented.png", "lossless.webp", "alpha.webp", "oriented.webp", "animated.webp", "still.gif", "clear.gif"];
    for file in exact.into_iter().chain(["animated.gif", "rgb.bmp", "palette.bmp", "one_bit.bmp"]) {
        assert_eq!(differs_from_pillow(file), 0, "{file}");
    }
}

#[test]
fn jpegs_equal_pillow_inks_and_inverted_inks_included() {
    for file in ["progressive.jpg", "grey.jpg", "cmyk.jpg", "cmyk_plain.jpg", "ycck.jpg"] {
        assert_eq!(differs_from_pillow(file), 0, "{file}");
    }
}

/// `jpegtran -scans` gave each colour of progressive.jpg its own baseline scan, which changes no pixel.
#[test]
fn a_jpeg_with_a_scan_for_each_colour_reads_like_any_other() {
    let read = |file| decode(&fixture(file), &Limits::default()).unwrap();
    assert_eq!(jpeg::count_scans(&fixture("three_scans.jpg")), Some(3));
    assert!(read("three_scans.jpg") == read("progressive.jpg"));
}

#[test]
fn a_lossy_webp_is_near_pillow() {
    assert!(differs_from_pillow("lossy.webp") <= 4);
}

#[test]
fn a_jpeg_of_many_scans_is_refused_before_decoding() {
    let bytes = fixture("progressive.jpg");
    let scans = jpeg::count_scans(&bytes).unwrap();
    assert!((6..=12).contains(&scans), "{scans}");
    let exact = Limits { max_pixels: 37 * 22, ..Limits::default() };
    assert!(decode(&bytes, &exact).is_ok());
    // The last scan again and again: a few bytes that cost a whole pass each.
    let last = bytes.windows(2).rposition(|w| w == [0xff, 0xda]).unwrap();
    let head = &bytes[..last];
    let scan = &bytes[last..bytes.len() - 2];
    let many = [head, &scan.repeat(40), &[0xff, 0xd9]].concat();
    assert!(matches!(decode(&many, &exact), Err(DecodeError::TooMuchWork { scans: 40.., .. })));
    assert!(decode(&many, &Limits::default()).is_ok());
}

#[test]
fn a_file_that_is_cut_off_is_unreadable_at_every_length() {
    for name in ["rgb.png", "progressive.jpg", "rotated.jpg", "lossless.webp", "lossy.webp", "still.gif"] {
        let whole = fixture(name);
        for length in (0..whole.len() * 9 / 10).step_by(3) {
            let cut = decode(&whole[..length], &Limits::default());
            assert!(matches!(cut, Err(DecodeError::Unreadable(_))), "{name} {length} of {}", whole.len());
        }
    }
}

#[test]
fn limits_are_kept_and_named() {
    let bytes = fixture("rgb.png");
    let few_pixels = Limits { max_pixels: 53, ..Limits::default() };
    assert_eq!(decode(&bytes, &few_pixels), Err(DecodeError::TooManyPixels { width: 9, height: 6, max: 53 }));
    assert!(decode(&bytes, &Limits { max_pixels: 54, ..Limits::default() }).is_ok());
    let few_bytes = Limits { max_bytes: 10, ..Limits::default() };
    assert!(decode(&bytes, &few_bytes).unwrap_err().to_string().contains("data.max_image_bytes = 10"));
    assert!(dimensions(&bytes, &few_pixels).is_err());
}

#[test]
fn a_header_that_promises_a_huge_image_is_refused_before_allocation() {
    let mut bytes = fixture("rgb.png");
    bytes[16..20].copy_from_slice(&60_000u32.to_be_bytes());
    bytes[20..24].copy_from_slice(&60_000u32.to_be_bytes());
    let error = decode(&bytes, &Limits::default()).unwrap_err();
    assert!(matches!(error, DecodeError::TooManyPixels { .. } | DecodeError::Unreadable(_)), "{error}");
}

#[test]
fn damaged_bytes_are_an_error_and_never_a_panic() {
    let old = ["rgb.png", "rgba.png", "palette_transparent.png", "grey16.png", "rotated.jpg"];
    for name in
        old.into_iter().chain(["cmyk.jpg", "progressive.jpg", "lossy.webp", "alpha.webp", "clear.gif", "palette.bmp"])
    {
        let whole = fixture(name);
        for cut in 0..whole.len().min(400) {
            let _ = decode(&whole[..cut], &Limits::default());
            let mut flipped = whole.clone();
            flipped[cut] ^= 0x5a;
            let _ = decode(&flipped, &Limits::default());
        }
    }
    for bytes in [&b""[..], b"GIF89a", b"BM", b"RIFF\x04\0\0\0WEBP", b"not an image at all"] {
        assert!(matches!(decode(bytes, &Limits::default()), Err(DecodeError::Unreadable(_))));
    }
}

fn case(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/data_decode").join(name)
}

/// `make.py`, next to the files, describes each one. Those without an expected result are the ones Pillow rejects.
#[test]
fn unusual_files_are_as_pillow_with_transformers_has_them() {
    // Pillow leaves a missing row black and rejects a text chunk with a bad checksum.
    // It also rejects a bad pixel checksum, which we cannot distinguish from a missing one.
    // It clips 16-bit grey, and blanks white on a transparent ground.
    let differ =
        ["one_row_short.png", "badcrc_ancillary_before.png", "bad_adler.png", "grey16_high.png", "grey1_trns.png"];
    let mut wrong = Vec::new();
    let mut seen = 0;
    for entry in fs::read_dir(case("")).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        if name.ends_with(".expected.png") || name.ends_with(".py") || differ.contains(&name.as_str()) {
            continue;
        }
        seen += 1;
        let bytes = fs::read(case(&name)).unwrap();
        let ours = decode(&bytes, &Limits::default());
        let expected = fs::read(case(&format!("{name}.expected.png"))).ok();
        match (ours, expected) {
            (Err(_), None) => {}
            (Ok(_), None) => wrong.push(format!("{name}: Pillow refuses it")),
            (Err(e), Some(_)) => wrong.push(format!("{name}: {e}")),
            (Ok(ours), Some(theirs)) => {
                let theirs = image::load_from_memory(&theirs).unwrap().to_rgb8();
                let worst = ours.as_raw().iter().zip(theirs.as_raw()).map(|(a, b)| a.abs_diff(*b)).max();
                let allowed = if name.ends_with(".jpg") { 3 } else { 0 };
                if ours.dimensions() != theirs.dimensions() || worst > Some(allowed) {
                    wrong.push(format!("{name}: {:?} {:?} {worst:?}", ours.dimensions(), theirs.dimensions()));
                }
                if dimensions(&bytes, &Limits::default()) != Ok(theirs.dimensions()) {
                    wrong.push(format!("{name}: dimensions"));
                }
            }
        }
    }
    assert!(seen > 30, "{seen} {wrong:#?}");
    assert!(wrong.is_empty(), "{seen} {wrong:#?}");
}

#[test]
fn no_image_is_lost_to_its_depth_or_its_ground() {
    let read = |picture: DynamicImage| {
        let mut png = std::io::Cursor::new(Vec::new());
        picture.write_to(&mut png, image::ImageFormat::Png).unwrap();
        Vec::from_iter(decode(png.get_ref(), &Limits::default()).unwrap().pixels().map(|pixel| pixel[0]))
    };
    let grey =
        |samples: [u16; 2]| DynamicImage::ImageLuma16(image::ImageBuffer::from_raw(2, 1, samples.into()).unwrap());
    assert_eq!(read(grey([2570, 65_535])), [10, 255]);
    assert_eq!(read(grey([160, 4095])), [10, 255], "a sensor of 12 bits");
    assert_eq!(read(grey([10, 255])), [10, 255]);

    let drawn = |ink| DynamicImage::ImageLumaA8(image::ImageBuffer::from_raw(2, 1, vec![0, 0, ink, 255]).unwrap());
    assert_eq!([read(drawn(255)), read(drawn(0))], [[0, 255], [255, 0]]);
}

#[test]
fn a_check_refuses_the_damaged_photographs_that_decoding_does() {
    let picture = RgbImage::from_fn(96, 160, |x, y| [(x * y) as u8, (3 * x) as u8, (x ^ y) as u8].into());
    let mut whole = Vec::new();
    picture.write_to(&mut Cursor::new(&mut whole), ImageFormat::Jpeg).unwrap();
    let limits = Limits { max_pixels: 1 << 16, ..Limits::default() };
    assert_eq!(decode(&jpeg::keep_top(&whole).unwrap(), &limits).unwrap().dimensions(), (96, 32));

    let mut stream = quorum_core::seed::Stream::named("damage", &[1]);
    let mut refused = 0;
    for case in 0..1500 {
        let mut bytes = whole.clone();
        // The tables are at the start.
        let reach = if case % 2 == 0 { 700 } else { bytes.len() };
        let at = stream.bits(3 * case) as usize % reach;
        let value = if case % 3 == 0 { 0xff } else { stream.bits(3 * case + 1) as u8 };
        bytes[at..].iter_mut().take(1 + stream.bits(3 * case + 2) as usize % 3).for_each(|byte| *byte = value);
        let decoded = decode(&bytes, &limits).map(|image| image.dimensions());
        assert_eq!(check(&bytes, &limits), decoded, "case {case}");
        refused += usize::from(decoded.is_err());
    }
    assert!((100..1400).contains(&refused), "{refused}");
}
