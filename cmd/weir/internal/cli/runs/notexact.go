package runs

import (
	"fmt"
	"io"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
)

// exactnessMark returns the suffix for the state or number of a run, given its field not_exact.
func exactnessMark(notExact string) string {
	if notExact == "" {
		return ""
	}
	return " (not exact)"
}

// printNotExact prints why a run is not exact, if that is so.
func printNotExact(w io.Writer, run *weirv1.Run) {
	if cause := run.GetNotExact(); cause != "" {
		fmt.Fprintf(w, "warning   run %d is not exact: %s\n", run.GetNumber(), output.OneLine(cause))
	}
}
