"""Makes the key set and the two tokens in this folder, with the package `cryptography`. The private keys are not kept."""

import base64
import json
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils
from cryptography.hazmat.primitives.hashes import SHA256

CLAIMS = {
    "iss": "https://cluster.test",
    "sub": "system:serviceaccount:shop:backup",
    "aud": ["vault", "keepstone"],
    "nbf": 1_700_000_000,
    "exp": 7_000_000_000,
}


def text(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def token(algorithm, key_id, sign):
    signed = ".".join(text(json.dumps(part).encode()) for part in ({"alg": algorithm, "kid": key_id}, CLAIMS))
    return f"{signed}.{text(sign(signed.encode()))}\n"


def sign_on_curve(message):
    return b"".join(half.to_bytes(32, "big") for half in utils.decode_dss_signature(curve.sign(message, ec.ECDSA(SHA256()))))


primes, curve = rsa.generate_private_key(65537, 2048), ec.generate_private_key(ec.SECP256R1())
modulus, point = primes.public_key().public_numbers().n, curve.public_key().public_numbers()
keys = [
    {"kty": "RSA", "kid": "rsa", "use": "sig", "alg": "RS256", "n": text(modulus.to_bytes(256, "big")), "e": "AQAB"},
    {"kty": "EC", "kid": "curve", "crv": "P-256", "x": text(point.x.to_bytes(32, "big")), "y": text(point.y.to_bytes(32, "big"))},
]
folder = Path(__file__).parent
(folder / "keys.json").write_text(json.dumps({"keys": keys}) + "\n")
(folder / "rs256.jwt").write_text(token("RS256", "rsa", lambda message: primes.sign(message, padding.PKCS1v15(), SHA256())))
(folder / "es256.jwt").write_text(token("ES256", "curve", sign_on_curve))
