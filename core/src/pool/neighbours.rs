//! Finds each row's most similar images by the cosine of features centred over the pool.
//! Dot products use integers, so that ranks do not depend on the order of summation or on the instruction set.

use crate::parallel::parallel;

/// Maximum rows compared with each other. A larger pool is split into equal blocks of consecutive rows, so that time
/// grows linearly.
pub const BLOCK: usize = 8192;
/// Number of rows kept in the CPU cache while they are compared with all others.
const TILE: usize = 32;
/// Length of a quantised unit vector. The dot product of two fits in 32 bits.
const UNIT: f64 = 16384.0;

/// An image's features from a vision tower, as bf16.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Features(Vec<u16>);

impl Features {
    /// Rounds to the nearest bf16. `None` if `values` is empty or any value is not finite.
    pub fn new(values: &[f32]) -> Option<Self> {
        Self::checked(values.iter().map(|x| (x.to_bits().saturating_add(0x8000) >> 16) as u16).collect())
    }

    /// Encodes the features as little-endian bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(|x| x.to_le_bytes()).collect()
    }

    /// Reads [`Self::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::checked(bytes.as_chunks().0.iter().map(|&x| u16::from_le_bytes(x)).collect())
    }

    fn checked(values: Vec<u16>) -> Option<Self> {
        Some(Self(values)).filter(|this| !this.0.is_empty() && this.values().all(f64::is_finite))
    }

    fn values(&self) -> impl Iterator<Item = f64> {
        self.0.iter().map(|&x| f64::from(f32::from_bits(u32::from(x) << 16)))
    }
}

/// Rows and their cosines, the nearest first.
pub(crate) type Nearest = Vec<(usize, f32)>;

/// Compares any two images of a pool.
#[derive(Debug, Default)]
pub struct Similarity {
    /// Empty for a row without usable features.
    units: Vec<Vec<i16>>,
}

impl Similarity {
    pub fn new(features: &[Option<&Features>]) -> Self {
        let UsableRows { indices, features: usable, mean } = find_usable(features);
        let mut units = vec![Vec::new(); features.len()];
        indices.into_iter().zip(usable).for_each(|(i, row)| units[i] = unit(row, &mean));
        Self { units }
    }

    /// Whether the row has usable features.
    pub fn sees(&self, row: usize) -> bool {
        self.units.get(row).is_some_and(|unit| !unit.is_empty())
    }

    /// `None` unless both rows have features.
    pub fn cosine(&self, a: usize, b: usize) -> Option<f32> {
        (self.sees(a) && self.sees(b)).then(|| cosine(dot(&self.units[a], &self.units[b])))
    }
}

/// The rows whose features are as wide as the first.
struct UsableRows<'a> {
    indices: Vec<usize>,
    features: Vec<&'a Features>,
    /// The mean of `features`.
    mean: Vec<f64>,
}

fn find_usable<'a>(features: &[Option<&'a Features>]) -> UsableRows<'a> {
    let width = features.iter().flatten().next().map_or(0, |first| first.0.len());
    let usable = features.iter().enumerate().filter_map(|(i, f)| Some((i, f.filter(|f| f.0.len() == width)?)));
    let (indices, features): (Vec<usize>, Vec<&Features>) = usable.unzip();
    let mut mean = vec![0.0; width];
    for row in &features {
        mean.iter_mut().zip(row.values()).for_each(|(mean, x)| *mean += x / features.len() as f64);
    }
    UsableRows { indices, features, mean }
}

fn cosine(dot: i32) -> f32 {
    (f64::from(dot) / (UNIT * UNIT)) as f32
}

/// Returns up to `k` neighbours per row; ties go to the earlier row.
/// Rows without features, or with another width than the first, are excluded.
pub(crate) fn nearest(features: &[Option<&Features>], k: usize, threads: usize) -> Vec<Nearest> {
    let mut found = vec![Vec::new(); features.len()];
    let UsableRows { indices, features, mean } = find_usable(features);
    let width = mean.len();
    if features.is_empty() {
        return found;
    }
    let size = features.len().div_ceil(features.len().div_ceil(BLOCK));
    for (indices, block) in indices.chunks(size).zip(features.chunks(size)) {
        let units: Vec<i16> = block.iter().flat_map(|row| unit(row, &mean)).collect();
        let tile = |t: usize| Ok(search_tile(&units, width, t * TILE, k));
        let tiles = parallel(threads, block.len().div_ceil(TILE), |message| message, tile);
        // Only a bug can fail here, so panic rather than report a pool without neighbours.
        for (&row, best) in
            indices.iter().zip(tiles.unwrap_or_else(|message| panic!("{message}")).into_iter().flatten())
        {
            found[row] = best.into_iter().map(|(j, dot)| (indices[j], cosine(dot))).collect();
        }
    }
    found
}

/// Centres a row's features and scales them to length [`UNIT`].
fn unit(row: &Features, mean: &[f64]) -> Vec<i16> {
    let centred = || row.values().zip(mean).map(|(x, mean)| x - mean);
    let length = centred().map(|x| x * x).sum::<f64>().sqrt().max(f64::MIN_POSITIVE);
    centred().map(|x| (x / length * UNIT).round() as i16).collect()
}

/// The `k` largest dot products for each row of the tile that starts at row `first`.
fn search_tile(units: &[i16], width: usize, first: usize, k: usize) -> Vec<Vec<(usize, i32)>> {
    let tile: Vec<&[i16]> = units.chunks_exact(width).skip(first).take(TILE).collect();
    let mut best: Vec<Vec<(usize, i32)>> = vec![Vec::new(); tile.len()];
    for (j, other) in units.chunks_exact(width).enumerate() {
        for (i, (own, best)) in (first..).zip(tile.iter().zip(&mut best)) {
            let dot = dot(own, other);
            if i != j && best.get(k - 1).is_none_or(|&(_, least)| dot > least) {
                best.insert(best.partition_point(|&(_, larger)| larger >= dot), (j, dot));
                best.truncate(k);
            }
        }
    }
    best
}

fn dot(a: &[i16], b: &[i16]) -> i32 {
    a.iter().zip(b).map(|(&a, &b)| i32::from(a) * i32::from(b)).sum()
}
