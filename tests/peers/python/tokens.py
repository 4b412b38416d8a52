"""Makes keys, settings and tokens with PyJWT.

Prints a JSON object: `settings` is a settings file for Catena, and `tokens` lists the tokens and says for
each whether it must be accepted.
"""

import base64
import json
import time

import jwt
from cryptography.hazmat.primitives import hashes, hmac, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

ISSUER, AUDIENCE = "https://issuer.test", "shop"
NOW = int(time.time())
SECRET = "a secret of more than thirty-two bytes"


def pem(key):
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    ).decode()


def public_pem(key):
    return key.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    ).decode()


KEYS = {
    "HS256": SECRET,
    "RS256": pem(rsa.generate_private_key(65537, 2048)),
    "ES256": pem(ec.generate_private_key(ec.SECP256R1())),
    "EdDSA": pem(ed25519.Ed25519PrivateKey.generate()),
}
# A key of which the verifier knows only the public part.
FOREIGN = ec.generate_private_key(ec.SECP256R1())
FOREIGN_RSA = rsa.generate_private_key(65537, 2048)
UNKNOWN = pem(ec.generate_private_key(ec.SECP256R1()))

CLAIMS = {"iss": ISSUER, "aud": AUDIENCE, "sub": "ann", "iat": NOW, "exp": NOW + 600}


def part(value):
    data = value if isinstance(value, bytes) else json.dumps(value).encode()
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def token(algorithm="ES256", key=None, headers=None, without=(), **claims):
    """A token that is valid except for what the arguments change."""
    changed = {**CLAIMS, **claims}
    changed = {name: value for name, value in changed.items() if name not in without}
    headers = {"kid": algorithm, **(headers or {})}
    return jwt.encode(changed, key or KEYS[algorithm], algorithm, headers=headers)


def hand_made(header, claims=None, key=None):
    """A token that PyJWT refuses to make, signed with HMAC if there is a key."""
    message = f"{part(header)}.{part(CLAIMS if claims is None else claims)}"
    if key is None:
        return f"{message}."
    mac = hmac.HMAC(key, hashes.SHA256())
    mac.update(message.encode())
    return f"{message}.{part(mac.finalize())}"


def with_flipped_signature():
    message, signature = token().rsplit(".", 1)
    flipped = "A" if signature[10] != "A" else "B"
    return f"{message}.{signature[:10]}{flipped}{signature[11:]}"


def with_other_claims():
    header, _, signature = token().split(".")
    return f"{header}.{part({**CLAIMS, 'sub': 'eve'})}.{signature}"


RS_PUBLIC = public_pem(serialization.load_pem_private_key(KEYS["RS256"].encode(), None))
ES_PUBLIC = public_pem(serialization.load_pem_private_key(KEYS["ES256"].encode(), None))

