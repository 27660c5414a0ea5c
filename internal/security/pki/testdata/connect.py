import sys

from weir._client.transport import ServerPool
from weir.errors import Unreachable

for kind, address in zip(sys.argv[2::2], sys.argv[3::2], strict=False):
    try:
        print(ServerPool(kind, [address], 5, token=sys.argv[1]).request("GET", "/")[1].decode())
    except Unreachable as error:
        print("refused:", error)
