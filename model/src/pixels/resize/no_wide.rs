//! Replaces `wide.rs` on ARM. Its types are uninhabited, so every resize uses the plain loops.

use super::Taps;

pub const COLUMNS: usize = 1;

#[derive(Clone, Copy)]
pub enum Wide {}

pub enum Narrower {}

impl Wide {
    pub fn detect() -> Option<Self> {
        None
    }

    pub fn narrower(self, _: &[Taps], _: usize) -> Narrower {
        match self {}
    }

    pub fn vertical(self, _: &[u8], _: usize, _: &[i32], _: &mut Vec<u8>) {
        match self {}
    }
}

impl Narrower {
    pub fn append(&mut self, _: &[u8], _: &mut Vec<u8>) {
        match *self {}
    }
}
