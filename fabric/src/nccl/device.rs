//! A rank's GPU: one stream for collectives, one for concurrent copies, and a growable buffer. Nothing here waits for
//! another rank.

use super::error::GpuError;
use super::library::{Code, Driver, NOT_READY};
use cudarc::driver::sys::{CUdeviceptr, CUstream};
use std::ffi::c_void;

/// Stream flag: no implicit synchronization with the default stream.
const NON_BLOCKING: u32 = 1;
/// Timeout of a copy between host and device.
const COPY: std::time::Duration = std::time::Duration::from_secs(600);

/// The context of a device on this thread, its streams, and device memory.
pub struct Device {
    driver: &'static Driver,
    stream: CUstream,
    copy_stream: CUstream,
    buffer: CUdeviceptr,
    bytes: usize,
}

impl Device {
    /// Device number `ordinal`, made current on the calling thread.
    ///
    /// # Errors
    /// There is no driver or no such device.
    pub fn open(ordinal: usize) -> Result<Self, GpuError> {
        let driver = Driver::get()?;
        let check = |what: &str, code: Code| driver.check(&format!("CUDA device {ordinal}: {what}"), code);
        let mut device = 0;
        let mut context = std::ptr::null_mut();
        let mut opened =
            Self { driver, stream: std::ptr::null_mut(), copy_stream: std::ptr::null_mut(), buffer: 0, bytes: 0 };
        // SAFETY: each call writes one value through a valid pointer and reads values that earlier calls returned.
        unsafe {
            check("cuInit", (driver.init)(0))?;
            check("cuDeviceGet", (driver.device_get)(&mut device, ordinal as i32))?;
            check("cuDevicePrimaryCtxRetain", (driver.context_retain)(&mut context, device))?;
            check("cuCtxSetCurrent", (driver.context_set)(context))?;
            check("cuStreamCreate", (driver.stream_create)(&mut opened.stream, NON_BLOCKING))?;
            check("cuStreamCreate", (driver.stream_create)(&mut opened.copy_stream, NON_BLOCKING))?;
        }
        Ok(opened)
    }

    /// Returns the stream for collectives.
    pub fn stream(&self) -> CUstream {
        self.stream
    }

    /// Device memory of at least `bytes`, whose contents are undefined. The streams must be idle.
    ///
    /// # Errors
    /// The device is out of memory.
    pub fn reserve(&mut self, bytes: usize) -> Result<CUdeviceptr, GpuError> {
        if self.bytes < bytes {
            self.release();
            let mut buffer = 0;
            // SAFETY: writes the address of a new allocation.
            let code = unsafe { (self.driver.allocate)(&mut buffer, bytes) };
            self.driver.check(&format!("{bytes} bytes of device memory"), code)?;
            self.buffer = buffer;
            self.bytes = bytes;
        }
        Ok(self.buffer)
    }

    /// Zeroes `bytes` bytes at offset `at` of the buffer.
    ///
    /// # Errors
    /// The range is outside the buffer, or the driver fails.
    pub fn zero(&self, at: usize, bytes: usize) -> Result<(), GpuError> {
        if bytes == 0 {
            return Ok(());
        }
        let to = self.inside(at, bytes)?;
        // SAFETY: the range lies inside the buffer.
        self.driver.check("cuMemsetD8Async", unsafe { (self.driver.fill)(to, 0, bytes, self.stream) })
    }

    /// Queues a copy to offset `at`, before the operations that follow.
    /// The driver has read pageable memory, such as a slice's, by the time it returns.
    ///
    /// # Errors
    /// As for `zero`.
    pub fn upload<T: Copy>(&self, at: usize, data: &[T]) -> Result<(), GpuError> {
        self.to_device(at, data, self.stream)
    }

    /// Copies from offset `at`. Only called when the stream is idle, so that it does not wait for another rank.
    ///
    /// # Errors
    /// As for `zero`.
    pub fn download<T: Copy>(&self, at: usize, data: &mut [T]) -> Result<(), GpuError> {
        self.to_host(at, data, self.stream)
    }

