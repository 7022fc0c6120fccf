//! A full disk and a read-only one. Both are small file systems in memory, which only root can mount.

use super::{Report, count_keys, no_panic, run_to_end};
use crate::BoxError;
use crate::workload;
use client::rpc::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::PutRequest;
use std::path::{Path, PathBuf};
use std::process::Command;
use testkit::server::ServerConfig;

/// Runs the tests.
pub async fn all(config: &ServerConfig, report: &mut Report) -> Result<(), BoxError> {
    full(config, report).await?;
    read_only(config, report)
}

/// A mounted file system; unmounted when dropped.
struct Mount(PathBuf);

impl Mount {
    fn new(path: PathBuf, options: &str) -> Result<Mount, BoxError> {
        std::fs::create_dir_all(&path)?;
        mount(&["-t", "tmpfs", "-o", options, "tmpfs"], &path)?;
        Ok(Mount(path))
    }

    fn remount(&self, options: &str) -> Result<(), BoxError> {
        mount(&["-o", &format!("remount,{options}")], &self.0)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        match Command::new("umount").arg(&self.0).status() {
            Ok(status) if status.success() => {}
            other => eprintln!("cannot unmount {}: {other:?}", self.0.display()),
        }
    }
}

fn mount(words: &[&str], path: &Path) -> Result<(), BoxError> {
    let status = Command::new("mount").args(words).arg(path).status()?;
    if status.success() { Ok(()) } else { Err(format!("mount {words:?} failed").into()) }
}

/// Writes until the disk is full. The server must report this and exit, and serve all acknowledged writes after it has
/// space again.
async fn full(config: &ServerConfig, report: &mut Report) -> Result<(), BoxError> {
    let mount = Mount::new(config.data.with_extension("full"), "size=72m")?;
    // The server's output is written next to the data directory, so only the data is on the small disk.
    let case = ServerConfig { data: mount.0.join("data"), ..config.clone() };
    let server = case.start()?;
    let channel = workload::connect(case.url()).await?;
    let mut kv = KvClient::new(channel.clone());
    let mut acknowledged = 0;
    loop {
        let key = format!("data/{acknowledged:06}");
        let put = PutRequest { key: key.into(), value: vec![b'x'; 100_000].into(), ..Default::default() };
        match kv.put(put).await {
            Ok(_) => acknowledged += 1,
            Err(_) => break,
        }
        if acknowledged > 3000 {
            return Err("the disk did not become full".into());
        }
    }
    if acknowledged < 10 {
        return Err(format!("a write failed long before the disk was full:\n{}", server.tail()).into());
    }
    drop(server);
    no_panic(&case.log(), "a full disk")?;
    mount.remount("size=900m")?;
    let server = case.start()?;
    let found = count_keys(&workload::connect(case.url()).await?).await?;
    server.stop()?;
    no_panic(&case.log(), "after a full disk")?;
    if found < acknowledged {
        return Err(format!("only {found} of {acknowledged} acknowledged writes exist").into());
    }
    report.pass(&format!("a full disk: all {acknowledged} acknowledged writes exist after space was freed"));
    Ok(())
}

fn read_only(config: &ServerConfig, report: &mut Report) -> Result<(), BoxError> {
    let mount = Mount::new(config.data.with_extension("read-only"), "size=1m")?;
    mount.remount("ro")?;
    let data = mount.0.join("data");
    let url = config.url();
    let words = ["--data-dir", &data.to_string_lossy(), "--listen-client-urls", &url, "--advertise-client-urls", &url];
    let (status, text) = run_to_end(&config.binary, &words)?;
    if status.success() || !text.to_lowercase().contains("read-only file system") || text.contains("panicked at") {
        return Err(format!("a read-only directory: {status}\n{text}").into());
    }
    report.pass("a read-only directory");
    Ok(())
}
