"""HTTP requests with failover across equivalent servers: gateways or coordinators."""

from __future__ import annotations

import http.client
import shutil
import time
import warnings
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path, PurePath
from typing import IO, Any, Protocol
from urllib.parse import SplitResult, unquote, urlsplit

from weir._client import tls
from weir.errors import Unreachable, from_response

CONNECT_TIMEOUT = 2.0  # seconds; applies when there are other addresses to try
CHUNK_BYTES = 1 << 20  # buffer size for uploads and downloads

Body = bytes | IO[bytes] | None


class ServerPool:
    """A thread-safe connection pool for one or more equivalent servers."""

    def __init__(
        self, kind: str, addresses: Sequence[str], timeout: float, header: Mapping[str, str] | None = None, token: str = ""
    ) -> None:
        self.kind = kind  # "gateway" or "coordinator"
        self.addresses = [urlsplit(a if "://" in a else f"http://{a}") for a in addresses]
        # The time limit for a request in seconds, including retries and failover.
        self.timeout = timeout
        self._header = dict(header or {})
        if token:
            self._header["Authorization"] = f"Bearer {token}"
        self._authority = tls.authority(token)
        self._idle: deque[_Connection] = deque()  # A request holds one connection exclusively and then returns it.
        self._address_index = 0  # the index of the address that responded last
        self._has_responded = False

    def request(
        self, method: str, path: str, body: Body = None, header: Mapping[str, str] | None = None
    ) -> tuple[http.client.HTTPMessage, bytes]:
        """Send a request, and retry if the connection breaks or the server is overloaded. The request must be idempotent."""
        deadline, backoff, failures = time.monotonic() + self.timeout, 0.0, 0
        start = 0 if body is None or isinstance(body, bytes) else body.tell()
        try:
            connection = self._idle.pop()
        except IndexError:
            connection = _Connection(self.kind, self.addresses, self._address_index, self._authority)
        try:
            while True:
                if not (body is None or isinstance(body, bytes)):
                    body.seek(start)
                try:
                    response, content = connection.exchange(
                        method, path, body, {**self._header, **(header or {})}, max(deadline - time.monotonic(), 0.1)
                    )
                except (OSError, http.client.HTTPException) as error:
                    failures += 1
                    if time.monotonic() + backoff > deadline or (failures > len(self.addresses) and not self._has_responded):
                        names = ", ".join(address.netloc for address in self.addresses)
                        raise Unreachable(f"cannot reach a {self.kind} at {names} ({error}); check that the cluster is running") from error
                else:
                    self._has_responded, self._address_index = True, connection.address_index
                    if response.status < 400:
                        return response.headers, content
                    backoff = max(backoff, float(response.headers.get("Retry-After", 0)))
                    if response.status not in (429, 503) or time.monotonic() + backoff > deadline:
                        raise from_response(response.status, content)
                time.sleep(backoff)
                backoff = min(max(2 * backoff, 0.05), 1)
        finally:
            self._idle.append(connection)

    def stream_lines(self, path: str, idle_timeout: float) -> Iterator[bytes]:
        """Stream the lines of a response. Raise OSError if it is truncated or idle for `silence` seconds."""
        connection = _Connection(self.kind, self.addresses, self._address_index, self._authority)
        try:
            response = connection.send("GET", path, None, self._header, idle_timeout)
            if response.status >= 400:
                raise from_response(response.status, response.read())
            while text := response.readline():
                yield text
        except http.client.HTTPException as error:
            raise ConnectionError(f"{connection.address.netloc}: the response was truncated: {error}") from error
        finally:
            connection.close()

    def download(self, path: str, target: Path, idle_timeout: float) -> Path:
        """Download a response to a file, or into a directory under the server's file name, and return the path."""
        connection = _Connection(self.kind, self.addresses, self._address_index, self._authority)
        try:
            response = connection.send("GET", path, None, self._header, idle_timeout)
            if response.status >= 400:
                raise from_response(response.status, response.read())
            for warning in response.headers.get_all("Weir-Warning", []):
                warnings.warn(unquote(warning), stacklevel=3)
            if target.is_dir():
                target = target / PurePath(response.headers.get_filename() or "file").name
            part = target.with_name(target.name + ".part")
            with part.open("wb") as file:
                shutil.copyfileobj(response, file, CHUNK_BYTES)
            if response.length:
                raise ConnectionError(f"{connection.address.netloc}: the response was truncated")
            return part.replace(target)
        finally:
            connection.close()

    def close(self) -> None:
        while self._idle:
            self._idle.pop().close()


class API(Protocol):
    """The methods of `weir.Cluster` that call the HTTP API. The modules that `Cluster` builds on depend only on these."""

    servers: ServerPool

    def call(self, method: str, path: str, body: Mapping[str, Any] | None = None, **query: Any) -> dict[str, Any]: ...
    def send(self, method: str, path: str, content: Body = None) -> bytes: ...


class _Connection:
    """A connection to one of several addresses, used for one request at a time."""

    def __init__(self, kind: str, addresses: list[SplitResult], address_index: int, authority: str) -> None:
        self._kind, self.addresses, self.address_index, self._authority = kind, addresses, address_index, authority
        self._connection: http.client.HTTPConnection | None = None

    @property
    def address(self) -> SplitResult:
        return self.addresses[self.address_index]

    def close(self) -> None:
        if self._connection:
            self._connection.close()
            self._connection = None

    def exchange(
        self, method: str, path: str, body: Body, header: Mapping[str, str], timeout: float
    ) -> tuple[http.client.HTTPResponse, bytes]:
        """Send a request once. After a failure, the next request uses the next address."""
        try:
            response = self.send(method, path, body, header, timeout)
            content = response.read()
            if response.will_close:
                self.close()
            return response, content
        except BaseException:  # Includes Ctrl-C: the next request must not read this response.
            self.close()
            self.address_index = (self.address_index + 1) % len(self.addresses)
            raise

    def send(self, method: str, path: str, body: Body, header: Mapping[str, str], timeout: float) -> http.client.HTTPResponse:
        if self._connection is None:
            self._connection = self._connect(timeout)
        self._connection.sock.settimeout(timeout)
        self._connection.request(method, path, body, {"Content-Type": "application/json", **header})
        return self._connection.getresponse()

    def _connect(self, timeout: float) -> http.client.HTTPConnection:
        # Connecting to a dead host hangs instead of failing, so use a short timeout if there are other addresses.
        connect_timeout = min(timeout, CONNECT_TIMEOUT) if len(self.addresses) > 1 else timeout
        connection: http.client.HTTPConnection
        if self._authority:
            public = self.address.scheme == "https"
            connection = tls.Connection(
                self.address.netloc,
                kind=self._kind,
                authority=self._authority,
                public=public,
                timeout=connect_timeout,
                blocksize=CHUNK_BYTES,
            )
        elif self.address.scheme == "https":
            connection = http.client.HTTPSConnection(self.address.netloc, timeout=connect_timeout, blocksize=CHUNK_BYTES)
        else:
            connection = http.client.HTTPConnection(self.address.netloc, timeout=connect_timeout, blocksize=CHUNK_BYTES)
        connection.connect()
        return connection