    /// Copies to offset `at` while an operation on another part of the buffer is under way.
    ///
    /// # Errors
    /// As for `zero`.
    pub fn upload_overlapped(&self, at: usize, data: &[u8]) -> Result<(), GpuError> {
        self.to_device(at, data, self.copy_stream)?;
        self.finish_copy(self.copy_stream)
    }

    /// Waits for a stream that holds nothing but copies.
    fn finish_copy(&self, stream: CUstream) -> Result<(), GpuError> {
        let start = std::time::Instant::now();
        while !self.done(stream)? {
            if start.elapsed() > COPY {
                // Returning would free memory that the driver may still write.
                tracing::error!("a copy from or to the GPU has not finished after {} s", COPY.as_secs());
                std::process::abort();
            }
            std::thread::yield_now();
        }
        Ok(())
    }

    /// Copies from offset `at` while an operation on another part of the buffer is under way.
    ///
    /// # Errors
    /// As for `zero`.
    pub fn download_overlapped(&self, at: usize, data: &mut [u8]) -> Result<(), GpuError> {
        self.to_host(at, data, self.copy_stream)
    }

    fn to_device<T: Copy>(&self, at: usize, data: &[T], stream: CUstream) -> Result<(), GpuError> {
        let bytes = size_of_val(data);
        if bytes == 0 {
            return Ok(());
        }
        let to = self.inside(at, bytes)?;
        // SAFETY: source and target hold `bytes`.
        let code = unsafe { (self.driver.to_device)(to, data.as_ptr().cast::<c_void>(), bytes, stream) };
        self.driver.check("cuMemcpyHtoDAsync", code)
    }

    /// The driver may return before it has written pageable memory, such as a slice's, so this waits.
    fn to_host<T: Copy>(&self, at: usize, data: &mut [T], stream: CUstream) -> Result<(), GpuError> {
        let bytes = size_of_val(data);
        if bytes == 0 {
            return Ok(());
        }
        let from = self.inside(at, bytes)?;
        // SAFETY: source and target hold `bytes`; every caller's T is a number, for which all bits are valid.
        let code = unsafe { (self.driver.to_host)(data.as_mut_ptr().cast::<c_void>(), from, bytes, stream) };
        self.driver.check("cuMemcpyDtoHAsync", code)?;
        self.finish_copy(stream)
    }

    /// Whether all queued operations are done.
    ///
    /// # Errors
    /// One of them failed.
    pub fn idle(&self) -> Result<bool, GpuError> {
        self.done(self.stream)
    }

    fn done(&self, stream: CUstream) -> Result<bool, GpuError> {
        // SAFETY: the stream is this device's.
        match unsafe { (self.driver.stream_query)(stream) } {
            NOT_READY => Ok(false),
            code => self.driver.check("cuStreamQuery", code).map(|()| true),
        }
    }

    fn inside(&self, at: usize, bytes: usize) -> Result<CUdeviceptr, GpuError> {
        if at + bytes > self.bytes {
            return Err(GpuError::OutsideBuffer { from: at, to: at + bytes, size: self.bytes });
        }
        Ok(self.buffer + at as CUdeviceptr)
    }

    /// Leaks the buffer and returns its size in bytes. Freeing it would wait for whatever still runs on the device.
    pub fn abandon(&mut self) -> usize {
        self.buffer = 0;
        std::mem::take(&mut self.bytes)
    }

    fn release(&mut self) {
        if self.buffer != 0 {
            // SAFETY: allocated here, freed once; an error leaves nothing to do.
            unsafe { (self.driver.free)(self.buffer) };
        }
        self.buffer = 0;
        self.bytes = 0;
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        self.release();
        for stream in [self.stream, self.copy_stream].into_iter().filter(|s| !s.is_null()) {
            // SAFETY: created here, destroyed once.
            unsafe { (self.driver.stream_destroy)(stream) };
        }
    }
}
