//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

pub mod collective {
    #[deprecated = "renamed to `Timeout`"]
    pub type Patience = crate::collective::Timeout;
}

#[cfg(feature = "nccl")]
impl crate::nccl::Device {
    #[deprecated = "renamed to `upload_overlapped`"]
    pub fn upload_aside(&self, at: usize, data: &[u8]) -> Result<(), crate::nccl::GpuError> {
        self.upload_overlapped(at, data)
    }

    #[deprecated = "renamed to `download_overlapped`"]
    pub fn download_aside(&self, at: usize, data: &mut [u8]) -> Result<(), crate::nccl::GpuError> {
        self.download_overlapped(at, data)
    }
}
