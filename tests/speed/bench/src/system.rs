//! What the kernel counts for a cluster: the work of a device of its own, and the packets between its members. Needs root.

use crate::BoxError;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use testkit::faults::firewall;

const DEVICE_BYTES: u64 = 2 << 30;
const SECTOR_BYTES: u64 = 512;

/// The standard output of a command, which must succeed.
pub fn output(command: &mut Command) -> Result<String, BoxError> {
    let program = command.get_program().display().to_string();
    match command.output().map_err(|error| format!("{program}: {error}"))? {
        output if output.status.success() => Ok(String::from_utf8(output.stdout)?),
        output => Err(format!("{program}: {}", String::from_utf8_lossy(&output.stderr)).into()),
    }
}

/// The rules of the packet filter and the fixed ports must not meet anybody else's traffic.
pub fn check_own_network() -> Result<(), BoxError> {
    let devices = std::fs::read_to_string("/proc/net/dev")?;
    let mut names = devices.lines().filter_map(|line| Some(line.split_once(':')?.0.trim()));
    match names.find(|name| *name != "lo") {
        Some(name) => Err(format!("this network has the device {name}; run the command under `unshare -n`").into()),
        None => Ok(()),
    }
}

/// Begins to count the IP packets from and to these ports.
pub fn count_traffic(ports: &[u16]) -> Result<(), BoxError> {
    check_own_network()?;
    let ports = Vec::from_iter(ports.iter().map(u16::to_string)).join(",");
    let rules = ["from-port", "to-port"].map(|side| format!("{side}={ports}"));
    firewall(&["--only-count", "set", "traffic"], &rules)?;
    Ok(())
}

/// The bytes since [`count_traffic`].
pub fn traffic_bytes() -> Result<u64, BoxError> {
    Ok(firewall(&["bytes", "traffic"], &[])?.parse()?)
}

/// A new ext4 file system on a loop device. It is unmounted when dropped.
pub struct Device {
    mount_point: PathBuf,
}

#[derive(Clone, Copy)]
pub struct DeviceCounts {
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub flushes: u64,
}

impl Device {
    pub fn mount(mount_point: &Path) -> Result<Device, BoxError> {
        let image = mount_point.with_extension("image");
        std::fs::File::create(&image)?.set_len(DEVICE_BYTES)?;
        std::fs::create_dir(mount_point)?;
        // The kernel would initialise the rest during the measurement.
        output(Command::new("mkfs.ext4").args(["-q", "-E", "lazy_itable_init=0,lazy_journal_init=0"]).arg(&image))?;
        output(Command::new("mount").args(["-o", "loop"]).args([&image, mount_point]))?;
        Ok(Device { mount_point: mount_point.to_owned() })
    }

    /// Includes what the page cache still had to write.
    pub fn counts(&self) -> Result<DeviceCounts, BoxError> {
        rustix::fs::syncfs(std::fs::File::open(&self.mount_point)?)?;
        let device = std::fs::metadata(&self.mount_point)?.dev();
        let path = format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(device), rustix::fs::minor(device));
        let numbers: Vec<u64> =
            std::fs::read_to_string(path)?.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
        let flushes = *numbers.get(15).ok_or("this kernel does not count flushes")?;
        Ok(DeviceCounts { read_bytes: numbers[2] * SECTOR_BYTES, written_bytes: numbers[6] * SECTOR_BYTES, flushes })
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        if let Err(error) = output(Command::new("umount").arg(&self.mount_point)) {
            eprintln!("{error}");
        }
    }
}
