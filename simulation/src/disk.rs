//! An SQLite VFS around the usual one: it fills up, dies at any write, and loses sectors that were not synced.

use crate::scenario::{Fault, Host};
use crate::world::world;
use anyhow::Context;
use rusqlite::ffi::{self, sqlite3_file, sqlite3_io_methods, sqlite3_vfs};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Bytes that reach a disk whole or not at all.
const SECTOR: u64 = 512;

thread_local! {
    /// Names and usual methods of the files that were opened.
    static OPENED: RefCell<BTreeMap<*mut sqlite3_file, (PathBuf, sqlite3_io_methods)>> = RefCell::default();
}

/// What a sector held before a write that is not synced yet.
pub struct Unsynced {
    path: PathBuf,
    offset: u64,
    before: Vec<u8>,
}

fn usual() -> Option<sqlite3_vfs> {
    // SAFETY: SQLite's own VFS is static.
    unsafe { ffi::sqlite3_vfs_find(c"unix".as_ptr()).as_ref().copied() }
}

/// Makes it the VFS of every connection of this process.
pub fn register() -> anyhow::Result<()> {
    let usual = usual().context("SQLite has no VFS named unix")?;
    let faulty = sqlite3_vfs { zName: c"faulty".as_ptr(), xOpen: Some(open), xDelete: Some(delete), ..usual };
    // SAFETY: it is never freed.
    let code = unsafe { ffi::sqlite3_vfs_register(Box::leak(Box::new(faulty)), 1) };
    anyhow::ensure!(code == ffi::SQLITE_OK, "SQLite refuses the VFS with code {code}");
    Ok(())
}

/// Simulates a power loss: none, some or all unsynced sectors revert to their old contents.
/// Returns the number reverted.
pub fn lose_power() -> std::io::Result<u64> {
    let lost: Vec<Unsynced> = world(|w| {
        let percent = w.dice.pick(&[0, 5, 50, 100]);
        std::mem::take(&mut w.unsynced).into_iter().rev().filter(|_| w.dice.within(0..100) < percent).collect()
    });
    for sector in lost.iter().filter(|sector| sector.path.exists()) {
        File::options().write(true).open(&sector.path)?.write_all_at(&sector.before, sector.offset)?;
    }
    Ok(lost.len() as u64)
}

fn survives() -> bool {
    world(|w| w.survives_write(Host::Coordinator.address()))
}

fn settle(path: &Path) {
    world(|w| w.unsynced.retain(|sector| sector.path != path));
}

/// Name and usual methods of a file that is to be changed; none if the coordinator does not live to do it.
fn changing(file: *mut sqlite3_file) -> Option<(PathBuf, sqlite3_io_methods)> {
    OPENED.with_borrow(|opened| opened.get(&file).cloned()).filter(|_| survives())
}

unsafe extern "C" fn open(
    vfs: *mut sqlite3_vfs,
    name: *const c_char,
    file: *mut sqlite3_file,
    flags: c_int,
    granted: *mut c_int,
) -> c_int {
    let Some(open) = usual().and_then(|vfs| vfs.xOpen) else { return ffi::SQLITE_CANTOPEN };
    // SAFETY: SQLite's arguments, handed on to the VFS that ours is a copy of.
    // A file that was opened has methods; ours are never freed.
    unsafe {
        let code = open(vfs, name, file, flags, granted);
        if code == ffi::SQLITE_OK && !name.is_null() {
            let path = CStr::from_ptr(name).to_string_lossy().into_owned();
            let usual = *(*file).pMethods;
            OPENED.with_borrow_mut(|opened| opened.insert(file, (path.into(), usual)));
            let faulty =
                sqlite3_io_methods { xWrite: Some(write), xSync: Some(sync), xTruncate: Some(truncate), ..usual };
            (*file).pMethods = Box::leak(Box::new(faulty));
        }
        code
    }
}

unsafe extern "C" fn delete(vfs: *mut sqlite3_vfs, name: *const c_char, _sync: c_int) -> c_int {
    let Some(delete) = usual().and_then(|vfs| vfs.xDelete).filter(|_| survives()) else { return ffi::SQLITE_IOERR };
    // SAFETY: SQLite's arguments, handed on.
    unsafe {
        settle(Path::new(&*CStr::from_ptr(name).to_string_lossy()));
        delete(vfs, name, 0)
    }
}

unsafe extern "C" fn write(file: *mut sqlite3_file, bytes: *const c_void, length: c_int, offset: i64) -> c_int {
    let Some((path, sqlite3_io_methods { xRead: Some(read), xWrite: Some(write), .. })) = changing(file) else {
        return ffi::SQLITE_IOERR;
    };
    let mut before = vec![0u8; length as usize];
    // SAFETY: `before` has space for `length` bytes.
    let grows = unsafe { read(file, before.as_mut_ptr().cast(), length, offset) } == ffi::SQLITE_IOERR_SHORT_READ;
    // Occasionally let a full disk take one more page, so that a transaction fails midway.
    if grows && world(|w| w.faults.contains(&Fault::FullDisk) && !w.dice.one_in(3)) {
        return ffi::SQLITE_FULL;
    }
    let mut at = offset as u64;
    let mut rest = &before[..];
    while !rest.is_empty() {
        let (sector, more) = rest.split_at(rest.len().min((SECTOR - at % SECTOR) as usize));
        world(|w| w.unsynced.push(Unsynced { path: path.clone(), offset: at, before: sector.to_vec() }));
        at += sector.len() as u64;
        rest = more;
    }
    // SAFETY: SQLite's arguments, handed on.
    unsafe { write(file, bytes, length, offset) }
}

extern "C" fn sync(file: *mut sqlite3_file, _flags: c_int) -> c_int {
    let Some((path, _)) = changing(file) else { return ffi::SQLITE_IOERR };
    settle(&path);
    ffi::SQLITE_OK
}

unsafe extern "C" fn truncate(file: *mut sqlite3_file, size: i64) -> c_int {
    let Some(truncate) = changing(file).and_then(|(_, usual)| usual.xTruncate) else { return ffi::SQLITE_IOERR };
    // SAFETY: SQLite's arguments, handed on.
    unsafe { truncate(file, size) }
}
