//! Whether the members would work with the certificates in the directory. Their machines check the times, by their own clocks.

use std::path::{Path, PathBuf};

use tls::{Purpose, Roots};

use super::directory::Directory;
use super::member_config::Member;
use super::rounds::Port;

pub fn check_certificates(directory: &Directory) -> Result<(), String> {
    let mut all = Vec::new();
    for member in &directory.members {
        all.push((member, member.settings().map_err(|exit| exit.message.unwrap_or_default())?));
    }
    let peer_cas = all.iter().filter_map(|(member, settings)| delivered(member, &settings.peer_tls.trusted_ca));
    let peer_cas: Vec<PathBuf> = peer_cas.collect();
    let operator_ca = [directory.operator().join("ca.pem")];
    for (member, settings) in &all {
        delivered(member, &settings.client_tls.trusted_ca).as_deref().map(read).transpose()?;
        for (port, tls, cas) in
            [(Port::Client, &settings.client_tls, &operator_ca[..]), (Port::Peer, &settings.peer_tls, &peer_cas)]
        {
            let Some(file) = delivered(member, &tls.cert) else { continue };
            let unusable = |why: String| format!("cannot use {}: {why}", file.display());
            tls::check_pair(&file, &member.local_path(&tls.key)).map_err(|error| unusable(error.to_string()))?;
            let chain = read(&file)?;
            let (leaf, now) = (&chain[0], directory.validity().now);
            for ca in cas {
                let roots = Roots::new(read(ca)?);
                if (leaf.not_before().0..=leaf.not_after().0).contains(&now.0) {
                    let verified = tls::verify(leaf, &chain[1..], &roots, Purpose::Server, now);
                    verified.map_err(|error| unusable(format!("{} does not accept it ({error})", ca.display())))?;
                    tls::check_host(leaf, member.urls(port)[0].host()).map_err(|error| unusable(error.to_string()))?;
                }
            }
        }
    }
    Ok(())
}

/// `None` for a file that only the machine has.
fn delivered(member: &Member, setting: &Path) -> Option<PathBuf> {
    Some(member.local_path(setting)).filter(|path| !setting.as_os_str().is_empty() && path.starts_with(&member.path))
}

/// There is at least one certificate.
fn read(file: &Path) -> Result<Vec<tls::Certificate>, String> {
    match tls::read_certificates(file) {
        Ok(certificates) if certificates.is_empty() => Err(format!("{} has no certificate", file.display())),
        read => read.map_err(|error| format!("cannot use {}: {error}", file.display())),
    }
}
