//! CUDA graphs: what a stream was handed is recorded, and launched again as one.

use super::Result;
use super::recording::Recorder;
use crate::error::EngineError;
use candle_core::CudaDevice;
use candle_core::cuda::WrapErr;
use candle_core::cuda::cudarc::cublas::sys::cublasSetWorkspace_v2;
use candle_core::cuda::cudarc::driver::sys::CUgraphInstantiate_flags;
use candle_core::cuda::cudarc::driver::sys::CUstreamCaptureMode::CU_STREAM_CAPTURE_MODE_RELAXED;
use candle_core::cuda::cudarc::driver::{CudaGraph, CudaSlice, DevicePtr};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::AtomicBool;

/// Bytes that cuBLAS works in; what is usual on an H100.
const WORKSPACE: usize = 32 << 20;

/// Records on a device's stream.
pub struct Graphs {
    device: CudaDevice,
    enabled: AtomicBool,
    /// Given to cuBLAS: it would allocate one of its own while a step is recorded.
    _workspace: Option<CudaSlice<u8>>,
}

impl Graphs {
    /// On that device, if its memory comes in the order of the stream and no tensor waits for another stream's; not
    /// with `QUORUM_GRAPHS=0` in the environment (to compare).
    pub fn new(device: &CudaDevice) -> Self {
        let requested = std::env::var_os("QUORUM_GRAPHS").is_none_or(|v| v != "0");
        let able = device.cuda_stream().context().has_async_alloc() && !device.is_event_tracking();
        let workspace = if requested && able { workspace(device) } else { None };
        Self { device: device.clone(), enabled: AtomicBool::new(requested && able), _workspace: workspace }
    }
}

/// Memory that the device's products use from now on; none if cuBLAS does not take it.
fn workspace(device: &CudaDevice) -> Option<CudaSlice<u8>> {
    let memory = device.alloc_zeros::<u8>(WORKSPACE).ok()?;
    let stream = device.cuda_stream();
    let (at, used) = memory.device_ptr(&stream);
    // SAFETY: the memory is there for as long as this device's engine, and all of its products run on this stream.
    let taken = unsafe { cublasSetWorkspace_v2(*device.cublas_handle().handle(), at as *mut _, WORKSPACE) }.result();
    drop(used);
    taken.ok().map(|()| memory)
}

impl Recorder for Graphs {
    type Recorded = CudaGraph;

    fn enabled(&self) -> &AtomicBool {
        &self.enabled
    }

    /// Uploads and caches the shapes and strides that kernels read on the device, since nothing can be uploaded while
    /// recording.
    fn prepare(&self, work: &dyn Fn() -> Result<()>) -> Result<()> {
        let _cache_guard = self.device.enable_cuda_graph_htod_cache();
        work()
    }

    fn record(&self, work: &dyn Fn() -> Result<()>) -> Result<CudaGraph> {
        let _cache_guard = self.device.enable_cuda_graph_htod_cache();
        let stream = self.device.cuda_stream();
        stream.begin_capture(CU_STREAM_CAPTURE_MODE_RELAXED).w()?;
        let worked = catch_unwind(AssertUnwindSafe(work));
        // The capture must always end, or the stream never runs again.
        // Take any error deferred from a drop first, as it would prevent that.
        let freed = stream.context().check_err().w();
        let graph = stream.end_capture(CUgraphInstantiate_flags::CUDA_GRAPH_INSTANTIATE_FLAG_AUTO_FREE_ON_LAUNCH).w();
        worked.unwrap_or_else(|panic| resume_unwind(panic))?;
        freed?;
        graph?.ok_or_else(|| EngineError::Device("the stream recorded nothing".into()))
    }

    fn launch(&self, graph: &CudaGraph) -> Result<()> {
        Ok(graph.launch().w()?)
    }
}
