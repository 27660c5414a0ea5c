package worker

import (
	"strings"
	"testing"
)

func TestScriptsOwnGPUIsItsFirst(t *testing.T) {
	const workspace = "CUBLAS_WORKSPACE_CONFIG=:4096:8 "
	for _, c := range []struct{ before, want string }{
		{"CUDA_VISIBLE_DEVICES=a,b,c", workspace + "CUDA_VISIBLE_DEVICES=b,c,a WEIR_DEVICE=cuda:0"},
		{"ROCR_VISIBLE_DEVICES=0 ROCR_VISIBLE_DEVICES=2,3", workspace + "ROCR_VISIBLE_DEVICES=3,2 WEIR_DEVICE=cuda:0"},
		{"CUBLAS_WORKSPACE_CONFIG=:16:8", "CUBLAS_WORKSPACE_CONFIG=:16:8 WEIR_DEVICE=cuda:1"},
	} {
		s := new(scriptPool)
		environment, _ := s.withGPU(strings.Fields(c.before), 1)
		if got := strings.Join(environment, " "); got != c.want {
			t.Errorf("%s: got %s, want %s", c.before, got, c.want)
		}
	}
}

func TestScriptsOnOneGPUShareItsUsage(t *testing.T) {
	s := &scriptPool{gpus: 2, running: map[int]*script{0: {gpu: 0}, 1: {gpu: 1}, 2: {gpu: 0}}}
	for _, c := range []struct {
		replica int
		usage   float64
		want    uint64
	}{{0, 0.5, 32}, {1, 0.5, 63}, {1, 0.9, 100}, {1, 0, 0}, {1, -1, 0}} {
		p := s.running[c.replica]
		p.request.GPUUsage = c.usage
		if got := s.gpuPercent(p); got != c.want {
			t.Errorf("replica %d with usage %g: got %d%%, want %d%%", c.replica, c.usage, got, c.want)
		}
	}
}
