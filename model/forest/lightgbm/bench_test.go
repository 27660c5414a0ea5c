//go:build unix

package lightgbm

import (
	"encoding/binary"
	"fmt"
	"os"
	"syscall"
	"testing"
)

// BenchmarkPredict measures the model at the path WEIR_BENCH_TREES on the float64 rows in the file beside it. Run it
// with cmd/weir/internal/bench/treeinference.py, which writes both and measures LightGBM.
func BenchmarkPredict(b *testing.B) {
	path := os.Getenv("WEIR_BENCH_TREES")
	if path == "" {
		b.Skip("run cmd/weir/internal/bench/treeinference.py")
	}
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	content, err := os.ReadFile(path)
	check(err)
	m, err := Load(content)
	check(err)
	p, err := m.Compile()
	check(err)
	content, err = os.ReadFile(path + ".rows")
	check(err)
	rows := make([]float64, len(content)/8)
	_, err = binary.Decode(content, binary.LittleEndian, rows)
	check(err)
	cpuTime := func() int64 {
		var usage syscall.Rusage
		check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return usage.Utime.Nano() + usage.Stime.Nano()
	}
	width := len(m.Features)
	for _, size := range []int{1, len(rows) / width} {
		b.Run(fmt.Sprint("rows=", size), func(b *testing.B) {
			predictions, start := make([]float64, size*m.Outputs()), cpuTime()
			for b.Loop() {
				for first := 0; first < len(rows); first += size * width {
					p.Predict(predictions, rows[first:][:size*width])
				}
			}
			b.ReportMetric(float64(cpuTime()-start)/float64(b.N*len(rows)/width), "cpu-ns/row")
		})
	}
}
