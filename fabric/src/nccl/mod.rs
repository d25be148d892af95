//! NCCL communicators, with one GPU per rank. They are non-blocking: every wait polls until a deadline and then aborts,
//! so a lost or missing rank causes an error instead of a hang. The libraries are loaded at run time.
//!
//! NCCL does not report which rank is late. With two ranks it is the other one; with more, the coordinator names them.

mod broadcast;
mod device;
mod error;
mod library;

pub use broadcast::{Way, broadcast};
pub use device::Device;
pub use error::GpuError;
pub use library::{Code, Driver, Functions, IN_PROGRESS};

use crate::collective::{CollectiveError, Timeout};
use cudarc::driver::sys::CUstream;
use cudarc::nccl::sys::{ncclComm_t, ncclConfig_t, ncclDataType_t, ncclRedOp_t, ncclUniqueId};
use std::ffi::{c_int, c_void};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_micros(200);
/// How long to wait for `ncclCommAbort` or `ncclCommDestroy`, which run on a separate thread.
const END: Duration = Duration::from_secs(5);
/// "Not set", in NCCL's configuration.
const UNSET: c_int = c_int::MIN;
/// The release whose configuration this file fills in, and the first with non-blocking communicators.
const VERSION: u32 = 2_28_09;
const OLDEST: c_int = 2_14_00;

/// Bytes of a group's id.
pub const ID: usize = 128;
/// NCCL's codes for data types and reductions.
pub const FLOAT: c_int = ncclDataType_t::ncclFloat32 as c_int;
pub const BF16: c_int = ncclDataType_t::ncclBfloat16 as c_int;
pub const BYTE: c_int = ncclDataType_t::ncclUint8 as c_int;
pub const SUM: c_int = ncclRedOp_t::ncclSum as c_int;

/// Returns the address `offset` bytes into `buffer`.
pub fn at(buffer: u64, offset: usize) -> *mut c_void {
    (buffer as usize + offset) as *mut c_void
}

/// A new group's id: rank 0 makes it and the coordinator hands it to the others.
///
/// # Errors
/// NCCL cannot be loaded or finds no network interface.
pub fn new_id() -> Result<Vec<u8>, CollectiveError> {
    let start = Instant::now();
    let what = "group id";
    let functions = Functions::get().map_err(|reason| CollectiveError::failed(what, start, reason))?;
    let mut id = ncclUniqueId { internal: [0; ID] };
    // SAFETY: writes 128 bytes.
    let code = unsafe { (functions.unique_id)(&mut id) };
    functions.check(code).map_err(|reason| CollectiveError::failed(what, start, reason))?;
    Ok(id.internal.iter().map(|&byte| byte as u8).collect())
}

/// Whether device number `device` and NCCL can be used by this process.
///
/// # Errors
/// The error names what is missing.
pub fn usable(device: usize) -> Result<(), GpuError> {
    Device::open(device)?;
    supported(Functions::get()?)
}

fn supported(functions: &Functions) -> Result<(), GpuError> {
    let mut version = 0;
    // SAFETY: writes one number.
    functions.check(unsafe { (functions.version)(&mut version) })?;
    if version < OLDEST {
        return Err(GpuError::OldNccl { version });
    }
    Ok(())
}

/// A rank of a group. Used on the thread that formed it.
pub struct Communicator {
    functions: &'static Functions,
    /// Null once ended.
    handle: ncclComm_t,
    device: Device,
    rank: usize,
    world: usize,
    timeout: Timeout,
}

impl Communicator {
    /// Joins group `id` as `rank` of `world`, on CUDA device `device`. Returns once all ranks have joined.
    ///
    /// # Errors
    /// A rank has not joined by the deadline, or the library, device or id is unusable.
    pub fn form(
        id: &[u8],
        rank: usize,
        world: usize,
        device: usize,
        timeout: Timeout,
    ) -> Result<Self, CollectiveError> {
        const FORM: &str = "forming the group";
        let start = Instant::now();
        let fail = |reason: GpuError| CollectiveError::failed(FORM, start, reason);
        if id.len() != ID || rank >= world {
            let reason = format!("an id of {} bytes for rank {rank} of {world} does not fit", id.len());
            return Err(CollectiveError::failed(FORM, start, reason));
        }
        let device = Device::open(device).map_err(fail)?;
        let functions = Functions::get().map_err(fail)?;
        supported(functions).map_err(fail)?;
        let mut unique = ncclUniqueId { internal: [0; ID] };
        for (to, &from) in unique.internal.iter_mut().zip(id) {
            *to = from as _;
        }
        let mut group = Self { functions, handle: std::ptr::null_mut(), device, rank, world, timeout };
        let mut config = configuration();
        // SAFETY: writes the communicator; the device's context is current on this thread; NCCL copies the
        // configuration.
        let code = unsafe { (functions.init)(&mut group.handle, world as c_int, unique, rank as c_int, &mut config) };
        let formed = group.settle(FORM, start, code);
        formed.inspect_err(|_| group.abort())?;
        Ok(group)
    }

    pub fn rank(&self) -> usize {
        self.rank
    }

    pub fn world(&self) -> usize {
        self.world
    }

    /// The device's memory, and copies from and to it.
    pub fn device(&self) -> &Device {
        &self.device
    }

    /// Reserves `bytes` of device memory for an operation.
    ///
    /// # Errors
    /// The group has ended, or the device is out of memory.
    pub fn prepare(&mut self, operation: &str, start: Instant, bytes: usize) -> Result<u64, CollectiveError> {
        if self.handle.is_null() {
            return Err(CollectiveError::failed(operation, start, "the group has ended"));
        }
        self.device.reserve(bytes.max(1)).map_err(|e| CollectiveError::failed(operation, start, e))
    }

