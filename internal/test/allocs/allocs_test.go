package allocs_test

import (
	"testing"

	"github.com/weir-ml/weir/internal/test/allocs"
)

// judged is a test that may fail.
type judged struct {
	testing.TB
	failed bool
}

func (j *judged) Helper()               {}
func (j *judged) Errorf(string, ...any) { j.failed = true }

var kept []byte

func TestLimit(t *testing.T) {
	for _, size := range []int{1 << 10, 1 << 22} {
		j := &judged{}
		allocs.Limit(j, 100, 10, func() { kept = make([]byte, size) })
		if tooMuch := size > 1<<20; j.failed != tooMuch {
			t.Errorf("%d bytes for 100 of input: failed is %v", len(kept), j.failed)
		}
	}
}
