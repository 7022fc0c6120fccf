//! The CAs of a cluster's directory, and the certificates that they issue. Certificates and CAs of other issuers are kept.

use std::collections::BTreeSet;
use std::path::Path;

use cli::exit::Exit;

use super::{CAS, Directory};
use crate::setup::certificates::{Ca, Pair, Subject, Validity, new_key};
use crate::setup::files::{self, PUBLIC, SECRET};
use crate::setup::names::ROOT;
use crate::setup::payload::CA_ROUNDS;
use crate::setup::rounds::{Generation, Port};
use crate::setup::trust::{OwnCas, TrustedCa};

/// Which certificates an update issues again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reissue {
    All,
    /// Those that are missing, have expired, lack a name, or are not of the issuing CA.
    Invalid,
}

impl Directory {
    /// The validity of a certificate that is issued now.
    pub fn validity(&self) -> Validity {
        Validity { now: self.now, days: self.record.certificate_days }
    }

    pub fn ca(&self, port: Port, generation: Generation) -> Result<Ca, Exit> {
        Ca::load(&self.ca_pair(port, generation), self.now)
    }

    /// Whether the CA can issue certificates. `rebuild` records one that can't.
    pub fn has_key(&self, port: Port, generation: Generation) -> bool {
        !self.ca_pair(port, generation).key.with_extension("lost").exists()
    }

    /// A certificate of a CA without a key. It shows whether a member still trusts that CA.
    pub fn witness(&self, port: Port, generation: Generation) -> Pair {
        Pair::new(&self.files.root.join(CAS), &format!("{}-{generation}-witness", port.name()))
    }

    /// Records CAs of which only the certificates are left, and a certificate that may be one of theirs.
    pub fn adopt_keyless_ca(&self, port: Port, generation: Generation, cas: &str, issued: &Pair) -> Result<(), Exit> {
        let (pair, witness) = (self.ca_pair(port, generation), self.witness(port, generation));
        self.files.write(&pair.cert, cas, PUBLIC)?;
        self.files.write(
            &pair.key.with_extension("lost"),
            "The key of this CA was lost with the former directory.\n",
            PUBLIC,
        )?;
        let mut own = OwnCas::default();
        own.insert(self.ca_name(port, generation), &pair.cert);
        if !own.is_foreign(&issued.cert) && issued.load().is_ok() {
            self.files.write(&witness.cert, files::read(&issued.cert)?, PUBLIC)?;
            self.files.write(&witness.key, files::read(&issued.key)?, SECRET)?;
        }
        Ok(())
    }

    /// Whether the file has a certificate of another issuer.
    pub fn is_foreign(&self, certificate: &Path) -> bool {
        self.own_cas().is_foreign(certificate)
    }

    /// Brings certificates, trusted CAs and lists of endpoints in line with the stage, the members and the users.
    pub fn update(&self, reissue: Reissue) -> Result<(), Exit> {
        let (client_ca, client_bundle) = self.issuer_and_bundle(Port::Client)?;
        let (peer_ca, peer_bundle) = self.issuer_and_bundle(Port::Peer)?;
        let own = self.own_cas();
        for member in &self.members {
            for (port, ca, bundle) in [(Port::Client, &client_ca, &client_bundle), (Port::Peer, &peer_ca, &peer_bundle)]
            {
                let pair = Pair::new(&member.path, port.stem());
                let file = member.path.join(format!("{}-ca.pem", port.name()));
                self.files.write(&file, self.trusted(&file, bundle, &own)? + &self.revocations(port), PUBLIC)?;
                if self.keeps_foreign(&pair, &own, reissue) {
                    continue;
                }
                // Clients may use a name that somebody has added to the certificate.
                let mut hosts: BTreeSet<String> = member.urls(port).iter().map(|url| url.host().to_owned()).collect();
                for host in pair.hosts().into_iter().filter(|host| hosts.insert(host.clone())) {
                    self.note(format!(
                        "{} keeps the name {host:?}; to drop it, delete that file and renew",
                        pair.cert.display()
                    ));
                }
                self.certify(
                    ca,
                    &pair,
                    &Subject::Member { name: &member.name, hosts: Vec::from_iter(hosts) },
                    reissue,
                )?;
            }
            self.files.write(&member.path.join(CA_ROUNDS), format!("{}\n", self.stage().rounds()), PUBLIC)?;
        }
        for (user, path) in [&(ROOT.to_owned(), self.operator())].into_iter().chain(&self.users) {
            let file = path.join("ca.pem");
            self.files.write(&file, self.trusted(&file, &client_bundle, &own)?, PUBLIC)?;
            let pair = Pair::new(path, "client");
            if !self.keeps_foreign(&pair, &own, reissue) {
                self.certify(&client_ca, &pair, &Subject::User(user), reissue)?;
            }
        }
        self.update_endpoints()?;
        self.store_payloads()
    }