    /// Starts one operation and waits for it to complete. Any failure ends the group.
    ///
    /// # Errors
    /// A rank is lost, or misses the deadline counted from `start`.
    pub fn call(
        &mut self,
        operation: &str,
        start: Instant,
        begin: impl FnOnce(&Functions, ncclComm_t, CUstream) -> Code,
    ) -> Result<(), CollectiveError> {
        self.begin(operation, start, begin)?;
        self.finish(operation, start)
    }

    /// The first half of `call`: queues the operation.
    ///
    /// # Errors
    /// As for `call`.
    pub fn begin(
        &mut self,
        operation: &str,
        start: Instant,
        begin: impl FnOnce(&Functions, ncclComm_t, CUstream) -> Code,
    ) -> Result<(), CollectiveError> {
        let code = begin(self.functions, self.handle, self.device.stream());
        self.settle(operation, start, code).inspect_err(|_| self.abort())
    }

    /// The second half of `call`: waits for all queued operations.
    ///
    /// # Errors
    /// As for `call`.
    pub fn finish(&mut self, operation: &str, start: Instant) -> Result<(), CollectiveError> {
        self.drain(operation, start).inspect_err(|_| self.abort())
    }

    /// Waits until the last non-blocking call has queued its work.
    fn settle(&self, operation: &str, start: Instant, code: Code) -> Result<(), CollectiveError> {
        self.functions.check(code).map_err(|reason| CollectiveError::failed(operation, start, reason))?;
        while self.state(operation, start)? == IN_PROGRESS {
            self.wait(operation, start)?;
        }
        Ok(())
    }

    /// Waits until the stream is idle.
    fn drain(&self, operation: &str, start: Instant) -> Result<(), CollectiveError> {
        while !self.device.idle().map_err(|reason| CollectiveError::failed(operation, start, reason))? {
            // An error of another rank shows here; the stream alone would stay busy.
            self.state(operation, start)?;
            self.wait(operation, start)?;
        }
        Ok(())
    }

    fn state(&self, operation: &str, start: Instant) -> Result<Code, CollectiveError> {
        let mut state = 0;
        // SAFETY: the communicator is alive; writes one number.
        let code = unsafe { (self.functions.state)(self.handle, &mut state) };
        let both = self.functions.check(code).and_then(|()| self.functions.check(state));
        both.map(|()| state).map_err(|reason| CollectiveError::failed(operation, start, reason))
    }

    fn wait(&self, operation: &str, start: Instant) -> Result<(), CollectiveError> {
        let late = || if self.world == 2 { vec![1 - self.rank] } else { Vec::new() };
        self.timeout.check(operation, start, late)?;
        // Spin for the first millisecond, where latency matters for small reductions, then sleep to save CPU.
        if start.elapsed() > Duration::from_millis(1) {
            std::thread::sleep(POLL)
        } else {
            std::thread::yield_now()
        }
        Ok(())
    }

    /// Leaves a group whose work is done on all ranks, after flushing this rank's pending sends, which an abort could
    /// lose. The group's deadline, counted from `start`, applies here too.
    ///
    /// # Errors
    /// As for `call`; the group has ended all the same.
    pub fn close(mut self, start: Instant) -> Result<(), CollectiveError> {
        const CLOSE: &str = "leaving the group";
        if self.handle.is_null() {
            return Err(CollectiveError::failed(CLOSE, start, "the group has ended"));
        }
        // SAFETY: the communicator is alive, and afterwards it is only polled and then destroyed or aborted.
        let code = unsafe { (self.functions.finalize)(self.handle) };
        self.settle(CLOSE, start, code).inspect_err(|_| self.abort())?;
        self.end(self.functions.destroy);
        Ok(())
    }

    /// Ends the communicator with its kernels on the device, so that no other rank waits for this one.
    /// Later calls are errors.
    pub fn abort(&mut self) {
        self.end(self.functions.abort);
    }

    /// Runs `with` on a separate thread, because it may wait for NCCL's threads.
    /// On timeout the buffer is leaked, as it may still be in use.
    fn end(&mut self, with: unsafe extern "C" fn(ncclComm_t) -> Code) {
        let handle = std::mem::replace(&mut self.handle, std::ptr::null_mut()) as usize;
        if handle == 0 {
            return;
        }
        let (done, finished) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            // SAFETY: the last use of the communicator, which was alive.
            let code = unsafe { with(handle as ncclComm_t) };
            let _ = done.send(code);
        });
        if finished.recv_timeout(END).is_err() {
            let bytes = self.device.abandon();
            let seconds = END.as_secs();
            tracing::warn!(
                seconds,
                bytes,
                "the NCCL communicator does not end; leaving it and its device memory behind"
            );
        }
    }
}

/// NCCL's default configuration, but non-blocking.
fn configuration() -> ncclConfig_t {
    ncclConfig_t {
        size: size_of::<ncclConfig_t>(),
        magic: 0xcafe_beef,
        version: VERSION,
        blocking: 0,
        cgaClusterSize: UNSET,
        minCTAs: UNSET,
        maxCTAs: UNSET,
        netName: std::ptr::null(),
        splitShare: UNSET,
        trafficClass: UNSET,
        commName: std::ptr::null(),
        collnetEnable: UNSET,
        CTAPolicy: UNSET,
        shrinkShare: UNSET,
        nvlsCTAs: UNSET,
        nChannelsPerNetPeer: UNSET,
        nvlinkCentricSched: UNSET,
    }
}

impl Drop for Communicator {
    /// Aborts without waiting for other ranks.
    fn drop(&mut self) {
        self.abort();
    }
}
