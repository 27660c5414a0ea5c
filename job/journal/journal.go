// Package journal holds the fingerprints that a reproducible command records for each training step and rank. It stores
// them, and compares a repeated step with its record. python/weir/reproducible computes the fingerprints, and has the
// design.
//
// Start with Entry and Verifier. The package starts no goroutine, and its types are not safe for concurrent use.
package journal

import (
	"cmp"
	"fmt"
	"strings"
)

// Entry is the record of one training step on one rank. Fingerprints are opaque, and empty if unknown.
type Entry struct {
	// Step counts from 1.
	Step uint64 `json:"step"`
	// Weights covers all optimized parameters after the step. It alone decides whether two steps are equal.
	Weights string `json:"weights"`
	// These cover what the step started from, and explain a difference. Before, Optimizer and Batch are from samples of the
	// weights, the optimizers' state and the input of a DistributedDataParallel module.
	Before    string `json:"before"`
	Optimizer string `json:"optimizer"`
	Rates     string `json:"rates"`
	Random    string `json:"random"`
	Batch     string `json:"batch,omitempty"`
	// Platform names the number of ranks and the numerics class.
	Platform string `json:"platform"`
	// Peers covers the platforms of all ranks, if Weir resumes the script and it has several.
	Peers string `json:"peers,omitempty"`
	// NCCL has that library's version and settings. It is empty with another backend, and in the journals of release 1.1.0.
	NCCL string `json:"nccl,omitempty"`
	// Nondeterminism is a clause such as "it uses an operation without a deterministic algorithm", if the script knows of any.
	Nondeterminism string `json:"nondeterminism,omitempty"`
	// Commit is the number under which the script committed a checkpoint after this step, if it did.
	Commit *uint64 `json:"commit,omitempty"`
	// Branch counts the differences that the job has had up to this step. The Verifier sets it. A record with a lower
	// number than the step before it is left over from a course that the job has abandoned.
	Branch uint32 `json:"branch,omitempty"`
}

// differingInputs names the inputs in which two executions of a step differ.
func differingInputs(a, b Entry) (names []string) {
	for _, input := range []struct{ name, a, b string }{
		{"the weights", a.Before, b.Before},
		{"the optimizer state", a.Optimizer, b.Optimizer},
		{"the learning rate", a.Rates, b.Rates},
		{"the random state", a.Random, b.Random},
		{"the data", a.Batch, b.Batch},
	} {
		if input.a != input.b && input.a != "" && input.b != "" {
			names = append(names, input.name)
		}
	}
	return names
}

// nondeterminism returns a known reason for which two executions of a step may differ with equal state, or "".
func nondeterminism(recorded, repeated Entry) string {
	if recorded.Platform != repeated.Platform {
		return fmt.Sprintf("the platform changed from %q to %q", recorded.Platform, repeated.Platform)
	}
	if recorded.Peers != repeated.Peers {
		return "the platform of another rank changed"
	}
	if recorded.NCCL != "" && repeated.NCCL != "" && recorded.NCCL != repeated.NCCL {
		return fmt.Sprintf("NCCL changed from %q to %q", recorded.NCCL, repeated.NCCL)
	}
	return cmp.Or(repeated.Nondeterminism, recorded.Nondeterminism)
}

// cause describes the likely reason why two executions of a step gave different weights. lost has the state that
// the second one is known to lack.
func cause(recorded, repeated Entry, lost []string) string {
	if len(lost) > 0 {
		return "the restore, which lost " + strings.Join(lost, ", ")
	}
	if recorded.Platform != repeated.Platform {
		return fmt.Sprintf("the platform, which changed from %q to %q", recorded.Platform, repeated.Platform)
	}
	if inputs := differingInputs(recorded, repeated); len(inputs) > 0 {
		return strings.Join(inputs, " and ")
	}
	if recorded.NCCL != "" && repeated.NCCL != "" && recorded.NCCL != repeated.NCCL {
		return fmt.Sprintf("NCCL, which changed from %q to %q", recorded.NCCL, repeated.NCCL)
	}
	input := "the input of another rank"
	if recorded.Batch == "" {
		input = "the data"
	}
	if repeated.NCCL != "" {
		return input + ", other state of the script, a nondeterministic operation, or the order of NCCL's sums on other GPUs"
	}
	return input + ", other state of the script, or a nondeterministic operation"
}

// revisionCause is cause for a step that a fork has repeated with other code or arguments.
func revisionCause(recorded, repeated Entry) string {
	changed := "the loss, the model or the data"
	if inputs := differingInputs(recorded, repeated); len(inputs) > 0 {
		changed = strings.Join(inputs, " and ")
	}
	return "the new code or arguments, which change " + changed
}
