use std::collections::BTreeMap;
use std::fs;
use std::io::Cursor;
use std::os::unix::fs::symlink;
use std::path::Path;

use testkit::{TempDir, awkward_pairs};

use super::*;

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

fn pairs_of(source: Result<Source>) -> std::result::Result<Pairs, String> {
    let read = || -> Result<Pairs> {
        let mut sorter = Sorter::default();
        source?.read(&mut |entry| sorter.push(entry))?;
        let mut sorted = sorter.finish()?;
        std::iter::from_fn(|| sorted.next_entry().transpose()).map(|entry| entry.map(|it| (it.key, it.value))).collect()
    };
    read().map_err(|error| error.to_string())
}

/// `key=value` for each key, or the error.
fn shown(source: Result<Source>) -> String {
    let show = |(key, value): (Vec<u8>, Vec<u8>)| [&key[..], b"=", &value].concat();
    let text = |pairs: Pairs| pairs.into_iter().map(show).collect::<Vec<_>>().join(&b"|"[..]);
    pairs_of(source).map_or_else(|error| error, |pairs| String::from_utf8_lossy(&text(pairs)).into_owned())
}

fn read(format: Option<Format>, bytes: impl Into<Vec<u8>>) -> String {
    shown(Source::of_stream(Box::new(Cursor::new(bytes.into())), format))
}

fn written<'a>(format: Format, pairs: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> Vec<u8> {
    let mut writer = FileWriter::new(Vec::new(), format);
    pairs.into_iter().for_each(|(key, value)| writer.write(key, value).unwrap());
    writer.finish().unwrap()
}

fn write_folder(root: &Path, pairs: &Pairs) {
    let mut writer = FolderWriter::create(root).unwrap();
    pairs.iter().for_each(|(key, value)| writer.write(key, value).unwrap());
    writer.finish().unwrap();
}

fn files(root: &Path) -> Vec<String> {
    let entries = walkdir::WalkDir::new(root).sort_by_file_name().into_iter().map(|entry| entry.unwrap());
    let files = entries.filter(|entry| !entry.file_type().is_dir());
    files.map(|entry| entry.path().strip_prefix(root).unwrap().display().to_string()).collect()
}

#[test]
fn files_come_back_byte_for_byte_also_with_the_line_ends_of_windows() {
    for seed in 0..300 {
        let pairs = awkward_pairs(seed, seed as usize % 30);
        for format in [Format::Yaml, Format::Json, Format::JsonLines] {
            let text = String::from_utf8(written(format, pairs.iter().map(|(k, v)| (&k[..], &v[..])))).unwrap();
            assert!(!text.lines().any(|line| line.ends_with([' ', '\t'])), "seed {seed}: {text}");
            for text in [text.replace('\n', "\r\n"), text] {
                let back = pairs_of(Source::of_stream(Box::new(Cursor::new(text.clone())), None));
                assert!(back.as_ref() == Ok(&pairs), "seed {seed}: {:?}\n{text}", back.err());
            }
        }
    }
}

#[test]
fn folders_come_back_byte_for_byte_and_nothing_lands_outside() {
    let scratch = TempDir::new("folder");
    let root = scratch.path().join("a/b/c/keys");
    for seed in 0..40 {
        let pairs = awkward_pairs(seed, 30);
        write_folder(&root, &pairs);
        assert!(pairs_of(Source::open(&root, None)) == Ok(pairs), "seed {seed}");
        assert_eq!(files(scratch.path()).iter().filter(|path| path.starts_with("a/b/c/keys/")).count(), 30);
        assert_eq!(files(scratch.path()).len(), 30, "seed {seed}");
    }
}

