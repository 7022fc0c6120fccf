//! The directory over the years, and after interruptions. tests/deployment/production runs clusters with its files.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tls::{Purpose, Roots, UnixTime};

use super::certificates::{Ca, DAY_SECS, Pair, Subject, Validity};
use super::credentials::Credentials;
use super::directory::{Archive, Directory, Reissue};
use super::files::Files;
use super::member_config::set;
use super::names::{self, Machine};

const START: UnixTime = UnixTime(1_800_000_000);

fn after(days: i64) -> UnixTime {
    UnixTime(START.0 + days * DAY_SECS)
}

fn created() -> (TempDir, PathBuf) {
    let scratch = tempfile::tempdir().unwrap();
    let path = scratch.path().join("prod");
    let machines = names::machines(&["m2=fd00::2,m1=a.example.org".into()]).unwrap();
    fs::write(scratch.path().join("given.env"), "A=b\nAWS_SHARED_CREDENTIALS_FILE=keys\n").unwrap();
    fs::write(scratch.path().join("keys"), "first").unwrap();
    let credentials = Credentials::from_file(&scratch.path().join("given.env")).ok();
    let archive = Archive { url: "s3://b/p".into(), is_directory: false, credentials };
    let mut directory = Directory::create(&path, &machines, Some(&archive), START).unwrap();
    directory.add_user("app").unwrap();
    directory.update(Reissue::Invalid).unwrap();
    (scratch, path)
}

fn contents(path: &Path) -> BTreeMap<PathBuf, String> {
    if path.is_file() {
        return BTreeMap::from([(path.to_owned(), fs::read_to_string(path).unwrap())]);
    }
    fs::read_dir(path).unwrap().flat_map(|entry| contents(&entry.unwrap().path())).collect()
}

fn accepts(path: &Path, cas: &str, stem: &str, purpose: Purpose, now: UnixTime) -> bool {
    let roots = Roots::new(tls::read_certificates(&path.join(cas)).unwrap());
    tls::verify(&Pair::new(path, stem).load().unwrap().0, &[], &roots, purpose, now).is_ok()
}

fn works(path: &Path, now: UnixTime) -> bool {
    accepts(path, "members/m1/peer-ca.pem", "members/m2/peer", Purpose::Client, now)
        && accepts(path, "members/m1/client-ca.pem", "operator/client", Purpose::Client, now)
        && accepts(path, "members/m1/client-ca.pem", "users/app/client", Purpose::Client, now)
        && accepts(path, "users/app/ca.pem", "members/m2/server", Purpose::Server, now)
}

#[test]
fn nobody_gets_more_than_it_needs() {
    let (_scratch, path) = created();
    assert!(works(&path, START));
    assert!(!accepts(&path, "members/m1/peer-ca.pem", "users/app/client", Purpose::Client, START));
    assert!(!accepts(&path, "users/app/ca.pem", "users/app/client", Purpose::Server, START));
    assert_eq!(Pair::new(&path, "members/m1/server").load().unwrap().0.common_name(), "");
    let all = contents(&path);
    for (file, text) in &all {
        let is_key = text.contains("PRIVATE KEY");
        if is_key || ["root-password", "archive.key", "archive.env"].iter().any(|name| file.ends_with(name)) {
            assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o077, 0, "{file:?}");
        }
        assert!(!is_key || all.values().filter(|other| other.contains(text)).count() == 1, "{file:?}");
    }
}

