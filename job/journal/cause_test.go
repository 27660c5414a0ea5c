package journal

import (
	"strings"
	"testing"
)

func TestCauseNamesNCCL(t *testing.T) {
	for name, test := range map[string]struct{ recorded, repeated, want string }{
		"other settings":         {"2.27.3", "2.27.3 NCCL_ALGO=Tree", `NCCL, which changed from "2.27.3" to "2.27.3 NCCL_ALGO=Tree"`},
		"equal settings":         {"2.27.3", "2.27.3", "or the order of NCCL's sums"},
		"a journal without them": {"", "2.27.3", "or the order of NCCL's sums"},
		"another backend":        {"", "", "or a nondeterministic operation"},
	} {
		if got := cause(Entry{NCCL: test.recorded}, Entry{NCCL: test.repeated}, nil); !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
