package allocs_test

import (
	"testing"

	"github.com/weir-ml/weir/internal/test/allocs"
)

// fakeTB records a failure instead of failing the test.
type fakeTB struct {
	testing.TB
	failed bool
}

func (f *fakeTB) Helper()               {}
func (f *fakeTB) Errorf(string, ...any) { f.failed = true }

var sink []byte

func TestLimit(t *testing.T) {
	for _, size := range []int{1 << 10, 1 << 22} {
		f := &fakeTB{}
		allocs.Limit(f, 100, 10, func() { sink = make([]byte, size) })
		if tooMuch := size > 1<<20; f.failed != tooMuch {
			t.Errorf("allocating %d bytes for 100 bytes of input: failed = %v", len(sink), f.failed)
		}
	}
}
