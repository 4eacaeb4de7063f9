//! Archives and encodings: what is read, and what is refused.

use crate::build;

use build::{encodings, exported, gzip, layout, tar};
use proptest::prelude::*;
use switchyard_planner::archive::{Error, unpack};
use switchyard_planner::encoding::decode;

/// Returns the files of an archive as `name=content`.
fn files(bytes: &[u8]) -> Vec<String> {
    let entries = unpack(bytes, 1 << 20).unwrap().unwrap();
    entries
        .iter()
        .map(|entry| format!("{}={}", entry.name, String::from_utf8_lossy(&entry.content)))
        .collect()
}

fn refused(bytes: &[u8]) -> Error {
    unpack(bytes, 1 << 20).unwrap_err()
}

#[test]
fn text_is_not_an_archive() {
    for text in ["", "a: b", "PK: x", &format!("{}mustard", "#".repeat(256))] {
        assert!(encodings(text).iter().all(|bytes| unpack(bytes, 0) == Ok(None)), "{text}");
    }
}

#[test]
fn documents_are_returned_by_name_and_the_rest_is_left_out() {
    let long = format!("{}/c.json", "d".repeat(200));
    let plain = tar(&[
        ("b.YAML", b"old"),
        (&long, b"3"),
        ("a.yml", b"1"),
        ("b.YAML", b"2"),
        ("README.md", b"x"),
        ("log.gz", &gzip(b"x")),
        ("._a.yml", b"x"),
        (".github/ci.yaml", b"x"),
        ("artifacthub-pkg.yml", b"x"),
        ("manifest.json", b"{}"),
    ]);
    let expected = ["a.yml=1", "b.YAML=2", &format!("{long}=3"), "manifest.json={}"];
    assert_eq!(files(&plain), expected);
    assert_eq!(files(&gzip(&plain)), expected);
    assert_eq!(files(&gzip(b"a: b")), ["=a: b"]);
}

#[test]
fn an_exported_design_is_found_whatever_its_name() {
    for name in ["Shop.yml", "Shop", ".NET shop.yml", "shop v1.2"] {
        let image = exported(&[(name, b"design"), ("artifacthub-pkg.yml", b"x")]);
        assert_eq!(files(&image), [format!("{name}=design")]);
        assert_eq!(files(&gzip(&image)), files(&image));
        assert_eq!(files(&tar(&[("in.tar", &image)])), [format!("in.tar/{name}=design")]);
    }
}

#[test]
fn layers_of_an_oci_layout_are_read_in_order() {
    let lower = gzip(&tar(&[("a.yaml", b"old"), ("b.yaml", b"2")]));
    let upper = tar(&[("a.yaml", b"1")]);
    for folder in ["", "./", "shop/"] {
        let image =
            layout(folder, &[("", &lower), ("", &upper), ("c.json", b"3"), ("README.md", b"x")]);
        assert_eq!(files(&image), ["a.yaml=1", "b.yaml=2", "c.json=3"]);
    }
    let deleting = layout("", &[("", &lower), ("", &tar(&[(".wh.a.yaml", b"")]))]);
    assert!(matches!(refused(&deleting), Error::Image(_)));
}

#[test]
fn what_cannot_be_read_is_refused_with_the_remedy() {
    let chart =
        gzip(&tar(&[("web/Chart.yaml", b"name: web"), ("web/templates/a.yaml", b"{{ x }}")]));
    let mut linked = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Symlink);
    header.set_size(0);
    linked.append_link(&mut header, "a.yaml", "b.yaml").unwrap();
    for (bytes, part) in [
        (layout("", &[("", &chart)]), "helm template"),
        (chart, "helm template"),
        (b"PK\x03\x04rest".to_vec(), "zip files are not supported"),
        (tar(&[("a.yaml", b"1"), ("more.zip", b"PK\x03\x04rest")]), "zip files are not supported"),
        (tar(&[("a.yaml", b"1"), ("more.tgz", b"<html>")]), "\"more.tgz\" in it is not an archive"),
        (tar(&[]), "contains no .yaml"),
        (tar(&[("README.md", b"x")]), "contains no .yaml"),
        (tar(&[("manifest.json", br#"[{"Layers": ["gone"]}]"#)]), "\"gone\" is missing"),
        (tar(&[("manifest.json", br#"[{"Layers": []}, {"Layers": []}]"#)]), "several images"),
        (linked.into_inner().unwrap(), "\"a.yaml\" in the archive is a link"),
    ] {
        let message = refused(&bytes).to_string();
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn an_archive_that_is_cut_off_never_yields_a_part_of_its_files() {
    let plain = tar(&[("a.yaml", b"1"), ("b.yaml", &[b'2'; 600])]);
    for whole in [gzip(&plain), plain.clone()] {
        for length in 0..whole.len() {
            if let Ok(Some(entries)) = unpack(&whole[..length], 1 << 20) {
                assert_eq!(Some(entries), unpack(&plain, 1 << 20).unwrap(), "{length}");
            }
        }
    }
}

#[test]
fn size_entries_and_nesting_are_limited() {
    let part = gzip(&[b' '; 600_000]);
    assert_eq!(files(&tar(&[("a.yaml.gz", &part)])).len(), 1);
    assert_eq!(
        refused(&tar(&[("a.yaml.gz", &part), ("b.yaml.gz", &part)])),
        Error::TooLarge(1 << 20)
    );
    assert_eq!(
        refused(&gzip(&tar(&[("unread.bin", &vec![0; 2 << 20])]))),
        Error::TooLarge(1 << 20)
    );
    assert_eq!(unpack(&tar(&[("a.yaml", &[b' '; 101])]), 100), Err(Error::TooLarge(100)));

    let entry = tar(&[("a.yaml", b"")]);
    let many = |count: usize| [&entry[..512].repeat(count)[..], &entry[512..]].concat();
    assert_eq!(files(&many(20_000)), ["a.yaml="]);
    assert_eq!(refused(&many(20_001)), Error::TooManyEntries);

    let nested =
        |levels: usize| (1..levels).fold(entry.clone(), |inner, _| tar(&[("in.tar", &inner)]));
    assert_eq!(files(&nested(4)), ["in.tar/in.tar/in.tar/a.yaml="]);
    assert_eq!(refused(&nested(5)), Error::TooDeep);
    assert_eq!(refused(&(0..10).fold(entry.clone(), |inner, _| gzip(&inner))), Error::TooDeep);
}

#[test]
fn bytes_that_are_not_text_are_refused_with_their_line() {
    for (bytes, start) in [
        (&b"a: 1\r\nb: caf\xe9\n"[..], "line 2 is not valid UTF-8"),
        (b"\xff\xfea\0\n\0\n\0\x00\xd8a\0", "line 3 is not valid UTF-16LE"),
        (b"\xfe\xff\0a\0", "line 1 is not valid UTF-16BE"),
        (b"a: 1\nb\0:\0", "line 2 has a zero byte"),
        (b"\xff\xfe\0\0a\0\0\0", "line 1 has a zero byte"),
        (b"a\0:\0 \0\xe9\0", "line 1 has a zero byte"),
    ] {
        let message = decode(bytes).unwrap_err().to_string();
        assert!(
            message.starts_with(start) && message.ends_with("save the file as UTF-8"),
            "{message}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_text_is_the_same_in_every_encoding(text in "([ -~\r\n][^\\x00]{0,20})?") {
        for bytes in encodings(&text) {
            prop_assert_eq!(decode(&bytes).unwrap(), text.as_str());
        }
    }
}
