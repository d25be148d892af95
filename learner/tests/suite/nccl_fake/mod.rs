//! Replaces the CUDA driver and NCCL with the fake C libraries beside this file. Ranks are threads of one process.
#![allow(dead_code)]

use super::isolated::{is_isolated, run_isolated};
use std::path::Path;
use std::process::Command;

fn compile(source: &str, library: &Path) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../learner/tests/suite/nccl_fake").join(source);
    let status = Command::new("cc")
        .args(["-O1", "-Wall", "-Werror", "-shared", "-fPIC", "-pthread", "-o"])
        .arg(library)
        .arg(source)
        .status();
    assert!(status.unwrap().success());
}

/// Runs this test once more in a process of its own with the fakes; true in that process.
pub fn inside(test: &str) -> bool {
    if is_isolated() {
        return true;
    }
    let folder = tempfile::tempdir().unwrap();
    compile("cuda.c", &folder.path().join("libcuda.so.1"));
    compile("nccl.c", &folder.path().join("libnccl.so.2"));
    // A process reads its library path only when it starts.
    run_isolated(test, &[("LD_LIBRARY_PATH", folder.path())]);
    false
}

/// Calls of `ncclCommAbort` in this process so far.
pub fn aborts() -> i32 {
    // SAFETY: the fake's function takes nothing and returns an int.
    unsafe {
        let library = libloading::Library::new("libnccl.so.2").unwrap();
        library.get::<extern "C" fn() -> i32>("fake_aborts").unwrap()()
    }
}

/// From now on `ncclCommAbort` does not return.
pub fn hang() {
    // SAFETY: the fake's function takes and returns nothing.
    unsafe {
        let library = libloading::Library::new("libnccl.so.2").unwrap();
        library.get::<extern "C" fn()>("fake_hang").unwrap()();
    }
}

/// Blocks of device memory that were given back in this process so far.
pub fn frees() -> i32 {
    // SAFETY: the fake's function takes nothing and returns an int.
    unsafe {
        let library = libloading::Library::new("libcuda.so.1").unwrap();
        library.get::<extern "C" fn() -> i32>("fake_frees").unwrap()()
    }
}

/// The next broadcast brings `rank` (not 0) one wrong bit.
pub fn damage(rank: i32) {
    // SAFETY: the fake's function takes an int and returns nothing.
    unsafe {
        let library = libloading::Library::new("libnccl.so.2").unwrap();
        library.get::<extern "C" fn(i32)>("fake_damage").unwrap()(rank);
        // Closed before NCCL is used it would forget.
        std::mem::forget(library);
    }
}
