//! Encrypts and decrypts files in the format of age. All functions block.
#![expect(
    deprecated,
    reason = "X25519 keys are those that every release of the program age creates and reads"
)]

use std::{
    fs::File,
    io::{self, BufReader},
    path::Path,
};

use age::{
    DecryptError, Decryptor, Encryptor, IdentityFile, Recipient, pq, secrecy::ExposeSecret, x25519,
};
use anyhow::{Context, Result, anyhow};
use catena_util::private;

/// Creates a private key, and returns it with its public key.
pub fn generate_identity() -> Result<(String, String)> {
    let identity = x25519::Identity::generate();
    let public = identity.to_public().to_string();
    let secret = identity.to_string();
    let file = format!("# public key: {public}\n{}\n", secret.expose_secret());
    Ok((file, public))
}

/// Checks public keys that are separated by commas.
pub(super) fn check_recipients(text: &str) -> Result<()> {
    encryptor(text).map(drop)
}

fn encryptor(text: &str) -> Result<Encryptor> {
    let parse = |key: &str| -> Result<Box<dyn Recipient>> {
        match (
            key.parse::<x25519::Recipient>(),
            key.parse::<pq::Recipient>(),
        ) {
            (Ok(key), _) => Ok(Box::new(key)),
            (_, Ok(key)) => Ok(Box::new(key)),
            _ => Err(anyhow!(
                "expected public keys of age, which begin with age1 and end with a checksum: look \
                 for a typo"
            )),
        }
    };

    let recipients: Vec<_> = catena_text::list(text).map(parse).collect::<Result<_>>()?;
    Ok(Encryptor::with_recipients(
        recipients.iter().map(|key| &**key),
    )?)
}

pub(super) fn encrypt(recipients: &str, from: &Path, to: &Path) -> Result<()> {
    let mut output = encryptor(recipients)?.wrap_output(private::create_file(to)?)?;
    io::copy(&mut File::open(from)?, &mut output)?;
    output.finish()?;
    Ok(())
}

pub(crate) fn decrypt(identity: &Path, from: &Path, to: &Path) -> Result<()> {
    let keys = catena_text::read_file(identity)
        .map(|text| Vec::from_iter(text.lines().map(str::trim)).join("\n"))
        .and_then(|text| IdentityFile::from_buffer(text.as_bytes()));
    // The flag may have the key itself by mistake, so the error does not repeat it.
    let keys = keys
        .context("--identity must name a file with a private key of age")?
        .into_identities()?;

    let encrypted = Decryptor::new_buffered(BufReader::new(File::open(from)?))?;
    let mut input = match encrypted.decrypt(keys.iter().map(|key| &**key as _)) {
        Err(DecryptError::NoMatchingKeys) => {
            return Err(anyhow!(
                "it is not encrypted to the key in {}",
                identity.display()
            ));
        }
        input => input?,
    };

    io::copy(&mut input, &mut private::create_file(to)?)?;
    Ok(())
}
