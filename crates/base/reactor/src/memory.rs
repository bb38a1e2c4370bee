//! Memory that is aligned for direct I/O. Any thread may read it and free it.

use std::ops::{Deref, DerefMut};
use std::slice;

#[repr(C, align(4096))]
struct Page([u8; 4096]);

#[derive(Default)]
pub struct AlignedMemory(Box<[Page]>);

impl AlignedMemory {
    /// At least `bytes` zeros.
    pub fn zeroed(bytes: usize) -> AlignedMemory {
        // SAFETY: zeros are valid bytes.
        AlignedMemory(unsafe { Box::new_zeroed_slice(bytes.div_ceil(size_of::<Page>())).assume_init() })
    }
}

impl Deref for AlignedMemory {
    type Target = [u8];
    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: pages consist of bytes, without padding.
        unsafe { slice::from_raw_parts(self.0.as_ptr().cast(), size_of_val(&*self.0)) }
    }
}

impl DerefMut for AlignedMemory {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        let bytes = self.len();
        // SAFETY: as above.
        unsafe { slice::from_raw_parts_mut(self.0.as_mut_ptr().cast(), bytes) }
    }
}