#[test]
fn second_runs_change_nothing_and_renewals_lose_nothing() {
    let (_scratch, path) = created();
    let before = contents(&path);
    let machine = Machine::parse("m2=[fd00:0::2]").unwrap();
    assert!(Directory::create(&path, std::slice::from_ref(&machine), None, START).is_err());
    let mut directory = Directory::open(&path, after(1)).unwrap();
    assert!(Directory::open(&path, after(1)).is_err(), "it is locked");
    directory.add_member(&machine).unwrap();
    assert!(directory.add_member(&Machine::parse("m2=10.0.0.2").unwrap()).is_err());
    directory.add_user("app").unwrap();
    directory.update(Reissue::Invalid).unwrap();
    assert_eq!(contents(&path), before);
    assert!(!works(&path, after(366)));
    directory.update(Reissue::All).unwrap();
    assert!(works(&path, after(366)));
    let renewed = contents(&path);
    assert!(before.values().all(|text| renewed.values().any(|kept| kept == text)));
}

#[test]
fn an_extended_ca_needs_no_rounds_and_may_have_expired() {
    let (_scratch, path) = created();
    fs::copy(path.join("users/app/ca.pem"), path.join("first-ca.pem")).unwrap();
    Directory::open(&path, after(3600)).unwrap().update(Reissue::All).unwrap();
    assert!(accepts(&path, "first-ca.pem", "members/m1/server", Purpose::Server, after(3601)));
    assert!(works(&path, after(3900)));
    Directory::open(&path, after(9000)).unwrap().update(Reissue::Invalid).unwrap();
    assert!(works(&path, after(9000)));
}

#[test]
fn all_keys_have_the_curve_p384() {
    let (_scratch, path) = created();
    let keys: Vec<_> = contents(&path).into_iter().filter(|(_, text)| text.contains("PRIVATE KEY")).collect();
    assert!(keys.len() > 5, "{}", keys.len());
    for (file, text) in keys {
        assert!(rcgen::KeyPair::from_pem(&text).unwrap().is_compatible(&rcgen::PKCS_ECDSA_P384_SHA384), "{file:?}");
    }
}

#[test]
fn an_interrupted_round_is_completed() {
    let (_scratch, path) = created();
    let first_key = fs::read(path.join("users/app/client-key.pem")).unwrap();
    for _round in 1..=3 {
        let mut directory = Directory::open(&path, START).unwrap();
        directory.enter(directory.stage().next()).unwrap();
        drop(directory);
        // A key was written, but not its certificate.
        fs::write(path.join("members/m2/peer-key.pem"), rcgen::KeyPair::generate().unwrap().serialize_pem()).unwrap();
        Directory::open(&path, START).unwrap().update(Reissue::Invalid).unwrap();
        assert!(works(&path, START));
    }
    assert!(!accepts(&path, "operator/ca/client-1.pem", "users/app/client", Purpose::Client, START));
    assert_ne!(fs::read(path.join("users/app/client-key.pem")).unwrap(), first_key);
}

#[test]
fn a_lost_key_of_a_ca_is_an_error() {
    let (_scratch, path) = created();
    fs::remove_file(path.join("operator/ca/peer-1-key.pem")).unwrap();
    let before = contents(&path);
    assert!(Directory::open(&path, START).unwrap().update(Reissue::All).is_err());
    assert_eq!(contents(&path), before);
}

#[test]
fn changes_by_hand_stay_and_reach_a_new_member() {
    let (_scratch, path) = created();
    let config = |name: &str| fs::read_to_string(path.join("members").join(name).join("etcd.yml")).unwrap();
    let addition = "# Ours.\nquota-backend-bytes: 5\n";
    fs::write(path.join("members/m1/etcd.yml"), config("m1") + addition).unwrap();
    let mut directory = Directory::open(&path, START).unwrap();
    directory.add_member(&Machine::parse("no=10.0.0.3").unwrap()).unwrap();
    directory.update(Reissue::Invalid).unwrap();
    let join = "join: \"https://a.example.org:2379,https://[fd00::2]:2379,https://10.0.0.3:2379\"";
    assert!([config("m1"), config("no")].iter().all(|text| text.ends_with(addition) && text.contains(join)));
    assert!(set("join:\n  - a\n", "join", "b").is_err());
}

