//! Messages from the administrator to one machine, through the store.
//!
//! Only these two have the machine's private key, from which the key of the cipher is derived. So no
//! other machine and no user of the store can read or forge a message.

use std::path::Path;

use catena_client::{Kv, request};
use catena_tls::{Identity, Summary};
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, Salt},
    rand::{SystemRandom, generate},
};

use crate::{
    Renewals,
    error::{Error, Result},
    store::read_prefix,
};

/// Sends a message to a machine. Returns the key in the store that exists until the machine has saved it.
pub async fn send(kv: &dyn Kv, machine: &Identity, renewals: &Renewals) -> Result<String> {
    let nonce = generate(&SystemRandom::new())
        .map_err(|_| Error::NoRandomness)?
        .expose();
    let message = encrypt(&cipher(&machine.key)?, nonce, renewals.to_string())?;

    let key = prefix(machine)? + &catena_util::hex(&nonce);
    kv.put(request::put(key.clone(), message)).await?;
    Ok(key)
}

/// The genuine messages for this machine, each after its key in the store.
pub(crate) async fn receive(kv: &dyn Kv, machine: &Identity) -> Result<Vec<(String, Renewals)>> {
    let mut messages = Vec::new();
    for (key, value) in read_prefix(kv, &prefix(machine)?).await? {
        if let Some(text) = decrypt(&cipher(&machine.key)?, value) {
            messages.push((key, text.parse()?));
        }
    }
    Ok(messages)
}

/// A message is the nonce, followed by the encrypted text and its tag.
fn encrypt(cipher: &LessSafeKey, nonce: [u8; NONCE_LEN], text: String) -> Result<Vec<u8>> {
    let mut body = text.into_bytes();
    cipher
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut body)
        .map_err(|_| Error::MessageTooLong)?;
    Ok([&nonce[..], &body].concat())
}

fn decrypt(cipher: &LessSafeKey, mut message: Vec<u8>) -> Option<String> {
    let (nonce, sealed) = message.split_first_chunk_mut()?;
    let text = cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed);
    String::from_utf8(text.ok()?.to_vec()).ok()
}

fn prefix(machine: &Identity) -> Result<String> {
    let key_id = Summary::read(&machine.certificate)?.key_id;
    Ok(format!("/certificates/v1/inbox/{key_id}/"))
}

fn cipher(key_file: &Path) -> Result<LessSafeKey> {
    let private_key = catena_tls::read_key(key_file)?;
    let secret = Salt::new(HKDF_SHA256, &[]).extract(private_key.secret_der());
    let key = secret
        .expand(&[b"catena inbox"], &CHACHA20_POLY1305)
        .map_err(|_| Error::KeyDerivation)?;
    Ok(LessSafeKey::new(UnboundKey::from(key)))
}
