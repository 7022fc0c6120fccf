//! Finds a chain from a certificate to a trusted authority, by the rules of Go's library.
//!
//! These rules are less strict than those of web browsers, and certificates of etcd's users depend on that: a leaf may
//! have version 1, may be an authority, and may itself be trusted; a trusted certificate of version 1 may sign others.

use std::collections::HashMap;

use gotext::format_unix_seconds;

use crate::certificate::Certificate;
use crate::certificate::time::UnixTime;
use crate::error::CertError;
use crate::signature;

/// The limit for signature checks per certificate.
const SIGNATURES_MAX: usize = 100;
/// The limit for comparisons between names and name constraints per certificate. An unauthenticated client determines
/// the number of both.
const COMPARISONS_MAX: usize = 250_000;

/// The purpose of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Server,
    Client,
}

/// Trusted certificates.
#[derive(Clone, Debug, Default)]
pub struct Roots {
    all: Vec<Certificate>,
    /// Indexes into `all` by subject.
    by_subject: HashMap<Vec<u8>, Vec<usize>>,
    /// The names in the file's lines that begin with [`crate::REVOKED_CA`].
    pub(crate) revoked_names: Vec<String>,
}

impl Roots {
    pub fn new(all: Vec<Certificate>) -> Roots {
        let mut roots = Roots::default();
        for certificate in all {
            if !roots.contains(&certificate) {
                roots.by_subject.entry(certificate.subject.clone()).or_default().push(roots.all.len());
                roots.all.push(certificate);
            }
        }
        roots
    }

    /// The encoded subjects of all certificates.
    pub fn subjects(&self) -> impl Iterator<Item = &[u8]> {
        self.all.iter().map(|root| root.subject.as_slice())
    }

    /// One of these CAs whose certificates `others` also trust, because `others` contain it or its issuer.
    pub(crate) fn first_trusted_by(&self, others: &Roots, now: UnixTime) -> Option<&Certificate> {
        self.all.iter().find(|root| {
            // An authority that was renewed with the same key has another certificate.
            let has_twin = others.of(&root.subject).any(|other| other.key == root.key);
            has_twin || verify(root, &self.all, others, Purpose::Client, now).is_ok()
        })
    }

    fn of(&self, subject: &[u8]) -> impl Iterator<Item = &Certificate> {
        self.by_subject.get(subject).into_iter().flatten().map(|index| &self.all[*index])
    }

    fn contains(&self, certificate: &Certificate) -> bool {
        self.of(&certificate.subject).any(|root| root.der == certificate.der)
    }
}