#[test]
fn added_cas_and_names_outlast_a_replacement() {
    let (_scratch, path) = created();
    let read = |file: &str| fs::read_to_string(path.join(file)).unwrap();
    let write = |file: &str, text: &str| fs::write(path.join(file), text).unwrap();
    Ca::create(&Files::new(&path), &Pair::new(&path, "company"), "company", START).unwrap();
    write(
        "members/m1/client-ca.pem",
        &(read("company.pem").replace('\n', "\r\n")
            + &read("members/m1/client-ca.pem")
            + &read("operator/ca/peer-1.pem")),
    );
    let subject = Subject::Member { name: "m1", hosts: vec!["*.balancer.example.org".to_owned()] };
    let ca = Ca::load(&Pair::new(&path, "operator/ca/client-1"), START).unwrap();
    let (key, validity) = (rcgen::KeyPair::generate().unwrap(), Validity { now: START, days: 9 });
    ca.issue(&Files::new(&path), &Pair::new(&path, "members/m1/server"), &subject, &key, validity).unwrap();
    write("members/m1/jwt.key", "secret");
    write(
        "members/m1/etcd.yml",
        &(read("members/m1/etcd.yml") + "auth-token: jwt,priv-key=./jwt.key,sign-method=HS256\n"),
    );
    let mut directory = Directory::open(&path, START).unwrap();
    directory.add_member(&Machine::parse("m3=10.0.0.3").unwrap()).unwrap();
    for round in 1..=3 {
        directory.enter(directory.stage().next()).unwrap();
        directory.update(Reissue::Invalid).unwrap();
        assert_eq!(read("members/m1/peer-ca.pem").contains(tls::REVOKED_CA), round == 3);
    }
    for member in ["m1", "m3"] {
        assert_eq!(
            read(&format!("members/{member}/client-ca.pem")),
            read("operator/ca/client-2.pem") + &read("company.pem") + "# Revoked CA: prod client CA 1\n"
        );
    }
    assert_eq!(Vec::from_iter(directory.missing_files(&directory.members[2])), ["jwt.key"]);
    assert_eq!(Pair::new(&path, "members/m1/server").hosts(), ["*.balancer.example.org", "a.example.org"]);
    assert_eq!(Pair::new(&path, "members/m3/server").hosts(), ["10.0.0.3"]);
    let before = contents(&path);
    directory.update(Reissue::Invalid).unwrap();
    assert_eq!(contents(&path), before);
}

#[test]
fn the_ca_of_another_cluster_with_the_same_name_stays_trusted() {
    let ((_scratch, path), (_other_scratch, other)) = (created(), created());
    let read = |root: &Path, file: &str| fs::read_to_string(root.join(file)).unwrap();
    let added = read(&other, "operator/ca.pem");
    fs::write(path.join("users/app/ca.pem"), read(&path, "users/app/ca.pem") + &added).unwrap();
    // By then the first CA must be extended, so it has two certificates.
    let mut directory = Directory::open(&path, after(3600)).unwrap();
    for _round in 1..=3 {
        directory.enter(directory.stage().next()).unwrap();
        directory.update(Reissue::Invalid).unwrap();
    }
    assert_eq!(read(&path, "users/app/ca.pem"), read(&path, "operator/ca/client-2.pem") + &added);
}

#[test]
fn a_retired_ca_is_dropped_after_its_files_were_deleted() {
    let (_scratch, path) = created();
    let read = |file: &str| fs::read_to_string(path.join(file)).unwrap();
    let mut directory = Directory::open(&path, START).unwrap();
    while directory.stage().involved().contains(&1) {
        directory.enter(directory.stage().next()).unwrap();
    }
    fs::remove_file(path.join("operator/ca/client-1.pem")).unwrap();
    directory.update(Reissue::Invalid).unwrap();
    assert_eq!(read("users/app/ca.pem"), read("operator/ca/client-2.pem"));
}