    /// A certificate of another issuer is the operator's business, even if it has expired.
    fn keeps_foreign(&self, pair: &Pair, own: &OwnCas, reissue: Reissue) -> bool {
        let is_foreign = own.is_foreign(&pair.cert);
        if is_foreign && reissue == Reissue::All {
            self.note(format!(
                "{} is from another issuer, so renew it there; delete it to get one of this cluster",
                pair.cert.display()
            ));
        }
        is_foreign
    }

    fn own_cas(&self) -> OwnCas {
        let mut own = OwnCas::default();
        for generation in 1..=*self.stage().involved().end() {
            for port in Port::BOTH {
                own.insert(self.ca_name(port, generation), &self.ca_pair(port, generation).cert);
            }
        }
        own
    }

    /// The new text of a file of CAs. It replaces the cluster's own CAs, and keeps all others.
    fn trusted(&self, file: &Path, bundle: &str, own: &OwnCas) -> Result<String, Exit> {
        let mut text = bundle.to_owned();
        for TrustedCa { name, pem, .. } in own.others_in(file)? {
            self.note(format!("{} goes on trusting the CA {name:?} until you remove it there", file.display()));
            text += &pem;
        }
        Ok(text)
    }

    /// The lines that make a member close the connections of the CAs which were dropped.
    fn revocations(&self, port: Port) -> String {
        let dropped = 1..*self.stage().trusted().start();
        dropped.map(|generation| format!("{} {}\n", tls::REVOKED_CA, self.ca_name(port, generation))).collect()
    }

    pub(super) fn ca_name(&self, port: Port, generation: Generation) -> String {
        format!("{} {} CA {generation}", self.record.name, port.name())
    }

    /// The CA that issues a port's certificates, and the PEM text of those that it trusts.
    fn issuer_and_bundle(&self, port: Port) -> Result<(Ca, String), Exit> {
        let stage = self.stage();
        for generation in stage.involved().filter(|generation| self.has_key(port, *generation)) {
            Ca::extend(&self.files, &self.ca_pair(port, generation), &self.ca_name(port, generation), self.validity())?;
        }
        let bundle: Result<String, Exit> =
            stage.trusted().map(|generation| files::read(&self.ca_pair(port, generation).cert)).collect();
        let issuer = stage.issuer();
        let ca = match self.has_key(port, issuer) {
            true => self.ca(port, issuer)?,
            false => Ca::load_in_place_of(&self.ca_pair(port, issuer).cert, &self.ca_pair(port, issuer + 1), self.now)?,
        };
        Ok((ca, bundle?))
    }

    /// A renewal keeps the key, so that nobody can read a certificate with the wrong one. A new CA brings new keys.
    fn certify(&self, ca: &Ca, pair: &Pair, subject: &Subject, reissue: Reissue) -> Result<(), Exit> {
        let key = match pair.load() {
            Ok((certificate, key))
                if ca.verify(&certificate, self.now).is_ok() && subject.is_named_in(&certificate) =>
            {
                match reissue {
                    Reissue::All => key,
                    Reissue::Invalid => return Ok(()),
                }
            }
            _ => new_key()?,
        };
        ca.issue(&self.files, pair, subject, &key, self.validity())
    }

    pub fn ca_pair(&self, port: Port, generation: Generation) -> Pair {
        Pair::new(&self.files.root.join(CAS), &format!("{}-{generation}", port.name()))
    }
}