/// Checks that `leaf` is valid for `purpose`: a chain leads through some of `intermediates` to one of `roots`.
pub fn verify(
    leaf: &Certificate,
    intermediates: &[Certificate],
    roots: &Roots,
    purpose: Purpose,
    now: UnixTime,
) -> Result<(), CertError> {
    let (signatures, comparisons) = (0, 0);
    let mut search = ChainSearch {
        intermediates,
        roots,
        purpose,
        now,
        signatures,
        comparisons,
        last_error: None,
        hint: None,
        has_wrong_usage: false,
    };
    check_certificate(leaf, Position::Leaf, 0, now)?;
    let found = if roots.contains(leaf) { search.allows_purpose(&[leaf]) } else { search.extend(&mut vec![leaf])? };
    match (found, search.has_wrong_usage) {
        (true, _) => Ok(()),
        (false, true) => Err(CertError::WrongUsage),
        (false, false) => {
            Err(search.last_error.unwrap_or_else(|| CertError::UnknownAuthority(search.hint.map(Box::new))))
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Leaf,
    Intermediate,
    Root,
}

/// Checks a single certificate. `intermediates_below` is the number of certificates between it and the leaf.
fn check_certificate(
    certificate: &Certificate,
    position: Position,
    intermediates_below: usize,
    now: UnixTime,
) -> Result<(), CertError> {
    if certificate.unknown_critical {
        return Err(CertError::UnhandledCritical);
    }
    let (from, until) = certificate.valid;
    for (bound, late) in [(from, false), (until, true)] {
        if if late { now.0 > bound } else { now.0 < bound } {
            return Err(CertError::Expired {
                now: format_unix_seconds(now.0),
                bound: format_unix_seconds(bound),
                late,
            });
        }
    }
    if position == Position::Intermediate && !certificate.basic.is_some_and(|basic| basic.ca) {
        return Err(CertError::NotAnAuthority);
    }
    let path_len = certificate.basic.filter(|basic| basic.ca).and_then(|basic| basic.path_len);
    if position != Position::Leaf && path_len.is_some_and(|max| intermediates_below > max as usize) {
        return Err(CertError::PathTooLong);
    }
    Ok(())
}

/// The state of the search for a chain.
struct ChainSearch<'a> {
    intermediates: &'a [Certificate],
    roots: &'a Roots,
    purpose: Purpose,
    now: UnixTime,
    signatures: usize,
    comparisons: usize,
    /// The reason why the last issuer can't be part of a chain.
    last_error: Option<CertError>,
    /// The error and the name of the first candidate that has the right subject but has not signed the certificate.
    hint: Option<(CertError, String)>,
    /// Whether a complete chain was not valid for the purpose.
    has_wrong_usage: bool,
}

impl<'a> ChainSearch<'a> {
    /// Whether a chain that ends with an untrusted certificate can be extended to a trusted one.
    fn extend(&mut self, chain: &mut Vec<&'a Certificate>) -> Result<bool, CertError> {
        let Some(last) = chain.last().copied() else { return Ok(false) };
        let roots = self.roots.of(&last.issuer).map(|root| (root, Position::Root));
        let intermediates =
            self.intermediates.iter().filter(|other| other.subject == last.issuer).map(|o| (o, Position::Intermediate));
        for (candidate, position) in roots.chain(intermediates) {
            if contains_equivalent(chain, candidate) {
                continue;
            }
            self.signatures += 1;
            if self.signatures > SIGNATURES_MAX {
                return Err(CertError::TooManySignatures);
            }
            if let Err(error) = check_signature(last, candidate) {
                self.hint.get_or_insert_with(|| (error, candidate.common_name().to_owned()));
                continue;
            }
            if let Err(error) = self.check_issuer(chain, candidate, position) {
                self.last_error = Some(error);
                continue;
            }
            chain.push(candidate);
            let found = if position == Position::Root { self.allows_purpose(chain) } else { self.extend(chain)? };
            chain.pop();
            if found {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn check_issuer(
        &mut self,
        chain: &[&Certificate],
        candidate: &Certificate,
        position: Position,
    ) -> Result<(), CertError> {
        check_certificate(candidate, position, chain.len() - 1, self.now)?;
        let constraints = &candidate.constraints;
        self.comparisons += chain.iter().map(|below| constraints.comparisons(below)).sum::<usize>();
        if self.comparisons > COMPARISONS_MAX {
            return Err(CertError::TooManyConstraints);
        }
        chain.iter().try_for_each(|below| constraints.check(below))
    }

    /// Whether all certificates of a complete chain are valid for the purpose.
    fn allows_purpose(&mut self, chain: &[&Certificate]) -> bool {
        let is_allowed = chain.iter().map(|certificate| certificate.usages).all(|usages| {
            !usages.present
                || usages.any
                || match self.purpose {
                    Purpose::Server => usages.server,
                    Purpose::Client => usages.client,
                }
        });
        self.has_wrong_usage |= !is_allowed;
        is_allowed
    }
}

/// Whether the chain contains this certificate, or one with the same subject, key and names.
fn contains_equivalent(chain: &[&Certificate], candidate: &Certificate) -> bool {
    chain.iter().any(|one| {
        one.subject == candidate.subject
            && one.key == candidate.key
            && one.key_algorithm == candidate.key_algorithm
            && one.names.dns == candidate.names.dns
            && one.names.ips == candidate.names.ips
    })
}

/// Checks that `parent` may sign certificates and has signed this one.
fn check_signature(certificate: &Certificate, parent: &Certificate) -> Result<(), CertError> {
    let refuses = match parent.basic {
        Some(basic) => !basic.ca,
        None => parent.version == 3,
    };
    if refuses || parent.can_sign_certs == Some(false) {
        return Err(CertError::CannotSign);
    }
    signature::check_certificate(certificate, parent)
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, GeneralSubtree, IsCa, Issuer, KeyPair, NameConstraints};

    use super::*;

    /// Creates a certificate with wildcard names, and its authority with excluded names.
    fn leaf_and_authority(names: usize, excluded: usize) -> (Certificate, Certificate) {
        let mut ca_params = CertificateParams::default();
        ca_params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let excluded_subtrees = (0..excluded).map(|n| GeneralSubtree::DnsName(format!("e{n}.x"))).collect();
        ca_params.name_constraints = Some(NameConstraints { permitted_subtrees: Vec::new(), excluded_subtrees });
        let names: Vec<String> = (0..names).map(|n| format!("*.n{n}.y")).collect();
        let key = KeyPair::generate().unwrap();
        let authority = ca_params.self_signed(&key).unwrap();
        let own_key = KeyPair::generate().unwrap();
        let leaf = CertificateParams::new(names).unwrap().signed_by(&own_key, &Issuer::new(ca_params, key)).unwrap();
        (Certificate::parse(leaf.der()).unwrap(), Certificate::parse(authority.der()).unwrap())
    }

    #[test]
    fn comparisons_with_name_constraints_are_limited() {
        let verify_with = |names, excluded, is_trusted: bool| {
            let (leaf, authority) = leaf_and_authority(names, excluded);
            let (intermediates, roots) = if is_trusted { (vec![], vec![authority]) } else { (vec![authority], vec![]) };
            verify(&leaf, &intermediates, &Roots::new(roots), Purpose::Client, UnixTime::now())
        };
        assert_eq!(verify_with(500, 500, true), Ok(()));
        assert_eq!(verify_with(501, 500, true), Err(CertError::TooManyConstraints));
        // The limit also applies to untrusted authorities.
        assert_eq!(verify_with(2500, 2500, false), Err(CertError::TooManyConstraints));
    }
}