TOKENS = [
    ("HS256", True, token("HS256")),
    ("RS256", True, token("RS256")),
    ("ES256", True, token("ES256")),
    ("EdDSA", True, token("EdDSA")),
    ("a key whose public part is known", True, token("ES256", pem(FOREIGN), {"kid": "foreign"})),
    ("an RSA key whose public part is known", True, token("RS256", pem(FOREIGN_RSA), {"kid": "foreign-rsa"})),
    ("no key id", True, jwt.encode(CLAIMS, KEYS["ES256"], "ES256")),
    ("several audiences", True, token(aud=["other", AUDIENCE])),
    ("a scope", True, token(scope="read write")),
    ("a list of scopes", True, token(scp=["read"])),
    ("unknown claims", True, token(extra={"a": [1, 2]})),
    ("more than 8 KiB", True, token(padding="x" * 9000)),
    ("not before now", True, token(nbf=NOW)),
    ("expired within the tolerance", True, token(exp=NOW - 5)),
    ("a fraction in the expiry", True, token(exp=NOW + 600.5)),
    ("type at+jwt", True, token(headers={"typ": "at+jwt"})),
    ("the address of a key, which is ignored", True, token(headers={"jku": "https://evil.test/keys"})),
    ("algorithm none", False, hand_made({"alg": "none", "typ": "JWT"})),
    ("algorithm None", False, hand_made({"alg": "None", "kid": "ES256"})),
    ("no algorithm", False, hand_made({"kid": "ES256"}, key=SECRET.encode())),
    ("the RSA public key as a secret", False, hand_made({"alg": "HS256", "kid": "RS256"}, key=RS_PUBLIC.encode())),
    ("the EC public key as a secret", False, hand_made({"alg": "HS256", "kid": "ES256"}, key=ES_PUBLIC.encode())),
    ("a public key as a secret, without a key id", False, hand_made({"alg": "HS256"}, key=ES_PUBLIC.encode())),
    ("HS512 with the key for HS256", False, token("HS512", SECRET, {"kid": "HS256"})),
    ("RS512 with the key for RS256", False, token("RS512", KEYS["RS256"], {"kid": "RS256"})),
    ("PS256 with the key for RS256", False, token("PS256", KEYS["RS256"], {"kid": "RS256"})),
    ("an unknown key", False, token(key=UNKNOWN)),
    ("an unknown key id", False, token(headers={"kid": "other"})),
    ("the key in the header", False, token(key=UNKNOWN, headers={"jwk": {"kty": "EC", "crv": "P-256", "x": "", "y": ""}})),
    ("an unknown critical extension", False, token(headers={"crit": ["exp"]})),
    ("another type", False, token(headers={"typ": "JWE"})),
    ("expired", False, token(exp=NOW - 600)),
    ("no expiry", False, token(without=["exp"])),
    ("an expiry that is text", False, hand_made({"alg": "HS256", "kid": "HS256"}, {**CLAIMS, "exp": str(NOW + 600)}, SECRET.encode())),
    ("an infinite expiry", False, hand_made({"alg": "HS256", "kid": "HS256"}, {**CLAIMS, "exp": 1e300}, SECRET.encode())),
    ("not valid yet", False, token(nbf=NOW + 600)),
    ("a start that is text", False, hand_made({"alg": "HS256", "kid": "HS256"}, {**CLAIMS, "nbf": "tomorrow"}, SECRET.encode())),
    ("issued in the future", False, token(iat=NOW + 600)),
    ("another issuer", False, token(iss="https://evil.test")),
    ("no issuer", False, token(without=["iss"])),
    ("another audience", False, token(aud="bank")),
    ("no audience", False, token(without=["aud"])),
    ("no subject", False, token(without=["sub"])),
    ("an empty subject", False, token(sub="")),
    ("a changed signature", False, with_flipped_signature()),
    ("changed claims", False, with_other_claims()),
    ("no signature", False, token().rsplit(".", 1)[0] + "."),
    ("two parts", False, token().rsplit(".", 1)[0]),
    ("four parts", False, token() + ".e30"),
    ("a space inside", False, token().replace(".", ". ", 1)),
    ("no claims", False, hand_made({"alg": "HS256", "kid": "HS256"}, [], SECRET.encode())),
    ("not a token", False, "hello"),
    ("empty", False, ""),
]

KEY_SETTINGS = [{"id": name, "algorithm": name, "key": key} for name, key in KEYS.items()]
KEY_SETTINGS += [
    {"id": "foreign", "algorithm": "ES256", "key": public_pem(FOREIGN)},
    {"id": "foreign-rsa", "algorithm": "RS256", "key": public_pem(FOREIGN_RSA)},
]
ISSUERS = [{"issuer": ISSUER, "audience": AUDIENCE, "keys": KEY_SETTINGS}]

print(
    json.dumps(
        {
            "settings": {"auth": {"issuers": ISSUERS}},
            "tokens": [
                {"name": name, "valid": valid, "token": value} for name, valid, value in TOKENS
            ],
        }
    )
)
