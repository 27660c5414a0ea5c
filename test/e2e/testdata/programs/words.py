import sys

import weir

run = weir.submit("words.yaml", times=2).wait(quiet=True)
print(run["count.words"], run.save("count.copy").read_text(), [line.text for line in run.logs("count")])
print(weir.runs("workflow = 'words' and metrics.count.words = 6")[0]["number"] == run.number)
try:
    weir.submit("words.yaml", time=2)
except weir.Invalid as mistake:
    print(str(mistake).splitlines()[0])
try:
    weir.submit("words.yaml", text="/dev/null", times=-1).cancel().wait(quiet=True)
except weir.RunFailed as failure:
    print(failure.run.state)
print(run.number, file=sys.stderr)
