package worker

import (
	"os"
	"time"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/workflow"
)

// notableCompute is the computation time from which faster kernels are worth another result and fewer eligible nodes.
const notableCompute = 5 * time.Minute

// noteInstructionSet adds a note if the default instruction set has probably cost the job much time.
func (j *gradientJob) noteInstructionSet() {
	program := j.config.Model.Program
	usesPyTorch := (program != nil && program.Class != "") || workflow.TraitsOf(j.step.Spec.GetOperator()).CustomLoop
	if !usesPyTorch || j.step.Spec.GetResources().GetGpus() > 0 {
		return
	}
	hasDefault := os.Getenv(plugin.CapabilityVariable) == "" && plugin.Capability() == "avx2"
	computing, total := j.meter.Reported(timing.Compute)
	if hasDefault && kernel.ISA() == "avx512" && computing >= max(notableCompute, total/2) {
		j.step.Notes.Notef("PyTorch computed with AVX2 for most of the job, on a node that has AVX-512; " +
			"set 'instruction_set: avx512' for faster matrix products, which changes the result")
	}
}
