// Package inspection describes one training step: its records ranked by loss, and its tensors by gradient norm. Workers
// measure them, and clients read them from the output "inspection". The package performs no I/O. Start with Inspection,
// Rank and Diverge.
package inspection

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/humanize"
)

// Output is the name of the step output that holds an Inspection.
const Output = "inspection"

// Inspection describes a training step. Every viewer of the run can read it, so it must not contain values of records.
type Inspection struct {
	// Snapshot is the digest of a directory with the step's inputs, for 'weir run debug --at'. It has values of records, so it
	// is not a file output, which a viewer could fetch. SnapshotBytes is its size.
	Snapshot      string `json:"snapshot,omitempty"`
	SnapshotBytes int64  `json:"snapshot_bytes,omitempty"`

	// Step counts from 1. If it follows the job's last step, there are only the digests of the tensors.
	Step    uint64 `json:"step"`
	Verdict string `json:"verdict"`
	// Loss and GradientNorm describe the mean over all records, before clipping.
	Loss         *Number `json:"loss,omitempty"`
	GradientNorm *Number `json:"gradient_norm,omitempty"`
	// Records and Tensors are ranked, worst first.
	Records  []Record  `json:"records"`
	Replicas []Replica `json:"replicas"`
	Tensors  []Tensor  `json:"tensors"`
}

// Record is a record of a training step.
type Record struct {
	// Record is the record's 1-based position in the training set. A custom loop has Index instead, which is the record's
	// index in the script's dataset.
	Record int    `json:"record,omitempty"`
	Index  *int64 `json:"index,omitempty"`
	// Line counts from 1. Unit is "row" if it counts the rows of a format without lines.
	File         string  `json:"file,omitempty"`
	Line         int64   `json:"line,omitempty"`
	Unit         string  `json:"unit,omitempty"`
	Replica      int     `json:"replica"`
	Loss         *Number `json:"loss,omitempty"`
	GradientNorm *Number `json:"gradient_norm,omitempty"`
	StandsOut    bool    `json:"stands_out,omitempty"`
	// FirstStep is set if the record stands out and an earlier training step has used it. It is the first such step.
	FirstStep uint64 `json:"first_step,omitempty"`
}

// Replica has the mean loss and the norm of the mean gradient of one replica's batch.
type Replica struct {
	Replica int `json:"replica"`
	// Batch is set for a custom loop. It counts the batches of this replica, from 1.
	Batch        uint64  `json:"batch,omitempty"`
	Loss         *Number `json:"loss,omitempty"`
	GradientNorm *Number `json:"gradient_norm,omitempty"`
}

// Tensor is a tensor or an embedding table. Digest covers its values before the step. A tensor that is not trained has
// no gradient.
type Tensor struct {
	Name           string  `json:"name"`
	GradientNorm   *Number `json:"gradient_norm,omitempty"`
	Digest         string  `json:"digest"`
	GradientDigest string  `json:"gradient_digest,omitempty"`
}

// Number is a JSON number or, if it is not finite, the string "NaN" or "Inf".
type Number float64

// IsFinite reports whether n is neither NaN nor infinite. An unknown number, which is nil, counts as finite.
func (n *Number) IsFinite() bool { return n == nil || *n*0 == 0 }

func (n *Number) String() string {
	switch {
	case n == nil:
		return "-"
	case math.IsInf(float64(*n), 0):
		return "Inf"
	}
	return strconv.FormatFloat(float64(*n), 'g', 4, 64)
}

// MarshalJSON implements json.Marshaler.
func (n Number) MarshalJSON() ([]byte, error) {
	if !n.IsFinite() {
		return json.Marshal(n.String())
	}
	return json.Marshal(float64(n))
}

// UnmarshalJSON implements json.Unmarshaler.
func (n *Number) UnmarshalJSON(content []byte) error {
	x, err := strconv.ParseFloat(strings.Trim(string(content), `"`), 64)
	*n = Number(x)
	return err
}

// Position returns the record's file and line, or "" if they are unknown.
func (r Record) Position() string {
	switch {
	case r.Line == 0:
		return r.File
	case r.Unit != "":
		return fmt.Sprintf("%s, %s %d", r.File, r.Unit, r.Line)
	}
	return fmt.Sprintf("%s:%d", r.File, r.Line)
}

// MaxNamed is the number of records that Name lists.
const MaxNamed = 5

// Name names the first few records with their positions, as in "record 7 (a.csv:8)".
func Name(records []Record) string {
	var names []string
	for _, r := range records[:min(len(records), MaxNamed)] {
		name := strconv.Itoa(r.Record)
		if position := r.Position(); position != "" {
			name += " (" + position + ")"
		}
		names = append(names, name)
	}
	if len(records) > MaxNamed {
		names = append(names, fmt.Sprintf("%d more", len(records)-MaxNamed))
	}
	if len(records) == 1 {
		return "record " + names[0]
	}
	return "records " + humanize.List(names, "and")
}

// LastStepWithout takes some records of a step, and returns the last training step before any of them was first used.
func LastStepWithout(step uint64, records []Record) uint64 {
	for _, r := range records {
		if r.FirstStep > 0 {
			step = min(step, r.FirstStep)
		}
	}
	return step - 1
}

// SkipFlags returns the flags of the fork that never trains on some records of a step.
func SkipFlags(step uint64, records []Record) string {
	numbers := make([]string, len(records))
	for i, r := range records {
		numbers[i] = strconv.Itoa(r.Record)
	}
	return fmt.Sprintf("--at %d --skip-records %s", LastStepWithout(step, records), strings.Join(numbers, ","))
}

// NoRecordToBlame appears in the error of a step if its records were examined and none was found to be the cause.
const NoRecordToBlame = "no record is to blame"

var (
	stepPattern = regexp.MustCompile(`\btraining step (\d+)\b`)
	skipPattern = regexp.MustCompile(`--at (\d+) --skip-records (\d+(?:,\d+)*)`)
)

// ParseFailure returns the training step that a job's error names, or 0, and the records that the error blames. Each
// record's FirstStep is set to the earliest FirstStep among them.
func ParseFailure(message string) (step uint64, blamed []Record) {
	if found := stepPattern.FindStringSubmatch(message); found != nil {
		step, _ = strconv.ParseUint(found[1], 10, 63) // A number out of range names no step of the job.
	}
	if found := skipPattern.FindStringSubmatch(message); found != nil && step > 0 {
		var first uint64
		if kept, err := strconv.ParseUint(found[1], 10, 63); err == nil && kept+1 < step {
			first = kept + 1
		}
		for text := range strings.SplitSeq(found[2], ",") {
			if record, err := strconv.Atoi(text); err == nil {
				blamed = append(blamed, Record{Record: record, FirstStep: first})
			}
		}
	}
	return step, blamed
}

// worstFirst orders numbers that are not finite before large ones, and unknown ones last.
func worstFirst(a, b *Number) int {
	key := func(n *Number) float64 {
		switch {
		case n == nil:
			return math.Inf(-1)
		case !n.IsFinite():
			return math.Inf(1)
		}
		return float64(*n)
	}
	return cmp.Compare(key(b), key(a))
}
