"""Makes the key set and the tokens in this folder, with the package `cryptography`. The private keys are not kept."""

import base64
import json
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils
from cryptography.hazmat.primitives.hashes import SHA256


def text(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def token(key, header=None, **claims):
    header = {"alg": "ES256", "kid": "curve", **(header or {})}
    claims = {"iss": "https://issuer.test", "sub": "job", "aud": "store", "nbf": 1000, "exp": 9_000_000_000, **claims}
    parts = [{name: value for name, value in part.items() if value is not None} for part in (header, claims)]
    signed = ".".join(text(json.dumps(part).encode()) for part in parts)
    if key is primes:
        return f"{signed}.{text(key.sign(signed.encode(), padding.PKCS1v15(), SHA256()))}"
    halves = utils.decode_dss_signature(key.sign(signed.encode(), ec.ECDSA(SHA256())))
    return f"{signed}.{text(b''.join(half.to_bytes(32, 'big') for half in halves))}"


primes, curve = rsa.generate_private_key(65537, 2048), ec.generate_private_key(ec.SECP256R1())
modulus, point = primes.public_key().public_numbers().n, curve.public_key().public_numbers()
keys = [
    {"kty": "RSA", "kid": "rsa", "n": text(modulus.to_bytes(256, "big")), "e": "AQAB"},
    {"kty": "EC", "kid": "curve", "crv": "P-256", "x": text(point.x.to_bytes(32, "big")), "y": text(point.y.to_bytes(32, "big"))},
]
tokens = {
    "curve": token(curve),
    "rsa": token(primes, {"alg": "RS256", "kid": "rsa"}),
    "both-audiences": token(curve, aud=["vault", "store"]),
    "other-subject": token(curve, sub="stranger"),
    "expired": token(curve, exp=2000),
    "early": token(curve, nbf=8_000_000_000),
    "other-audience": token(curve, aud="elsewhere"),
    "other-scheme": token(curve, iss="http://issuer.test"),
    "other-key": token(ec.generate_private_key(ec.SECP256R1())),
    "other-key-id": token(curve, {"kid": "rsa"}),
    "other-algorithm": token(curve, {"alg": "RS256"}),
    "critical": token(curve, {"crit": ["exp"]}),
    "no-key-id": token(curve, {"kid": None}),
    "no-start": token(curve, nbf=None),
    "fractions": token(curve, nbf=1000.5, exp=9_000_000_000.5),
    "longest-subject": token(curve, sub="s" * 255),
    "long-subject": token(curve, sub="s" * 256),
    "empty-subject": token(curve, sub=""),
    "no-end": token(curve, exp=None),
    "no-audience": token(curve, aud=[]),
    "one-known-audience": token(curve, aud=["elsewhere", "store"]),
    "other-issuer": token(curve, iss="https://other.test"),
    "no-algorithm": token(curve, {"alg": "none"}).rsplit(".", 1)[0] + ".",
    "no-signature": token(curve).rsplit(".", 1)[0] + ".",
    "changed-claims": token(curve).rsplit(".", 1)[0] + "." + token(curve, sub="stranger").rsplit(".", 1)[1],
    "two-parts": token(curve).rsplit(".", 1)[0],
}
folder = Path(__file__).parent
(folder / "keys.json").write_text(json.dumps({"keys": keys}) + "\n")
(folder / "tokens.txt").write_text("".join(f"{name} {signed}\n" for name, signed in tokens.items()))
