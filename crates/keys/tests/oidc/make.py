"""Makes the key sets and the tokens in this folder, with the package `cryptography`. The private keys are not kept."""

import base64
import json
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils
from cryptography.hazmat.primitives.hashes import SHA256, SHA384, SHA512

CLAIMS = {
    "iss": "https://cluster.test",
    "sub": "system:serviceaccount:shop:backup",
    "aud": ["vault", "keepstone"],
    "nbf": 1_700_000_000,
    "exp": 7_000_000_000,
}
# Like an access token of Keycloak.
FURTHER = {"aud": "account", "azp": "keepstone", "cognito:groups": ["dev", "ops"], "verified": True, "k8s.io": {"pod": {"number": 7}}}
HASHES = {"256": SHA256(), "384": SHA384(), "512": SHA512()}
Key = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey


def text(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def digits(key: Key, number: int) -> bytes:
    return number.to_bytes((key.key_size + 7) // 8, "big")


def token(algorithm: str, key_id: str, key: Key, **further: object) -> str:
    signed = ".".join(text(json.dumps(part).encode()) for part in ({"alg": algorithm, "kid": key_id}, CLAIMS | further))
    digest = HASHES[algorithm[2:]]
    if isinstance(key, rsa.RSAPrivateKey):
        signature = key.sign(signed.encode(), padding.PKCS1v15(), digest)
    else:
        signature = b"".join(digits(key, half) for half in utils.decode_dss_signature(key.sign(signed.encode(), ec.ECDSA(digest))))
    return f"{signed}.{text(signature)}\n"


def public(key: Key, **fields: str) -> dict[str, str]:
    if isinstance(key, rsa.RSAPrivateKey):
        return {"kty": "RSA", **fields, "n": text(digits(key, key.public_key().public_numbers().n)), "e": "AQAB"}
    point = key.public_key().public_numbers()
    return {"kty": "EC", **fields, "crv": f"P-{key.key_size}", "x": text(digits(key, point.x)), "y": text(digits(key, point.y))}


folder, primes = Path(__file__).parent, rsa.generate_private_key(65537, 2048)
p256, p384, p521 = (ec.generate_private_key(curve) for curve in (ec.SECP256R1(), ec.SECP384R1(), ec.SECP521R1()))
keys = [public(primes, kid="rsa", use="sig", alg="RS256"), public(p256, kid="curve")]
(folder / "keys.json").write_text(json.dumps({"keys": keys}) + "\n")
(folder / "rs256.jwt").write_text(token("RS256", "rsa", primes))
(folder / "es256.jwt").write_text(token("ES256", "curve", p256))

signers: dict[str, Key] = {"any": primes, "P-384": p384, "P-521": p521}
keys = [public(key, kid=name) for name, key in signers.items()] + [public(primes, kid=name, alg=name) for name in ("RS256", "RS512")]
valid = [("RS256", "any"), ("RS384", "any"), ("RS512", "any"), ("RS512", "RS512"), ("ES384", "P-384"), ("ES512", "P-521")]
mismatched = [("RS512", "RS256"), ("RS256", "RS512"), ("ES512", "P-384")]
tokens = [token(algorithm, name, signers.get(name, primes), **FURTHER) for algorithm, name in valid + mismatched]
(folder / "sizes.json").write_text(json.dumps({"keys": keys}) + "\n")
(folder / "sizes.txt").write_text("".join(tokens))
