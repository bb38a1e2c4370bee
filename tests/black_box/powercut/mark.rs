//! Adds marks to the dm-log-writes log from inside the virtual machine. This is equivalent to
//! `dmsetup message writes 0 mark TEXT`, but does not spawn a process.
//!
//! Why: an acknowledgement must be marked within a millisecond or two, before a flush for something else makes the
//! record durable. Starting a process takes longer, and a broker that acknowledges before its flush would pass.

use std::fs::File;
use std::os::fd::AsRawFd;

/// From linux/dm-ioctl.h: `DM_TARGET_MSG`, the version that introduced it, the size of `struct dm_ioctl`, and the
/// positions of its fields.
const TARGET_MESSAGE: libc::c_ulong = 0xc138_fd0e;
const VERSION: [u32; 3] = [4, 0, 0];
const HEAD_BYTES: usize = 312;
const SIZE_AT: usize = 12;
const START_AT: usize = 16;
const NAME_AT: usize = 48;

/// Writes marks to the device that keeps the log.
pub(crate) struct Marker {
    control: File,
    device: &'static str,
}

impl Marker {
    /// `device`: the name of the device that keeps the log.
    pub(crate) fn open(device: &'static str) -> Self {
        let control = File::options().read(true).write(true).open("/dev/mapper/control").expect("the device mapper");
        Self { control, device }
    }

    /// Appends `text` to the log, after all writes flushed so far. `text` must not contain spaces.
    pub(crate) fn mark(&self, text: &str) {
        let message = format!("mark {text}\0");
        let mut request = vec![0; HEAD_BYTES + size_of::<u64>()];
        request.extend(message.as_bytes());
        let size = u32::try_from(request.len()).expect("short");
        for (number, word) in VERSION.into_iter().enumerate() {
            request[number * 4..][..4].copy_from_slice(&word.to_ne_bytes());
        }
        request[SIZE_AT..][..4].copy_from_slice(&size.to_ne_bytes());
        request[START_AT..][..4].copy_from_slice(&(HEAD_BYTES as u32).to_ne_bytes());
        request[NAME_AT..][..self.device.len()].copy_from_slice(self.device.as_bytes());
        // SAFETY: the kernel accesses only as many bytes as the request's size field states, and the buffer outlives
        // the call.
        let done = unsafe { libc::ioctl(self.control.as_raw_fd(), TARGET_MESSAGE, request.as_mut_ptr()) };
        assert_eq!(done, 0, "marking: {}", std::io::Error::last_os_error());
    }
}
