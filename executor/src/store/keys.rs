//! The key file, and the encryption of stored values.
//!
//! A value is stored as the id of its key, a random nonce, and the AES-256-GCM ciphertext with its
//! tag. Its place in the store is the associated data, so a value that is copied to another place
//! does not decrypt.

use std::{
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
    rand::{SecureRandom, SystemRandom},
};
use switchyard_service::file::lossy_text;

use super::{Error, Result};

const KEY_LEN: usize = 32;
const ID_LEN: usize = 8;

/// The keys of a key file. The first encrypts.
pub(super) struct Keys {
    pub(super) file: PathBuf,
    keys: Vec<EncryptionKey>,
}

/// What is derived from a line of the key file.
struct EncryptionKey {
    id: Vec<u8>,
    cipher: LessSafeKey,
    digests: [u8; blake3::KEY_LEN],
}

/// Where a value is stored.
#[derive(Clone, Copy)]
pub(super) struct ValueLocation<'a> {
    /// The id of a run or the digest of a plan.
    pub(super) of: &'a str,
    pub(super) kind: &'a str,
    pub(super) position: i64,
}

/// Why a value does not decrypt.
pub(super) enum Undecryptable {
    UnknownKey,
    Damaged,
}

impl EncryptionKey {
    fn derive(secret: &[u8]) -> Self {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let derive = |purpose: &str| hmac::sign(&secret, purpose.as_bytes());
        let cipher = UnboundKey::new(&AES_256_GCM, derive("cipher").as_ref())
            .expect("SHA-256 gives 256 bits");
        Self {
            id: derive("id").as_ref()[..ID_LEN].to_vec(),
            cipher: LessSafeKey::new(cipher),
            digests: derive("blake3").as_ref().try_into().expect("SHA-256 gives 256 bits"),
        }
    }
}

impl ValueLocation<'_> {
    fn associated_data(self) -> Aad<String> {
        Aad::from(format!("{} {} {}", self.kind, self.position, self.of))
    }
}

impl Keys {
    pub(super) fn read(file: &Path) -> Result<Self> {
        let unusable = |why: String| {
            Error::Config(format!(
                "the key file {} {why}; it must have one key a line, each 32 bytes in base64, as \
                 `openssl rand -base64 32` prints",
                file.display()
            ))
        };
        let text =
            lossy_text(file).map_err(|error| unusable(format!("cannot be read: {error}")))?;
        let mut keys = Vec::new();
        for (line, number) in text.lines().map(str::trim_ascii).zip(1_u32..) {
            if !line.is_empty() && !line.starts_with('#') {
                let secret =
                    BASE64_STANDARD.decode(line).ok().filter(|secret| secret.len() == KEY_LEN);
                keys.push(EncryptionKey::derive(
                    &secret
                        .ok_or_else(|| unusable(format!("has no valid key in line {number}")))?,
                ));
            }
        }
        if keys.is_empty() {
            return Err(unusable("has no key".into()));
        }
        Ok(Self { file: file.into(), keys })
    }

    /// Creates a key file with mode 0600, unless it exists. It appears whole, and is on disk when
    /// this returns.
    pub(super) fn create(file: &Path) -> io::Result<()> {
        let folder = file.parent().unwrap_or(Path::new("."));
        let mut new = tempfile::NamedTempFile::new_in(folder)?;
        writeln!(new, "{}", BASE64_STANDARD.encode(random::<KEY_LEN>()))?;
        new.as_file().sync_all()?;
        match new.persist_noclobber(file) {
            Err(failed) if failed.error.kind() != io::ErrorKind::AlreadyExists => Err(failed.error),
            _ => File::open(folder)?.sync_all(),
        }
    }

    /// Returns the id of the key that encrypts.
    pub(super) fn first_id(&self) -> &[u8] {
        &self.keys[0].id
    }

    pub(super) fn has(&self, id: &[u8]) -> bool {
        self.keys.iter().any(|key| key.id == id)
    }

    /// Returns a digest that depends on the first key, so that it does not help to guess a secret
    /// in `bytes`.
    pub(super) fn digest(&self, bytes: &[u8]) -> Vec<u8> {
        blake3::keyed_hash(&self.keys[0].digests, bytes).as_bytes().to_vec()
    }

    pub(super) fn encrypt(&self, place: ValueLocation<'_>, plain: &[u8]) -> Vec<u8> {
        let key = &self.keys[0];
        let nonce = random::<NONCE_LEN>();
        let mut value =
            Vec::with_capacity(ID_LEN + NONCE_LEN + plain.len() + AES_256_GCM.tag_len());
        for part in [key.id.as_slice(), nonce.as_slice(), plain] {
            value.extend_from_slice(part);
        }
        let nonce = Nonce::assume_unique_for_key(nonce);
        let text = &mut value[ID_LEN + NONCE_LEN..];
        let tag = key.cipher.seal_in_place_separate_tag(nonce, place.associated_data(), text);
        value.extend_from_slice(tag.expect("a value is smaller than 64 GiB").as_ref());
        value
    }

    pub(super) fn decrypt(
        &self,
        place: ValueLocation<'_>,
        mut value: Vec<u8>,
    ) -> Result<Bytes, Undecryptable> {
        let (front, text) =
            value.split_at_mut_checked(ID_LEN + NONCE_LEN).ok_or(Undecryptable::Damaged)?;
        let (id, nonce) = front.split_at(ID_LEN);
        let key = self.keys.iter().find(|key| key.id == id).ok_or(Undecryptable::UnknownKey)?;
        let plain = Nonce::try_assume_unique_for_key(nonce)
            .and_then(|nonce| key.cipher.open_in_place(nonce, place.associated_data(), text));
        let length = plain.map_err(|_| Undecryptable::Damaged)?.len();
        Ok(Bytes::from(value).slice(ID_LEN + NONCE_LEN..ID_LEN + NONCE_LEN + length))
    }
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system has random numbers");
    bytes
}
