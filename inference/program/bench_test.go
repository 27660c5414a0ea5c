package program_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model"
)

// BenchmarkGradient compares the cost of a gradient of a 784-128-10 MLP through this package and in plain PyTorch. It
// interleaves the two and reports the 10th percentile, to reduce noise from other load. It requires WEIR_PYTHON.
func BenchmarkGradient(b *testing.B) {
	interpreter := os.Getenv("WEIR_PYTHON")
	if interpreter == "" {
		b.Skip("set WEIR_PYTHON to a Python that has torch")
	}
	for _, rows := range []int{32, 256} {
		b.Run(fmt.Sprintf("batch=%d", rows), func(b *testing.B) {
			s := schema(784, 10)
			p, err := program.Start(b.Context(), program.Config{
				Program: model.Program{Class: "net:Net", Arguments: json.RawMessage(`{"hidden": 128}`)}, Schema: s, Dir: "testdata", Python: interpreter,
			})
			if err != nil {
				b.Fatal(err)
			}
			defer p.Close()
			d, err := p.Describe(b.Context())
			if err != nil {
				b.Fatal(err)
			}
			memory, err := shm.New(4 * (2*len(d.Start) + 784*rows))
			if err != nil {
				b.Fatal(err)
			}
			defer memory.Close()
			if err := p.Share(memory); err != nil {
				b.Fatal(err)
			}
			buf := wire.Floats(memory.Bytes())
			parameters, gradient := buf[:len(d.Start)], buf[len(d.Start):2*len(d.Start)]
			copy(parameters, d.Start)
			randomBatch := batch(rows, s, 1)
			features := buf[2*len(d.Start):]
			copy(features, randomBatch.Features)
			randomBatch.Features = features

			standalone := exec.Command(interpreter, "alone.py", strconv.Itoa(rows))
			standalone.Dir, standalone.Stderr = "testdata", os.Stderr
			standalone.Env = append(os.Environ(), "PYTHONPATH=../../../python")
			stdin, err := standalone.StdinPipe()
			if err != nil {
				b.Fatal(err)
			}
			stdout, err := standalone.StdoutPipe()
			if err != nil {
				b.Fatal(err)
			}
			if err := standalone.Start(); err != nil {
				b.Fatal(err)
			}
			responses := bufio.NewReader(stdout)
			defer standalone.Wait() // It exits when its stdin is closed.
			defer stdin.Close()
			const stepsPerRound = 50
			var bridgedTimes, standaloneTimes []float64
			for b.Loop() {
				for i := range stepsPerRound {
					randomBatch.Draws.Stream = uint64(i)
					start := time.Now()
					if _, err := p.Gradient(parameters, randomBatch, gradient); err != nil {
						b.Fatal(err)
					}
					bridgedTimes = append(bridgedTimes, float64(time.Since(start).Microseconds()))
				}
				if _, err := io.WriteString(stdin, strconv.Itoa(stepsPerRound)+"\n"); err != nil {
					b.Fatal(err)
				}
				line, err := responses.ReadString('\n')
				if err != nil {
					b.Fatal(err)
				}
				for text := range strings.FieldsSeq(line) {
					elapsed, err := strconv.ParseFloat(text, 64)
					if err != nil {
						b.Fatal(err)
					}
					standaloneTimes = append(standaloneTimes, elapsed)
				}
			}
			slices.Sort(bridgedTimes)
			slices.Sort(standaloneTimes)
			b.ReportMetric(bridgedTimes[len(bridgedTimes)/10], "bridged-µs")
			b.ReportMetric(standaloneTimes[len(standaloneTimes)/10], "alone-µs")
			b.ReportMetric(bridgedTimes[len(bridgedTimes)/10]/standaloneTimes[len(standaloneTimes)/10], "ratio")
		})
	}
}
