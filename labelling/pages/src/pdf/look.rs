//! A digest of all that a PDF's pages are drawn from. Its title, its encryption and the numbers of its objects are left
//! out, so two files with the same digest look the same.

use hayro::hayro_syntax::Pdf;
use hayro::hayro_syntax::object::{Dict, Name, ObjRef, Object};
use std::collections::HashMap;

/// Keys that lead away from a page, or say only how something is stored.
const UNSEEN: [&[u8]; 7] =
    [b"Parent", b"Metadata", b"PieceInfo", b"LastModified", b"Length", b"Filter", b"DecodeParms"];
/// An annotation's page, and where it links to.
const LINKS: [&[u8]; 3] = [b"P", b"A", b"Dest"];

#[derive(Default)]
struct LookHasher<'a> {
    hasher: blake3::Hasher,
    pending: Vec<Object<'a>>,
    /// The order in which objects were reached, which stands in for their numbers.
    reached: HashMap<ObjRef, usize>,
}

pub(super) fn hash_look(file: &Pdf) -> String {
    let mut look = LookHasher::default();
    for page in file.pages().iter() {
        look.add(format!("{:?} {:?}", page.intersected_crop_box(), page.rotation()).as_bytes());
        look.add(page.page_stream().unwrap_or_default());
        let used = page.resources();
        for resources in [&used.fonts, &used.x_objects, &used.patterns, &used.shadings, &used.ext_g_states] {
            look.add_entries(resources);
        }
        look.pending.extend(page.raw().get::<Object>(b"Annots"));
        while let Some(object) = look.pending.pop() {
            look.add_object(object);
        }
    }
    format!("{:.32}", look.hasher.finalize().to_hex())
}

impl<'a> LookHasher<'a> {
    fn add(&mut self, bytes: &[u8]) {
        self.hasher.update(&(bytes.len() as u64).to_be_bytes()).update(bytes);
    }

    fn add_object(&mut self, object: Object<'a>) {
        match object {
            Object::Null(_) => self.add(b"null"),
            Object::Boolean(truth) => self.add(&[u8::from(truth)]),
            Object::Number(number) => self.add(&number.as_f32().to_be_bytes()),
            Object::String(text) => self.add(text.as_bytes()),
            Object::Name(name) => self.add(&name),
            Object::Dict(dict) => self.add_entries(&dict),
            Object::Array(array) => {
                for (raw, element) in array.raw_iter().zip(array.iter::<Object>()) {
                    self.follow(raw.as_obj_ref(), element);
                }
            }
            Object::Stream(stream) => {
                // Programs that save a file again may compress its streams, but leave its images as they are.
                let is_image = stream.dict().get::<Name>(b"Subtype").is_some_and(|kind| kind.as_str() == "Image");
                let decoded = if is_image { None } else { stream.decoded().ok() };
                self.add(&decoded.unwrap_or_else(|| stream.raw_data()));
                self.add_entries(stream.dict());
            }
        }
    }

    fn add_entries(&mut self, dict: &Dict<'a>) {
        let mut keys = Vec::from_iter(dict.keys().map(|key| key.to_vec()));
        keys.retain(|key| !UNSEEN.contains(&key.as_slice()));
        if dict.contains_key(b"Rect") {
            keys.retain(|key| !LINKS.contains(&key.as_slice()));
        }
        keys.sort();
        for key in keys {
            self.add(&key);
            if let Some(value) = dict.get::<Object>(&key) {
                self.follow(dict.get_ref(&key), value);
            }
        }
    }

    /// An object may be reached many times, even from itself.
    fn follow(&mut self, reference: Option<ObjRef>, object: Object<'a>) {
        if let Some(reference) = reference {
            if let Some(&order) = self.reached.get(&reference) {
                return self.add(&(order as u64).to_be_bytes());
            }
            self.reached.insert(reference, self.reached.len());
        }
        self.pending.push(object);
    }
}
