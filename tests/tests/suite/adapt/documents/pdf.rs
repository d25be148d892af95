//! Writes small PDFs.

const HELVETICA: &str = "/Font << /F << /Type /Font /Subtype /Type1 /BaseFont /Helvetica >> >>";

pub struct Pdf {
    /// Each page's drawing operations.
    pub pages: Vec<String>,
    /// Entries of each page, of its resources and of the catalogue.
    pub page: String,
    pub resources: String,
    pub catalogue: String,
    /// Further objects, which are numbered from 3.
    pub objects: Vec<String>,
}

pub fn make_stream(entries: &str, data: &str) -> String {
    format!("<< {entries} /Length {} >>\nstream\n{data}\nendstream", data.len())
}

impl Pdf {
    /// Pages of 200 by 200 points.
    pub fn new(pages: &[&str]) -> Self {
        Self {
            pages: pages.iter().map(|&page| page.to_owned()).collect(),
            page: String::new(),
            resources: HELVETICA.into(),
            catalogue: String::new(),
            objects: Vec::new(),
        }
    }

    /// Each page is filled with a grey of so many tenths.
    pub fn from_greys(tenths: &[u8]) -> Self {
        Self { pages: tenths.iter().map(|grey| format!("0.{grey} g 0 0 200 200 re f")).collect(), ..Self::new(&[]) }
    }

    pub fn write(&self) -> String {
        let first = 3 + self.objects.len();
        let kids = String::from_iter((0..self.pages.len()).map(|at| format!("{} 0 R ", first + 2 * at)));
        let mut objects = vec![
            format!("<< /Type /Catalog /Pages 2 0 R {} >>", self.catalogue),
            format!("<< /Type /Pages /MediaBox [0 0 200 200] /Kids [{kids}] /Count {} >>", self.pages.len()),
        ];
        objects.extend(self.objects.clone());
        for operations in &self.pages {
            let Self { page, resources, .. } = self;
            let content = objects.len() + 2;
            let entries = format!("/Parent 2 0 R /Resources << {resources} >> /Contents {content} 0 R {page}");
            objects.extend([format!("<< /Type /Page {entries} >>"), make_stream("", operations)]);
        }
        let size = objects.len() + 1;
        let mut file = "%PDF-1.7\n".to_owned();
        let mut table = format!("xref\n0 {size}\n0000000000 65535 f \n");
        for (number, object) in (1..).zip(objects) {
            table += &format!("{:010} 00000 n \n", file.len());
            file += &format!("{number} 0 obj\n{object}\nendobj\n");
        }
        format!("{file}{table}trailer\n<< /Size {size} /Root 1 0 R >>\nstartxref\n{}\n%%EOF\n", file.len())
    }
}
