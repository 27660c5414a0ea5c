"""HTTP requests with failover across equivalent servers: gateways or coordinators."""

from __future__ import annotations

import http.client
import shutil
import time
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path, PurePath
from typing import IO
from urllib.parse import SplitResult, urlsplit

from weir import trust
from weir.errors import Unreachable, refused

CONNECT = 2.0  # seconds; applies when there are other addresses to try
CHUNK = 1 << 20  # buffer size for uploads and downloads

Body = bytes | IO[bytes] | None


class Servers:
    """A thread-safe connection pool for one or more equivalent servers."""

    def __init__(
        self, kind: str, addresses: Sequence[str], timeout: float, header: Mapping[str, str] | None = None, token: str = ""
    ) -> None:
        self.kind = kind  # "gateway" or "coordinator", for error messages
        self.addresses = [urlsplit(a if "://" in a else f"http://{a}") for a in addresses]
        # The time limit for a request in seconds, including retries and failover.
        self.timeout = timeout
        self._header = dict(header or {})
        if token:
            self._header["Authorization"] = f"Bearer {token}"
        self._authority = trust.authority(token)
        self._idle: deque[_Line] = deque()  # A request holds one connection exclusively and then returns it.
        self._turn = 0  # the index of the address that responded last
        self._answered = False

    def ask(
        self, method: str, path: str, body: Body = None, header: Mapping[str, str] | None = None
    ) -> tuple[http.client.HTTPMessage, bytes]:
        """Send a request, and retry if the connection breaks or the server is overloaded. The request must be idempotent."""
        end, pause, failures = time.monotonic() + self.timeout, 0.0, 0
        start = 0 if body is None or isinstance(body, bytes) else body.tell()
        try:
            line = self._idle.pop()
        except IndexError:
            line = _Line(self.addresses, self._turn, self._authority)
        try:
            while True:
                if not (body is None or isinstance(body, bytes)):
                    body.seek(start)
                try:
                    response, answer = line.exchange(
                        method, path, body, {**self._header, **(header or {})}, max(end - time.monotonic(), 0.1)
                    )
                except (OSError, http.client.HTTPException) as error:
                    failures += 1
                    if time.monotonic() + pause > end or failures > len(self.addresses) and not self._answered:
                        names = ", ".join(address.netloc for address in self.addresses)
                        raise Unreachable(f"cannot reach a {self.kind} at {names} ({error}); check that the cluster is running") from error
                else:
                    self._answered, self._turn = True, line.turn
                    if response.status < 400:
                        return response.headers, answer
                    pause = max(pause, float(response.headers.get("Retry-After", 0)))
                    if response.status not in (429, 503) or time.monotonic() + pause > end:
                        raise refused(response.status, answer)
                time.sleep(pause)
                pause = min(max(2 * pause, 0.05), 1)
        finally:
            self._idle.append(line)

    def lines(self, path: str, silence: float) -> Iterator[bytes]:
        """Stream the lines of a response. Raise OSError if it is truncated or idle for `silence` seconds."""
        line = _Line(self.addresses, self._turn, self._authority)
        try:
            response = line.begin("GET", path, None, self._header, silence)
            if response.status >= 400:
                raise refused(response.status, response.read())
            while text := response.readline():
                yield text
        except http.client.HTTPException as error:
            raise ConnectionError(f"{line.address.netloc}: the response was truncated: {error}") from error
        finally:
            line.close()

    def save(self, path: str, to: Path, silence: float) -> Path:
        """Download a response to a file, or into a directory under the server's file name, and return the path."""
        line = _Line(self.addresses, self._turn, self._authority)
        try:
            response = line.begin("GET", path, None, self._header, silence)
            if response.status >= 400:
                raise refused(response.status, response.read())
            if to.is_dir():
                to = to / PurePath(response.headers.get_filename() or "file").name
            part = to.with_name(to.name + ".part")
            with part.open("wb") as file:
                shutil.copyfileobj(response, file, CHUNK)
            if response.length:
                raise ConnectionError(f"{line.address.netloc}: the response was truncated")
            return part.replace(to)
        finally:
            line.close()

    def close(self) -> None:
        while self._idle:
            self._idle.pop().close()


class _Line:
    """A connection to one of several addresses, used for one request at a time."""

    def __init__(self, addresses: list[SplitResult], turn: int, authority: str) -> None:
        self.addresses, self.turn, self._authority = addresses, turn, authority
        self._connection: http.client.HTTPConnection | None = None

    @property
    def address(self) -> SplitResult:
        return self.addresses[self.turn]

    def close(self) -> None:
        if self._connection:
            self._connection.close()
            self._connection = None

    def exchange(
        self, method: str, path: str, body: Body, header: Mapping[str, str], timeout: float
    ) -> tuple[http.client.HTTPResponse, bytes]:
        """Send a request once. After a failure, the next request uses the next address."""
        try:
            response = self.begin(method, path, body, header, timeout)
            answer = response.read()
            if response.will_close:
                self.close()
            return response, answer
        except BaseException:  # Includes Ctrl-C: the next request must not read this response.
            self.close()
            self.turn = (self.turn + 1) % len(self.addresses)
            raise

    def begin(self, method: str, path: str, body: Body, header: Mapping[str, str], timeout: float) -> http.client.HTTPResponse:
        if self._connection is None:
            self._connection = self._connect(timeout)
        self._connection.sock.settimeout(timeout)
        self._connection.request(method, path, body, {"Content-Type": "application/json", **header})
        return self._connection.getresponse()

    def _connect(self, timeout: float) -> http.client.HTTPConnection:
        # Connecting to a dead host hangs instead of failing, so use a short timeout if there are other addresses.
        patience = min(timeout, CONNECT) if len(self.addresses) > 1 else timeout
        connection: http.client.HTTPConnection
        if self._authority:
            public = self.address.scheme == "https"
            connection = trust.Connection(self.address.netloc, authority=self._authority, public=public, timeout=patience, blocksize=CHUNK)
        elif self.address.scheme == "https":
            connection = http.client.HTTPSConnection(self.address.netloc, timeout=patience, blocksize=CHUNK)
        else:
            connection = http.client.HTTPConnection(self.address.netloc, timeout=patience, blocksize=CHUNK)
        connection.connect()
        return connection
