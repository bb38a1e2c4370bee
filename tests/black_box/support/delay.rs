//! A link that delays IP packets, so that TCP itself sees the round trip. It needs only TUN devices, not netem.
//!
//! Invariants: packets keep their order. The threads end when the devices are removed.
//! Not here: addresses and routes (`network`).

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

pub(super) const MTU: usize = 9000;
/// Position of the destination in an IPv4 header.
const DESTINATION: Range<usize> = 16..20;

pub(crate) struct Link {
    one_way_us: Arc<AtomicU64>,
}

impl Link {
    /// Carries packets among the devices, each to the one that has its destination.
    pub(super) fn between(devices: BTreeMap<Ipv4Addr, File>) -> Link {
        let (one_way_us, (sender, packets)) = (Arc::new(AtomicU64::new(0)), mpsc::channel());
        for device in devices.values() {
            let (mut device, sender) = (device.try_clone().expect("a descriptor is free"), sender.clone());
            let one_way_us = Arc::clone(&one_way_us);
            thread::spawn(move || {
                let mut packet = [0; MTU];
                while let Ok(length) = device.read(&mut packet) {
                    let due = Instant::now() + Duration::from_micros(one_way_us.load(Ordering::Relaxed));
                    sender.send((due, packet[..length].to_vec())).expect("the receiver outlives the senders");
                }
            });
        }
        thread::spawn(move || {
            for (due, packet) in packets {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                let destination: [u8; 4] = packet[DESTINATION].try_into().expect("four bytes");
                // A packet that cannot be delivered is lost, as on any link.
                _ = devices.get(&destination.into()).map(|mut device| device.write(&packet));
            }
        });
        Link { one_way_us }
    }

    pub(crate) fn set_round_trip(&self, time: Duration) {
        self.one_way_us.store(u64::try_from(time.as_micros() / 2).expect("short"), Ordering::Relaxed);
    }
}

/// Creates a TUN device, which lasts as long as the file is open.
pub(super) fn device(name: &str) -> File {
    let file = File::options().read(true).write(true).open("/dev/net/tun").expect("the machine has TUN devices");
    // SAFETY: all zeros are a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    request.ifr_name.iter_mut().zip(name.bytes()).for_each(|(place, byte)| *place = byte as libc::c_char);
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: the call reads and writes only the struct.
    let result = unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, &raw mut request) };
    assert_eq!(result, 0, "{name}: {}", std::io::Error::last_os_error());
    file
}