#[test]
fn a_foreign_ca_is_not_extended() {
    let (_scratch, path) = created();
    Ca::create(&Files::new(&path), &Pair::new(&path, "operator/ca/client-1"), "company", after(-3600)).unwrap();
    let before = contents(&path);
    assert!(Directory::open(&path, START).unwrap().update(Reissue::All).is_err());
    assert_eq!(contents(&path), before);
}

#[test]
fn a_copy_of_a_members_directory_is_no_member() {
    let (_scratch, path) = created();
    fs::create_dir(path.join("members/m1.bak")).unwrap();
    fs::copy(path.join("members/m1/etcd.yml"), path.join("members/m1.bak/etcd.yml")).unwrap();
    assert!(Directory::open(&path, START).err().unwrap().message.unwrap().contains("are both for m1"));
}

#[test]
fn names_are_checked() {
    for wrong in
        ["", "m1=", "=a", "../x=a", "a:2379", "https://a", "0.0.0.0", "10.0.0.256", "10.0.1", "*.a", "a,A.", "x=a,x=b"]
    {
        assert!(names::machines(&[wrong.into()]).is_err(), "{wrong}");
    }
    assert_eq!(Machine::parse("[FD00::1]"), Ok(Machine { name: "fd00--1".into(), host: "fd00::1".into() }));
    assert!(["10.0.0.1", "m1=a", "."].iter().all(|name| names::check_cluster(name).is_err()));
    assert!(
        ["root", "", "..", "a\nb", "root ", &"x".repeat(65)].iter().all(|user| names::user_directory(user).is_err())
    );
    for user in ["system:api", "a/../b", "Zoë O'Neil", "%72oot"] {
        let directory = names::user_directory(user).unwrap();
        assert!(!directory.contains('/'));
        assert_eq!(names::user_of(&directory).as_deref(), Some(user));
    }
}

#[test]
fn certificates_of_other_issuers_outlast_renewals_and_replacements() {
    let ((_scratch, path), (_other_scratch, namesake)) = (created(), created());
    let foreign = ["members/m1/server.pem", "members/m1/server-key.pem", "members/m2/peer.pem", "users/app/client.pem"];
    for file in foreign {
        fs::copy(namesake.join(file), path.join(file)).unwrap();
    }
    let own = fs::read(path.join("members/m1/peer.pem")).unwrap();
    let mut directory = Directory::open(&path, after(400)).unwrap();
    for _round in 1..=4 {
        directory.update(Reissue::All).unwrap();
        directory.enter(directory.stage().next()).unwrap();
    }
    for file in foreign {
        assert_eq!(fs::read(path.join(file)).unwrap(), fs::read(namesake.join(file)).unwrap(), "{file}");
    }
    assert_ne!(fs::read(path.join("members/m1/peer.pem")).unwrap(), own);
}

#[test]
fn a_failed_change_can_be_taken_back_whole() {
    let (_scratch, path) = created();
    fs::write(path.join("users/app/context.yml"), "endpoints:\n  - a\n").unwrap();
    let before = contents(&path);
    let mut directory = Directory::open(&path, after(400)).unwrap();
    directory.add_member(&Machine::parse("m3=10.0.0.3").unwrap()).unwrap();
    assert!(directory.update(Reissue::Invalid).is_err());
    assert_ne!(contents(&path), before);
    directory.files.undo().unwrap();
    assert_eq!(contents(&path), before);
    assert!(!path.join("members/m3").exists() && !path.join("operator/previous").exists());
}

