"""Verify a cluster's TLS certificate against the CA digest in a token.

A token starts with the digest of the cluster's certificate authority (CA), which signs the certificates of coordinators
and nodes. Clients therefore need no CA file, and never send the token to another server.
"""

from __future__ import annotations

import base64
import hashlib
import http.client
import socket
import ssl
import sys
from functools import lru_cache
from typing import Any

from weir.errors import Unreachable

DIGEST_LENGTH = 32  # base32 characters
ROLES = {"coordinator": "coordinator", "gateway": "node"}  # the role in the certificate of each kind of server


def authority(token: str) -> str:
    """Return the CA digest in a token, or "" for a cluster secret."""
    parts = token.partition("@")[0].split(".")  # Commands print tokens as TOKEN@ADDRESSES.
    return parts[0] if len(parts) == 3 and len(parts[0]) == DIGEST_LENGTH else ""


class Connection(http.client.HTTPSConnection):
    """An HTTPS connection to a server whose certificate is signed by the cluster's CA."""

    def __init__(self, netloc: str, *, kind: str, authority: str, public: bool, timeout: float, blocksize: int) -> None:
        """Create a connection. If `public` is set, a certificate from a publicly trusted CA is also accepted."""
        super().__init__(netloc, timeout=timeout, blocksize=blocksize, context=ssl.create_default_context())
        self._role, self._authority, self._public = ROLES[kind], authority, public

    def connect(self) -> None:
        address = (self.host, self.port, self._authority)
        if address not in _contexts:  # Fetch the certificate chain over an unverified connection that carries no data.
            with socket.create_connection((self.host, self.port), self.timeout) as raw, _unverified_context().wrap_socket(raw) as peer:
                _cache_context(address, _chain(peer))
        context = _contexts.get(address)
        if context is None and self._public:
            super().connect()
            return
        if context is None:
            raise Unreachable(
                f"{self.host}:{self.port}: the server belongs to a different cluster than the token; run 'weir login' for this cluster"
            )
        http.client.HTTPConnection.connect(self)
        self.sock = context.wrap_socket(self.sock)
        certificate: Any = self.sock.getpeercert()
        if not any(name == "organizationalUnitName" and value == self._role for ((name, value),) in certificate["subject"]):
            self.close()
            raise Unreachable(f"{self.host}:{self.port}: the server's certificate is not a {self._role} certificate")


_contexts: dict[tuple[str, int, str], ssl.SSLContext] = {}


def _cache_context(address: tuple[str, int, str], chain: list[bytes]) -> None:
    for certificate in chain:
        if _digest(certificate) == address[2]:
            _contexts[address] = _context_for_ca(certificate)


@lru_cache
def _context_for_ca(certificate: bytes) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # Addresses change, so the certificate's role is checked instead.
    context.load_verify_locations(cadata=certificate)
    return context


@lru_cache
def _unverified_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _chain(peer: ssl.SSLSocket) -> list[bytes]:
    """Return the certificate chain that the peer presented."""
    if sys.version_info >= (3, 13):
        return list(peer.get_unverified_chain())
    inner: Any = peer._sslobj  # type: ignore[attr-defined]  # private in Python 3.10 to 3.12
    return [ssl.PEM_cert_to_DER_cert(certificate.public_bytes()) for certificate in inner.get_unverified_chain() or ()]


def _digest(certificate: bytes) -> str:
    """Return the digest of a certificate's public key, in the format of tokens."""
    fields = _der_elements(_der_elements(certificate)[0])  # the fields of TBSCertificate
    # The public key follows the optional version, serial number, algorithm, issuer, validity and subject.
    key = fields[6 if fields[0][0] == 0xA0 else 5]
    return base64.b32encode(hashlib.sha256(key).digest()).decode().lower()[:DIGEST_LENGTH]


def _der_elements(value: bytes) -> list[bytes]:
    """Return the elements of a DER sequence, each with its header."""
    content, parts = value[_der_header(value)[0] :], []
    while content:
        start, length = _der_header(content)
        parts.append(content[: start + length])
        content = content[start + length :]
    return parts


def _der_header(value: bytes) -> tuple[int, int]:
    """Return the offset and length of a DER element's content."""
    if value[1] < 0x80:
        return 2, value[1]
    size = value[1] & 0x7F
    return 2 + size, int.from_bytes(value[2 : 2 + size], "big")
