package worker

import (
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/host/gpuerror"
)

// scriptsPerGPU counts the running scripts of each GPU. s.mu must be held.
func (s *scriptPool) scriptsPerGPU() []int {
	scripts := make([]int, s.gpus)
	for _, p := range s.running {
		scripts[p.gpu]++
	}
	return scripts
}

// leastUsedGPU returns a GPU with the fewest running scripts. It prefers the one that a script would derive from its rank.
// s.mu must be held.
func (s *scriptPool) leastUsedGPU(replica int) int {
	scripts := s.scriptsPerGPU()
	if byRank := replica % s.gpus; scripts[byRank] == slices.Min(scripts) {
		return byRank
	}
	return slices.Index(scripts, slices.Min(scripts))
}

// withGPU returns the environment of a script that computes on one of the worker's GPUs. It lists that GPU first, which
// makes it the default device in every thread and library. The others stay visible, because a script may use several.
func (s *scriptPool) withGPU(environment []string, gpu int) (_ []string, isRenumbered bool) {
	// A script may call cuBLAS, which reads this variable once, before the Python package can set it.
	if lastValue(environment, "CUBLAS_WORKSPACE_CONFIG") == "" {
		environment = append(environment, "CUBLAS_WORKSPACE_CONFIG=:4096:8")
	}
	for _, name := range []string{"CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES"} {
		if ids := strings.Split(lastValue(environment, name), ","); gpu > 0 && gpu < len(ids) && !s.keepsGPUOrder {
			rotated := strings.Join(slices.Concat(ids[gpu:], ids[:gpu]), ",")
			environment = slices.DeleteFunc(environment, func(variable string) bool { return strings.HasPrefix(variable, name+"=") })
			return append(environment, name+"="+rotated, "WEIR_DEVICE="+gpuName(0)), true
		}
	}
	return append(environment, "WEIR_DEVICE="+gpuName(gpu)), false
}

// restoreGPUOrder reports whether a script that has just asked to join, or has failed with err before that, must start again
// with the worker's order of the GPUs. If so, it stops the script, and all later scripts get that order too.
//
// A script needs that order if it chooses its GPU by index, for example from its rank. Otherwise two scripts may meet on one
// GPU, where either can run out of memory before it joins.
func (s *scriptPool) restoreGPUOrder(p *script, err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	var starting []*script
	for _, other := range s.running {
		if other.isRenumbered {
			starting = append(starting, other)
		}
	}
	var restarts bool
	switch {
	case p.keepsGPUOrder || s.ctx.Err() != nil:
	case s.keepsGPUOrder:
		restarts = p.isRenumbered || err != nil
	case err == nil:
		restarts = p.isRenumbered && p.request.ChoosesGPU
	default:
		restarts = len(starting) > 0 && IsPermanent(err) && gpuerror.FindConclusive(err.Error()) == ""
	}
	if !restarts {
		p.isRenumbered = false
		return false
	}
	s.keepsGPUOrder = true
	for _, other := range starting {
		other.process.Kill()
	}
	p.stop()
	delete(s.running, p.replica)
	return true
}

// lastValue returns the value that a process with this environment gets for a variable.
func lastValue(environment []string, name string) string {
	for _, variable := range slices.Backward(environment) {
		if value, found := strings.CutPrefix(variable, name+"="); found {
			return value
		}
	}
	return ""
}

// reportsGPU reports whether the job's footprint includes GPU memory.
func (s *scriptPool) reportsGPU() bool { return s.gpus > 0 }

// gpuHeadroom allows for batches that are larger than the measured ones, and for growth that the leader does not record.
const gpuHeadroom = 1.25

// gpuPercent returns Footprint.gpu_percent for a script. The scripts on a GPU run the same code, so they count equally.
func (s *scriptPool) gpuPercent(p *script) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	share := p.request.GPUUsage / float64(max(s.scriptsPerGPU()[p.gpu], 1))
	return uint64(math.Ceil(100 * min(max(gpuHeadroom*share, 0), 1)))
}
