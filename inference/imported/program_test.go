package imported

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model/foreign"
)

// TestMain lets the test binary double as a runtime process; see docs/reference/plugins.md.
func TestMain(m *testing.M) {
	if os.Getenv("WEIR_PYTHON") == os.Args[0] && len(os.Args) > 1 && os.Args[1] == "-m" {
		fakeRuntime()
		return
	}
	os.Exit(m.Run())
}

// fakeRuntime doubles its inputs. It rejects -1, returns an error for -2 and exits on -3.
func fakeRuntime() {
	requests, responses, memory := bufio.NewReader(os.NewFile(3, "")), os.NewFile(4, ""), os.NewFile(5, "")
	loaded := ""
	for {
		line, err := requests.ReadBytes('\n')
		if err != nil {
			return
		}
		var r request
		if err := json.Unmarshal(line, &r); err != nil {
			panic(err)
		}
		fmt.Println("stdout must not interfere with the protocol")
		switch r.Verb {
		case "load":
			content, err := os.ReadFile(filepath.Join(r.Folder, "weights"))
			if err != nil {
				panic(err)
			}
			loaded = string(content)
			fmt.Fprintln(responses, `{"inputs": [{"name": "x", "datatype": "FP32", "shape": [2]}], "outputs": [{"name": "y"}]}`)
		case "stats":
			fmt.Fprintln(responses, `{"bytes": 4096}`)
		case "run":
			in := r.Inputs[0]
			data := make([]byte, in.Bytes)
			if _, err := memory.ReadAt(data, in.Offset); err != nil {
				panic(err)
			}
			problem := ""
			for i := 0; i < len(data); i += 4 {
				x := math.Float32frombits(binary.LittleEndian.Uint32(data[i:]))
				switch x {
				case -1:
					problem = `{"error": "no such value", "refused": true}`
				case -2:
					problem = `{"error": "out of order"}`
				case -3:
					if _, err := os.Stat(filepath.Join(r.Folder, "..", loaded)); err != nil {
						os.Exit(3)
					}
				}
				binary.LittleEndian.PutUint32(data[i:], math.Float32bits(2*x))
			}
			if problem != "" {
				fmt.Fprintln(responses, problem)
				continue
			}
			if _, err := memory.WriteAt(data, 0); err != nil {
				panic(err)
			}
			description, err := json.Marshal(map[string]any{"outputs": []plugin.Tensor{{Datatype: "FP32", Shape: in.Shape, Region: plugin.Region{Bytes: in.Bytes}}}})
			if err != nil {
				panic(err)
			}
			fmt.Fprintln(responses, string(description))
		}
	}
}

func floats(records int, values ...float32) protocol.Tensor {
	t := protocol.Tensor{Datatype: "FP32", Shape: []int64{int64(records), int64(len(values) / records)}}
	for _, x := range values {
		t.Data = binary.LittleEndian.AppendUint32(t.Data, math.Float32bits(x))
	}
	return t
}

func startFakeRuntime(t *testing.T) *program {
	t.Helper()
	t.Setenv("WEIR_PYTHON", os.Args[0])
	p, err := startProgram(t.Context(), Config{Logger: slog.New(slog.DiscardHandler)}, "", foreign.Torch, nil, func(dir string) error {
		return os.WriteFile(filepath.Join(dir, "weights"), []byte("w"), 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(p.dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is left over", p.dir)
		}
	})
	return p
}

func TestProgramPredictsThroughSharedMemory(t *testing.T) {
	p := startFakeRuntime(t)
	if s := p.Signature(); s.Inputs[0].Name != "x" || s.Outputs[0].Name != "y" {
		t.Errorf("signature %+v", s)
	}
	for records := 1; records < 1<<16; records *= 7 { // Force the shared memory to grow.
		out, err := p.Run(t.Context(), []protocol.Tensor{floats(records, make([]float32, 2*records)...)})
		if err != nil || out[0].Shape[0] != int64(records) {
			t.Fatal(out, err)
		}
	}
	out, err := p.Run(t.Context(), []protocol.Tensor{floats(2, 1, 2, 3, 4)})
	if want := floats(2, 2, 4, 6, 8); err != nil || string(out[0].Data) != string(want.Data) {
		t.Errorf("got %v, %v", out, err)
	}
	if p.Bytes() != 4096 {
		t.Errorf("Bytes = %d, want 4096", p.Bytes())
	}
}

func TestProgramFailuresAreIsolated(t *testing.T) {
	p := startFakeRuntime(t)
	var statusErr *protocol.StatusError
	if _, err := p.Run(t.Context(), []protocol.Tensor{floats(1, -1, 0)}); !errors.As(err, &statusErr) || statusErr.Code != 400 {
		t.Errorf("rejected input: got %v, want status 400", err)
	}
	if _, err := p.Run(t.Context(), []protocol.Tensor{floats(1, -2, 0)}); err == nil || errors.As(err, &statusErr) {
		t.Errorf("model error: got %v, want an internal error", err)
	}
	oldPID := p.proc.PID()
	_, err := p.Run(t.Context(), []protocol.Tensor{floats(1, -3, 0)})
	if ended := new(EndedError); !errors.As(err, &ended) || !strings.Contains(err.Error(), "the runtime exited (exit status 3)") {
		t.Errorf("crash: got %v, want an EndedError", err)
	}
	p.restarts.Wait()
	if p.proc == nil {
		t.Error("the process was not restarted in the background")
	}
	if out, err := p.Run(t.Context(), []protocol.Tensor{floats(1, 5, 0)}); err != nil || string(out[0].Data) != string(floats(1, 10, 0).Data) {
		t.Errorf("after the crash: %v, %v", out, err)
	}
	if p.proc.PID() == oldPID {
		t.Error("the PID did not change after the crash")
	}
}

// A process that exits while idle is restarted, and the next request succeeds.
func TestIdleProgramIsRestarted(t *testing.T) {
	p := startFakeRuntime(t)
	p.proc.Kill()
	<-p.proc.Exited()
	if out, err := p.Run(t.Context(), []protocol.Tensor{floats(1, 5, 0)}); err != nil || len(out) != 1 {
		t.Errorf("got %v, %v", out, err)
	}
}

// During crash backoff, requests are rejected with the cause of the crash.
func TestCrashLoopRejectsRequests(t *testing.T) {
	p := startFakeRuntime(t)
	var refusal *protocol.StatusError
	crashes := 0
	for ; crashes < 10; crashes++ {
		if _, err := p.Run(t.Context(), []protocol.Tensor{floats(1, -3, 0)}); errors.As(err, &refusal) {
			break
		}
	}
	if crashes != immediateRestarts+1 || refusal.Code != 503 || !strings.Contains(refusal.Message, "restarts in 1s: the runtime exited (exit status 3)") {
		t.Errorf("after %d crashes: %v", crashes, refusal)
	}
}

func TestCrashBackoffGrows(t *testing.T) {
	now := time.Now()
	var backoff crashBackoff
	for i, want := range []time.Duration{0, 0, 1, 2, 4, 8, 16, 32, 60, 60} {
		backoff.add(now, nil)
		if delay := backoff.next.Sub(now); delay != want*time.Second {
			t.Errorf("crash %d: got backoff %s, want %d s", i+1, delay, want)
		}
	}
	backoff.readyAt = now
	backoff.add(now.Add(2*stableUptime), nil)
	if backoff.next != now.Add(2*stableUptime) {
		t.Error("the backoff was not reset after a stable uptime")
	}
}