#[test]
fn written_files_are_easy_to_read() {
    let pairs: [(&[u8], &[u8]); 6] = [
        (b"db/port", b"5432"),
        (b"db/url", b"postgres://db:5432/app"),
        (b"json", br#"{"a": 1}"#),
        (b"motd", b"Hello,\n\nworld\n"),
        (b"no", b"010"),
        (b"\xff", b"\xfe"),
    ];
    let text = |format, from: usize| String::from_utf8(written(format, pairs[from..].iter().copied())).unwrap();
    let yaml = "db/port: 5432\ndb/url: postgres://db:5432/app\njson: '{\"a\": 1}'\nmotd: |\n  Hello,\n\n  world\n\
                \"no\": \"010\"\n!!binary /w==: !!binary /g==\n";
    let first = "# Exported keys; incomplete without the line \"# End of export\".";
    assert_eq!(text(Format::Yaml, 0), format!("{first}\n{yaml}# End of export\n"));
    assert_eq!(text(Format::Json, 4), "{\n  \"no\": \"010\",\n  \"$base64:/w==\": {\"$base64\": \"/g==\"}\n}\n");
    let lines = "{\"key\":\"no\",\"value\":\"010\",\"first\":true}\n\
                 {\"key_base64\":\"/w==\",\"value_base64\":\"/g==\",\"last\":true}\n";
    assert_eq!(text(Format::JsonLines, 4), lines);
}

#[test]
fn trees_become_keys_and_values_stay_as_typed() {
    use Format::{Env, Json, Properties, Toml, Yaml};
    for (format, text, expected) in [
        (Yaml, "a: no\nb: 010\nc: 1e3\nd:\ne: ~\n1.0: 0x1F", "1.0=0x1F|a=no|b=010|c=1e3|d=|e=~"),
        (Yaml, "db:\n  hosts: [a, {b: c}]\n  none: {}\n---\nx: |\n  y\n---\n", "db/hosts/0=a|db/hosts/1/b=c|x=y\n"),
        (Yaml, "d: &d {a: 1, m: {x: 1}}\np:\n  <<: *d\n  m: {y: 2}\n", "d/a=1|d/m/x=1|p/a=1|p/m/y=2"),
        (Yaml, "a: &a {k: &v 1}\nb: {<<: [*a, {k: 2, l: *v}]}\n", "a/k=1|b/k=1|b/l=1"),
        (Yaml, "a: &x 1\nb: &x 2\nc: &y 3\nd: *x\n", "a=1|b=2|c=3|d=2"),
        (Yaml, "# nothing\n", ""),
        (Yaml, "a:\n  b: [\n    \"x\",\n  'y'\n  ]\n  c: {\n\"d\": \"e\nf\"\n}\n", "a/b/0=x|a/b/1=y|a/c/d=e f"),
        (
            Properties,
            "# c\\\n! c\n a = 1 #x \nb:Error: no\nc d\ne\na\\ b\\=\\:==\\t",
            "a=1 #x |a b=:==\t|b=Error: no|c=d|e=",
        ),
        (Properties, "a=1\na=x\\\n   #y\\\\\nb=\\u00e9\\ud83d\\ude00\\q\\", "a=x#y\\|b=é😀q"),
        (Env, "A=`a\nB=\"c\"`\n'C'=1\nD=\"x\"#c", "A=a\nB=\"c\"|C=1|D=x"),
        (Env, "A='a\\'s\\''\nB='b'\\''s'\nC='c'\"'\"'s'\nD='d:\\' # it's", "A=a's'|B=b's|C=c's|D=d:\\"),
        (Toml, "a = 0xFf_0\nb = -0\nc = 99999999999999999999", "a=0xFf_0|b=-0|c=99999999999999999999"),
        (Json, "// c\n{\"a\": /* \"\n**/ [1,], \"b\": \"\\\"//x\", // c\n}", "a/0=1|b=\"//x"),
        (
            Json,
            r#"{"a": {"b": [1e3, 1.10, true, null]}, "c": "\ud83d\ude00"}"#,
            "a/b/0=1e3|a/b/1=1.10|a/b/2=true|a/b/3=null|c=😀",
        ),
        (
            Toml,
            "a = 1e3\nb = 1_000\nc = +0.50\n[[t.u]]\nd = 1979-05-27 07:32:00Z\n'e f' = 'x'",
            "a=1e3|b=1_000|c=+0.50|t/u/0/d=1979-05-27 07:32:00Z|t/u/0/e f=x",
        ),
        (Yaml, "a: |\n  é\nb: |\n  é", "a=é\n|b=é"),
        (Yaml, "a: >+\n  x\n  y", "a=x y"),
        (Yaml, "a: |\n  x\n# c", "a=x\n"),
        (Yaml, "a: |\n  x\n  ", "a=x\n"),
        (Yaml, "a: |+\n  x\n\nb: 1", "a=x\n\n|b=1"),
        (
            Env,
            "# c\nexport A = 010 # c\nB=a#b=$C\nC=\"x\\n\\\"\ny\" # c\nD='\\n'\nE=\nF=é",
            "A=010|B=a#b=$C|C=x\n\"\ny|D=\\n|E=|F=é",
        ),
    ] {
        let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        for bytes in [text.into(), windows.into(), text.replace('\n', "\r").into(), utf16] {
            assert_eq!(read(Some(format), bytes), expected, "{text}");
        }
    }
}

#[test]
fn properties_in_utf16_without_a_mark_are_refused() {
    let utf16: Vec<u8> = "a=1\nb=2\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let refusal = read(Some(Format::Properties), utf16);
    assert!(refusal.ends_with("line 1: a zero byte; save the file as UTF-8"), "{refusal}");
}

#[test]
fn the_output_of_other_tools_is_recognised() {
    let etcd =
        r#"{"header":{"cluster_id":1},"kvs":[{"key":"YQ==","version":1,"value":"Yg=="},{"key":"Yw=="}],"count":2}"#;
    assert_eq!(read(None, etcd), "a=b|c=");
    let consul = "[\n\t{\n\t\t\"key\": \"a/\",\n\t\t\"flags\": 0,\n\t\t\"value\": null\n\t},{\"key\":\"a/b\",\"value\":\"Yg==\"}\n]";
    assert_eq!(read(Some(Format::Consul), consul), "a/=|a/b=b");
    assert_eq!(read(None, consul.replace("\"a/b\",", "\"a/b\",\"flags\":0,")), "a/=|a/b=b");
    for pairs in [r#"[{"key": "port", "value": "8080"}]"#, r#"[{"key": "a", "value": "no base64"}]"#] {
        assert!(read(None, pairs).contains("set --format consul"), "{pairs}");
    }
    assert_eq!(read(None, r#"{"key": "a", "other": "b"}"#), "key=a|other=b");
    assert_eq!(read(None, "{\n  \"key\": \"a\",\n  \"value\": \"b\"\n}"), "key=a|value=b");
    assert_eq!(read(None, "{a: b}"), "a=b");
    assert!(read(None, "[s]\na=1").ends_with("if this is another format, set --format"));
    assert_eq!(read(None, r#"{"count":1,"kvs":[{"value":"Yg==","key":"YQ=="}],"header":{}}"#), "a=b");
    assert_eq!(read(None, r#"{"header":{"revision":1,"cluster_id":1}}"#), "");
    assert_eq!(read(None, r#"{"header":{"revision":1}}"#), "header/revision=1");
}

#[test]
fn a_character_may_lie_across_two_buffers() {
    for padding in 0..3 {
        let value = " ".repeat(padding) + &"日".repeat(50_000);
        assert!(read(None, format!("{{\"a\": \"{value}\"}}")) == format!("a={value}"), "{padding}");
    }
}

#[test]
fn a_broken_file_is_refused_with_its_line() {
    use Format::{Consul, Env, Etcd, Json, JsonLines, Toml, Yaml};
    let laughs: String = (1..10).map(|n| format!("a{n}: &a{n} [{}]\n", format!("*a{}, ", n - 1).repeat(9))).collect();
    let (laughs, deep) = (format!("a0: &a0 {}\n{laughs}", "x".repeat(100_000)), "{\"a\":".repeat(200));
    for (format, text, expected) in [
        (Yaml, &b"a: {b: 1}\nc: 2\na: {d: 3}"[..], "line 3: duplicate key \"a\"; line 1 has it too"),
        (Yaml, b"a/b: 1\na:\n  b: 2", "line 3: duplicate key \"a/b\"; line 1 has it too"),
        (Yaml, b"a: 1\nb: {{ name }}", "line 2: a key must be text"),
        (Yaml, b"a: 1\nb: !vault x", "line 2: unknown tag !vault"),
        (Yaml, b"a: 1\nb: c: d", "line 2: mapping values are not allowed"),
        (Yaml, b"a: 1\nb: \xe9\nc: 2", "line 2: byte 0xe9 is not UTF-8"),
        (Yaml, b"a: 1\n\0b: 2", "line 2: a zero byte"),
        (Yaml, b"a:\n  b:\xc2\xa01", "line 2: a no-break space"),
        (Json, b" \n", "the file is empty"),
        (Json, b"{\"a\": 1 / 2}", "line 1: invalid JSON"),
        (Json, b"{\"a\": [,]}", "line 1: invalid JSON"),
        (JsonLines, b"/*\n{}", "line 2: invalid JSON: the file ends in a comment"),
        (Yaml, b"A=1", "line 1: expected a map of keys and values"),
        (Yaml, b"a: &a [*a]", "line 1: an alias contains itself"),
        (Yaml, laughs.as_bytes(), "line 4: anchors and aliases make more than 64 MiB"),
        (Json, deep.as_bytes(), "line 1: more than 100 levels are nested"),
        (Json, b"{\n\"a\": 1,\n\"a\": 2}", "line 3: duplicate key \"a\"; line 2 has it too"),
        (Json, b"{\n\"a\": 1\n\"b\": 2}", "line 3: invalid JSON"),
        (Json, b"{\n\"a\": 1,\n", "line 2: invalid JSON: Unexpected end of file"),
        (JsonLines, b"{\"key\":\"a\",\"value\":1}\n\n{\"key\":\"b\",\"vaule\":1}", "line 3: unknown field \"vaule\""),
        (JsonLines, b"{\"key\":\"a\"}", "line 1: \"value\" is missing"),
        (Etcd, b"{\"kvs\":[],\"more\":true}", "line 1: keys are missing"),
        (Consul, b"[\n{\"key\":\"a\",\"value\":\"plain text\"}]", "line 2: invalid base64"),
        (Toml, b"a = 1\n\na = 2", "line 3: invalid TOML: duplicate key"),
        (Env, b"A=1\nA=2", "line 2: duplicate key \"A\"; line 1 has it too"),
        (Env, b"A=1\nB=\"x\nC=2", "line 2: the quote is never closed"),
        (Env, b"A=\"a\"#b\"", "line 1: text follows the quoted value"),
        (Toml, b"a = 0x", "line 1: invalid TOML"),
        (Toml, "a = 1_0\u{660}".as_bytes(), "line 1: invalid TOML"),
        (Yaml, b"a: ! 1", "line 1: unknown tag !;"),
        (Yaml, b"<<: {a: 1}\n<<: {a: 2}", "line 2: a map can have only one <<"),
        (Yaml, b"\x1f\x8b\x08\0", "it is compressed"),
        (Env, b"A=1\nB", "line 2: expected NAME=value"),
    ] {
        let error = read(Some(format), text);
        assert!(error.starts_with(expected), "{expected}: {error}");
    }
}

#[test]
fn runs_are_merged_and_their_duplicates_found() {
    let mut sorter = Sorter::default();
    for (line, key) in (1..).zip(["c", "a", "d", "b", "d"]) {
        sorter.push(Entry { key: key.into(), line, value: Vec::new() }).unwrap();
        if line % 2 == 1 {
            sorter.end_run().unwrap();
        }
    }
    let mut sorted = sorter.finish().unwrap();
    assert_eq!([(); 3].map(|()| sorted.next_entry().unwrap().unwrap().line), [2, 4, 1]);
    assert_eq!(sorted.next_entry().unwrap_err().to_string(), "line 5: duplicate key \"d\"; line 3 has it too");
}

#[test]
fn a_folder_keeps_what_is_no_key_and_follows_no_link_outside() {
    let scratch = TempDir::new("folder");
    let (root, outside) = (scratch.path().join("keys"), scratch.path().join("outside"));
    for path in ["keys/.git/HEAD", "keys/db/.gitkeep", "keys/old/100%", "keys/old/100%~", "outside/secret"] {
        let path = scratch.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(path, "x")).unwrap();
    }
    symlink("old/100%", root.join("same")).and_then(|()| symlink("nobody@nowhere", root.join(".#lock"))).unwrap();
    assert_eq!(shown(Source::open(&root, None)), "old/100%=x|same=x");
    symlink(&outside, root.join("link")).unwrap();
    assert_eq!(shown(Source::open(&root, None)), "\"link\": the link leads out of the directory");
    let keys = ["", "../x", "a", "a/b", "db", "link/secret"];
    write_folder(&root, &keys.map(|key| (key.into(), b"y".to_vec())).into());
    let expected = "% %2E%2E/x .#lock .git/HEAD a/b a%value db/.gitkeep db%value link/secret old/100%~";
    assert_eq!(files(&root).join(" "), expected);
    assert_eq!(fs::read(outside.join("secret")).unwrap(), b"x");
    std::mem::forget(FolderWriter::create(&root).unwrap());
    assert!(shown(Source::open(&root, None)).starts_with("an export has not finished"));
}

#[test]
fn no_beginning_of_an_export_is_taken_for_all_of_it() {
    let inner = written(Format::Yaml, [(&b"x"[..], &b"y"[..])]);
    let pairs: [(&[u8], &[u8]); 3] = [(b"a", b"1"), (b"b", &inner), (b"c", b"text")];
    for format in [Format::Yaml, Format::Json, Format::JsonLines] {
        let whole = written(format, pairs);
        for length in 0..whole.len() - 1 {
            for format in [Some(format), None] {
                let found = pairs_of(Source::of_stream(Box::new(Cursor::new(whole[..length].to_vec())), format));
                assert!(found.unwrap_or_default().is_empty(), "{}", String::from_utf8_lossy(&whole[..length]));
            }
        }
    }
}

#[test]
fn exports_can_be_joined_sorted_and_added_to() {
    let of = |format, keys: &[&str]| {
        String::from_utf8(written(format, keys.iter().map(|key| (key.as_bytes(), &b"1"[..])))).unwrap()
    };
    let yaml = of(Format::Yaml, &["a"]) + &of(Format::Yaml, &["b"]) + "c: 1\n";
    let lines = of(Format::JsonLines, &["a", "b"]) + &of(Format::JsonLines, &["c"]);
    for text in [yaml, lines] {
        assert_eq!(read(None, text.lines().rev().collect::<Vec<_>>().join("\n")), "a=1|b=1|c=1");
        assert_eq!(read(None, text), "a=1|b=1|c=1");
    }
}

#[test]
fn a_name_with_an_unknown_extension_is_refused_unless_the_content_tells() {
    let read =
        |name: &str, bytes: &[u8]| shown(Source::named(Box::new(Cursor::new(bytes.to_vec())), Path::new(name), None));
    for name in ["app.json5", "APP.INI", "a.conf"] {
        assert!(read(name, b"a: 1").ends_with("rename it, or set --format"), "{name}");
        assert_eq!(read(name, br#"{"a": 1}"#), "a=1");
        assert_eq!(read(name, &written(Format::Yaml, [(&b"a"[..], &b"1"[..])])), "a=1");
    }
    for name in ["config", "/dev/fd/63", "tmp.x7GkQ2abCd", "app.yaml.tmpl", "app-1.2"] {
        assert_eq!(read(name, b"a: 1"), "a=1", "{name}");
    }
    assert_eq!(read("continued.properties", b"\\\n#b=2\na=1"), "a=1");
    assert_eq!(read("latin.properties", b"a=\xe9"), "a=é");
}

#[test]
fn likely_slips_are_found() {
    let doubt = |prefix: &str, prunes: bool, format: Format, text: &str| {
        let mut guard = Guard::new(prefix.as_bytes(), prunes, !format.has_whole_keys());
        let source = Source::of_stream(Box::new(Cursor::new(text.to_owned())), Some(format)).unwrap();
        let gaps = source
            .read(&mut |entry| {
                guard.note(&entry.key);
                Ok(())
            })
            .unwrap();
        let found = guard
            .prefix_concern()
            .map(|text| Concern { text, is_fatal: true })
            .or_else(|| guard.content_concern(&gaps));
        found.map_or(String::new(), |found| {
            format!("{} {}", if found.is_fatal { "refused" } else { "warned" }, found.text)
        })
    };
    let leased = r#"{"kvs":[{"key":"YQ==","value":"Yg==","lease":7},{"key":"Yg==","lease":0}]}"#;
    for (prefix, prunes, format, text, wanted) in [
        ("/", true, Format::Yaml, "a: 1", "refused --prune under \"/\""),
        ("/quorate/", true, Format::Yaml, "a: 1", "refused --prune under"),
        ("/registry/pods/", true, Format::Yaml, "a: 1", "refused --prune under"),
        ("/w/", true, Format::Yaml, "/w/a: 1", "refused all its keys begin"),
        ("/w/", false, Format::Yaml, "/w/a: 1", "warned all its keys begin"),
        (
            "/w/",
            false,
            Format::Yaml,
            "a: 1\n---\nspring:\n  config.activate:\n    on-profile: prod\nb: 2",
            "refused its documents",
        ),
        ("/w/", false, Format::Properties, "a=1\n#---\nspring.profiles=prod\na=2", "refused its documents"),
        ("/配置", false, Format::Yaml, "a: 1", "refused the keys would follow"),
        ("/cafe\u{301}", false, Format::Yaml, "a: 1", "refused the keys would follow"),
        ("/w/", false, Format::Properties, "a=1\r\n>>>>>>> main\r\n", "refused line 2 has a conflict mark"),
        ("/w/", false, Format::Env, "a='\n<<<<<<< HEAD\n'", "refused line 2 has a conflict mark"),
        ("", false, Format::Etcd, leased, "warned 1 of its keys had a lease"),
    ] {
        let found = doubt(prefix, prunes, format, text);
        assert!(found.starts_with(wanted), "{text}: {found}");
    }
    assert_eq!(doubt("/配置/", true, Format::Yaml, "a: |\n  <<<<<<< a\n  >>>>>>> b\n"), "");
    assert_eq!(doubt("/", false, Format::Yaml, "spring.profiles: prod"), "");
    assert_eq!(doubt("/w/", true, Format::Yaml, "spring.profiles.active: prod\n---\na: 1"), "");
}

#[test]
fn an_export_is_private_and_touches_only_the_files_that_change() {
    use std::os::unix::fs::MetadataExt;
    let scratch = TempDir::new("untouched");
    let root = scratch.path().join("keys");
    let mut pairs: Pairs = ["a", "d/b", "nul.txt", "COM1/x", "common"].map(|key| (key.into(), b"1".to_vec())).into();
    write_folder(&root, &pairs);
    assert_eq!(files(&root), ["%43OM1/x", "%6Eul.txt", "a", "common", "d/b"]);
    let metadata = |path: &str| root.join(path).symlink_metadata().unwrap();
    assert_eq!(["", "d", "d/b"].map(|path| metadata(path).mode() & 0o777), [0o700, 0o700, 0o600]);
    symlink("a", root.join("link")).and_then(|()| symlink("d", root.join("e"))).unwrap();
    fs::write(root.join(".gitlab-ci.yml"), "x").unwrap();
    pairs.extend(["link", "e/b"].map(|key| (key.into(), b"1".to_vec())));
    let inodes = || ["a", "d/b", "link", "e"].map(|path| metadata(path).ino());
    let before = inodes();
    write_folder(&root, &pairs);
    assert_eq!(inodes(), before);
    pairs.insert(b"a".to_vec(), b"2".to_vec());
    write_folder(&root, &pairs);
    assert_eq!((pairs_of(Source::open(&root, None)), inodes()[1]), (Ok(pairs), before[1]));
    assert!(Source::open(&root, None).unwrap().read(&mut |_| Ok(())).unwrap().hides(b".gitlab-ci.yml"));
}

#[test]
fn names_that_differ_only_in_case_are_found() {
    let scratch = TempDir::new("case");
    for (keys, wanted) in [(["Db/a", "db/b"], Some("db")), (["x/AB", "x/Ab"], Some("x/Ab")), (["Db/a", "Db/b"], None)] {
        let mut writer = FolderWriter::create(scratch.path()).unwrap();
        keys.iter().for_each(|key| writer.write(key.as_bytes(), b"").unwrap());
        assert_eq!(writer.case_conflict(), wanted.map(Path::new));
    }
}

#[test]
fn every_export_is_flat_and_comments_and_nesting_are_not() {
    let checked = |format, bytes: &[u8]| check_flat(Box::new(Cursor::new(bytes.to_vec())), format);
    for format in [Format::Yaml, Format::Json, Format::JsonLines] {
        let mut pairs = awkward_pairs(3, 500);
        pairs.insert(b"# a // b".to_vec(), b"one\n# End of export\n/* two */ # three\n".to_vec());
        checked(format, &written(format, pairs.iter().map(|(key, value)| (&key[..], &value[..])))).unwrap();
        checked(format, &written(format, [])).unwrap();
        checked(format, b"").unwrap();
    }
    for (format, text, reason) in [
        (Format::Yaml, "# why\n", "its comments would be lost"),
        (Format::Yaml, "a: '#' # why\n", "its comments would be lost"),
        (Format::Yaml, "a: !!binary IyMj # why\n", "its comments would be lost"),
        (Format::Yaml, "a: 1\nb: [2]\n", "line 2: the nesting would be lost"),
        (Format::Yaml, "Some notes.\n", "line 1: it is not a map of keys and values"),
        (Format::Json, "{\"a\": 1} // why", "its comments would be lost"),
        (Format::Json, "{\"a\": /* why */ 1}\n", "its comments would be lost"),
        (Format::Json, "{\"a\": {\"b\": 1}}", "line 1: the nesting would be lost"),
    ] {
        assert_eq!(checked(format, text.as_bytes()).unwrap_err().to_string(), reason, "{text}");
    }
}