#[test]
fn credentials_and_their_files_follow_the_source_unless_a_member_has_its_own() {
    let (_scratch, path) = created();
    let read = |file: &str| fs::read_to_string(path.join(file)).unwrap();
    assert_eq!(read("members/m1/aws-shared-credentials-file"), "first");
    let own = read("members/m2/archive.env") + "B=own\n";
    fs::write(path.join("members/m2/archive.env"), &own).unwrap();
    fs::write(path.join("operator/second"), "second").unwrap();
    fs::write(path.join("operator/archive.env"), "AWS_SHARED_CREDENTIALS_FILE=second\nAWS_CA_BUNDLE=/etc/hosts\n")
        .unwrap();
    Directory::open(&path, START).unwrap().update(Reissue::Invalid).unwrap();
    let variables = "\nAWS_CA_BUNDLE='/etc/hosts'\nAWS_SHARED_CREDENTIALS_FILE='aws-shared-credentials-file'\n";
    assert!(read("members/m1/archive.env").ends_with(variables));
    assert_eq!(read("members/m1/aws-shared-credentials-file"), "second");
    assert_eq!(read("members/m2/archive.env"), own);
}

#[test]
fn credentials_that_a_member_could_not_use_are_noticed() {
    let scratch = tempfile::tempdir().unwrap();
    let is_weak = |text: &str| {
        fs::write(scratch.path().join("env"), text).unwrap();
        Credentials::from_file(&scratch.path().join("env")).unwrap().weakness("s3://b/p?endpoint=http://h").is_some()
    };
    let keys = "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\n";
    assert!(!is_weak(keys));
    for text in ["", "AWS_ACCESS_KEY_ID=a", "aws_access_key_id=a", "AWS_PROFILE=me", "AZURE_STORAGE_KEY=k"] {
        assert!(is_weak(text), "{text}");
    }
    assert!(is_weak(&format!("{keys}AWS_SESSION_TOKEN=t")));
}

#[test]
fn files_are_read_however_an_editor_has_saved_them() {
    let with_mark = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |text: &str| with_mark(text).encode_utf16().flat_map(u16::to_le_bytes).collect();
    for is_utf16 in [false, true] {
        let encode = |text: &str| -> Vec<u8> { if is_utf16 { utf16(text) } else { with_mark(text).into() } };
        let (_scratch, path) = created();
        for file in ["operator/cluster.yml", "operator/context.yml", "operator/archive.env", "members/m1/etcd.yml"] {
            let text = fs::read_to_string(path.join(file)).unwrap();
            let repeated = if file.ends_with("etcd.yml") { "auto-compaction-retention: 2h\n" } else { "" };
            let settings = text.lines().filter(|line| !line.starts_with('#')).map(|line| format!("{line}\n"));
            fs::write(path.join(file), encode(&(settings.collect::<String>() + repeated))).unwrap();
        }
        let mut directory = Directory::open(&path, START).unwrap();
        directory.add_member(&Machine::parse("m3=10.0.0.3").unwrap()).unwrap();
        directory.update(Reissue::All).unwrap();
        assert_eq!(directory.members[2].settings().unwrap().auto_compaction_retention, "2h");
    }
}

#[test]
fn a_rebuilt_directory_leads_to_new_cas_without_an_outage() {
    let (scratch, old) = created();
    let installed = |name: &str| {
        let files = contents(&old.join("members").join(name)).into_iter();
        files
            .map(|(path, text)| (path.file_name().unwrap().to_string_lossy().into_owned(), text.into_bytes()))
            .collect()
    };
    let new = scratch.path().join("new");
    let mut directory = super::rebuild::rebuild(&new, &[installed("m2"), installed("m1")], START).unwrap();
    let is_kept = |file: &str| fs::read(new.join(file)).unwrap() == fs::read(old.join(file)).unwrap();
    let kept =
        ["members/m1/peer.pem", "members/m2/etcd.yml", "operator/archive.key", "operator/aws-shared-credentials-file"];
    assert!(kept.into_iter().all(is_kept));
    let trusts_old_user =
        || accepts(scratch.path(), "new/members/m1/client-ca.pem", "prod/users/app/client", Purpose::Client, START);
    directory.add_user("app").unwrap();
    for round in 1..=4 {
        directory.update(Reissue::Invalid).unwrap();
        assert!(works(&new, START), "{round}");
        assert_eq!(trusts_old_user(), round < 3);
        directory.enter(directory.stage().next()).unwrap();
    }
}
