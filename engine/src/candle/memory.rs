//! How much freed memory the CUDA driver keeps for the next tensor. Whenever the host waits for a device, the driver
//! hands back what its pool holds beyond a threshold, and that counts live tensors too.

use candle_core::Device;
use candle_core::cuda::cudarc::driver::sys::CUmemPool_attribute::{
    CU_MEMPOOL_ATTR_RELEASE_THRESHOLD, CU_MEMPOOL_ATTR_USED_MEM_CURRENT,
};
use candle_core::cuda::cudarc::driver::{DriverError, result};

/// Keeps all freed memory while it lives, and then a quarter of the GPU: a learner and a worker may share one.
pub(super) struct KeepMemory<'a>(&'a Device);

impl<'a> KeepMemory<'a> {
    pub fn on(device: &'a Device) -> Self {
        keep(device, |_| u64::MAX);
        Self(device)
    }
}

impl Drop for KeepMemory<'_> {
    fn drop(&mut self) {
        keep(self.0, |total| total / 4);
    }
}

/// Sets the threshold to the live bytes and those that `spare` makes of the GPU's.
fn keep(device: &Device, spare: fn(u64) -> u64) {
    let Device::Cuda(device) = device else { return };
    let stream = device.cuda_stream();
    let set = || -> Result<(), DriverError> {
        let mut live = 0u64;
        let spare = spare(stream.context().total_mem()? as u64);
        // SAFETY: the device is open, and both attributes are 64-bit numbers that are used during the call only.
        unsafe {
            let pool = result::device::get_default_mem_pool(stream.context().cu_device())?;
            result::mem_pool::get_attribute(pool, CU_MEMPOOL_ATTR_USED_MEM_CURRENT, (&raw mut live).cast())?;
            let mut threshold = live.saturating_add(spare);
            result::mem_pool::set_attribute(pool, CU_MEMPOOL_ATTR_RELEASE_THRESHOLD, (&raw mut threshold).cast())?;
            // Without waiting for the stream, which may hold a collective that never ends.
            result::mem_pool::trim_to(pool, usize::try_from(threshold).unwrap_or(usize::MAX))
        }
    };
    if let Err(error) = set() {
        tracing::debug!(%error, "freed memory of the GPU is not kept");
    }
}
