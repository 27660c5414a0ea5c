package explain

import (
	"slices"
	"strings"
	"testing"
)

func TestFindErrorRecognizesCommonFormats(t *testing.T) {
	for _, c := range []struct{ name, log, line, location string }{
		{"an exception within a package", `epoch 3
Traceback (most recent call last):
  File "/srv/weir/agent/command-3811/work/src/train.py", line 12, in <module>
    frame["age"]
  File "/usr/lib/python3/dist-packages/pandas/core/frame.py", line 3761, in __getitem__
    indexer = self.columns.get_loc(key)
KeyError: 'age'`, "KeyError: 'age'", "src/train.py:12"},
		{"a wrong call of Weir's own package", `Traceback (most recent call last):
  File "/srv/weir/agent/worker-3811/model/src/loop.py", line 27, in <module>
    kv.push("w", part)
  File "/proc/588/fd/12/weir/keys.py", line 81, in push
ValueError: the key w has the shape (5,), got (3,)`, "ValueError: the key w has the shape (5,), got (3,)", "src/loop.py:27"},
		{"an exception that follows from another one", `Traceback (most recent call last):
  File "a.py", line 1, in f
ValueError: first

During handling of the above exception, another exception occurred:

Traceback (most recent call last):
  File "a.py", line 3, in <module>
RuntimeError: no data
for today`, "RuntimeError: no data", "a.py:3"},
		{"one of several processes", `[rank1]: Traceback (most recent call last):
[rank1]:   File "ddp.py", line 40, in <module>
[rank1]:     main()
[rank1]: torch.OutOfMemoryError: CUDA out of memory`, "[rank1]: torch.OutOfMemoryError: CUDA out of memory", "ddp.py:40"},
		{"a slip in Python", `  File "/tmp/x/train.py", line 3
    print(
         ^
SyntaxError: '(' was never closed`, "SyntaxError: '(' was never closed", "/tmp/x/train.py:3"},
		{"a shell", "run.sh: line 3: trian: command not found\n", "run.sh: line 3: trian: command not found", "run.sh:3"},
		{"a compiler", "cc main.c\nmain.c:7:5: error: expected ';'\n    7 | x\ncompilation terminated.", "main.c:7:5: error: expected ';'", "main.c:7"},
		{"Go", "panic: index out of range [3]\n\ngoroutine 1 [running]:\nmain.main()\n\t/home/a/main.go:8 +0x1d\nexit status 2", "panic: index out of range [3]", "/home/a/main.go:8"},
		{"Node", "/home/a/x.js:2\nthrow new Error('no')\n^\n\nError: no\n    at Object.<anonymous> (/home/a/x.js:2:7)\n    at Module._compile (node:internal/modules/cjs/loader:1554:14)\n", "Error: no", "/home/a/x.js:2"},
		{"a logger", "INFO start\nERROR cannot reach the table\nINFO bye", "ERROR cannot reach the table", ""},
		{"no error at all", "epoch 1 error 0.2\nepoch 2 error 0.1\n\n", "epoch 2 error 0.1", ""},
		{"nothing", "\n \n", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			var lines []Line
			for text := range strings.SplitSeq(c.log, "\n") {
				lines = append(lines, Line{Text: text, Stderr: true})
			}
			e := FindError(lines, "", 12)
			line := ""
			if e.ErrorLine >= 0 {
				line = lines[e.Lines[e.ErrorLine]].Text
			}
			if line != c.line || e.Location != c.location {
				t.Errorf("got %q at %q, want %q at %q", line, e.Location, c.line, c.location)
			}
		})
	}
}

// Stdout and stderr reach the log separately, so output from before an exception can appear inside or after its
// traceback.
func TestTracebackOmitsInterleavedStdout(t *testing.T) {
	lines := []Line{{"epoch 1", false}, {tracebackHeader, true}, {`  File "a.py", line 3, in <module>`, true}, {"epoch 2", false}, {"KeyError: 'age'", true}, {"epoch 3", false}}
	if e := FindError(lines, "", 12); !slices.Equal(e.Lines, []int{0, 1, 2, 4, 5}) || e.ErrorLine != 3 || e.Location != "a.py:3" {
		t.Errorf("got %v at %s", e.Lines, e.Location)
	}
	if e := FindError(lines, "", 2); !slices.Equal(e.Lines, []int{1, 4}) {
		t.Errorf("got %v, want the first and last lines of the traceback", e.Lines)
	}
	if e := FindError([]Line{{"cannot do 4", true}, {"trial 4", false}}, "", 12); e.Lines[e.ErrorLine] != 0 {
		t.Errorf("got %v, want the line on stderr", e.Lines)
	}
	if e := FindError([]Line{{"a: no such table b", true}, {"bye", true}}, "no such table b", 12); e.Lines[e.ErrorLine] != 0 {
		t.Errorf("got %v, want the line with the exit message", e.Lines)
	}
}

func TestLongTracebackKeepsUserFrames(t *testing.T) {
	const outer, inner = `  File "/venv/lib/python3.11/site-packages/torch/a.py", line 7, in load`, `  File "/venv/lib/python3.11/site-packages/torch/b.py", line 9, in open`
	var lines []Line
	for _, text := range []string{
		tracebackHeader, `  File "main.py", line 2, in <module>`, "    main()", `  File "net.py", line 5, in __init__`, `    torch.load("a.pt")`, "    ^^^^^",
		outer, "    return open(file)", inner, "    super().__init__(file)", "FileNotFoundError: a.pt",
	} {
		lines = append(lines, Line{Text: text, Stderr: true})
	}
	for limit, want := range map[int][]int{
		11: {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10},
		9:  {0, 1, 2, 3, 4, 5, 8, 9, 10},
		7:  {0, 1, 2, 3, 4, 5, 10},
		5:  {0, 3, 4, 5, 10},
		1:  {10},
	} {
		if e := FindError(lines, "", limit); !slices.Equal(e.Lines, want) || e.Location != "net.py:5" || len(e.Lines) > limit {
			t.Errorf("of %d lines got %v at %s, want %v", limit, e.Lines, e.Location, want)
		}
	}
}

func TestErrorMetricsAreNotErrorLines(t *testing.T) {
	for _, line := range []string{"test error: 0.12", "Error rate 0.1", "0 errors", "mean absolute error 3.1", "loss 0.2  error 0.1", "no Errors found"} {
		if IsErrorLine(line) {
			t.Errorf("%q is classified as an error", line)
		}
	}
}

// The prefilter must accept every line that IsErrorLine accepts.
func FuzzAlarms(f *testing.F) {
	for _, line := range []string{"ValueError: x", "a.c:1:2: fatal error: x", "thread 'main' panicked at a.rs", "[ERROR] x", `"level":"ERROR"`} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		if IsErrorLine(line) && !MayContainError([]byte(line)) {
			t.Errorf("%q is an error line but contains no hint", line)
		}
		lines := []Line{{line, true}, {tracebackHeader, true}, {line, false}, {line, true}}
		if e := FindError(lines, line, 3); len(e.Lines) > 3 || !slices.IsSorted(e.Lines) {
			t.Errorf("%v", e.Lines)
		}
	})
}
