//! Reads the input as an archive or a text, and packs and encodes it to read it back.
#![no_main]

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use switchyard_planner::archive::unpack;
use switchyard_planner::encoding::decode;

const MAX_BYTES: usize = 1 << 18;

fn read(bytes: &[u8]) {
    let Ok(Some(entries)) = unpack(bytes, MAX_BYTES) else { return };
    assert!(!entries.is_empty() && entries.is_sorted_by(|a, b| a.name < b.name));
    assert!(entries.iter().map(|entry| entry.content.len()).sum::<usize>() <= MAX_BYTES);
    entries.iter().for_each(|entry| drop(decode(&entry.content)));
}

/// Corrects the checksums of tar headers, or hardly any change to a header would get past them.
fn with_checksums(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for block in bytes.chunks_exact_mut(512).filter(|block| block[257..].starts_with(b"ustar")) {
        let mut header = tar::Header::from_byte_slice(block).clone();
        header.set_cksum();
        block.copy_from_slice(header.as_bytes());
    }
    bytes
}

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    read(bytes);
    read(&with_checksums(bytes));
    let Ok(text) = decode(bytes) else { return };
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let encoded: Vec<u8> =
            [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(unit).collect();
        assert_eq!(decode(&encoded).as_ref(), Ok(&text));
    }
    if bytes.len() < 256 && unpack(bytes, MAX_BYTES) == Ok(None) {
        let mut packed = GzEncoder::new(Vec::new(), Compression::none());
        packed.write_all(bytes).expect("memory");
        let entries = unpack(&packed.finish().expect("memory"), MAX_BYTES)
            .expect("valid")
            .expect("an archive");
        assert_eq!(entries[0].content, bytes);
    }
});
