import sys

import weir

run = weir.submit(sys.argv[1], package=sys.argv[2]).wait(quiet=True)
print(dict(run), run.points())
