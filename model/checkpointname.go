package model

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// Point is the user-facing name of a checkpoint: "17.1.400" is version 400 in lineage 1 of run 17. If the run has
// several training jobs, the step follows the run: "17.train.1.400".
type Point struct {
	Run     uint64
	Step    string // empty if the run has only one training job
	Lineage uint32
	Version uint64
}

// ParsePoint parses the output of String.
func ParsePoint(text string) (p Point, ok bool) {
	parts := strings.Split(text, ".")
	if len(parts) == 4 {
		p.Step = parts[1]
		parts = append(parts[:1], parts[2:]...)
		ok = p.Step != "" && !strings.ContainsAny(p.Step, "/\\")
	} else {
		ok = len(parts) == 3
	}
	if !ok {
		return Point{}, false
	}
	run, runErr := strconv.ParseUint(parts[0], 10, 64)
	lineage, lineageErr := strconv.ParseUint(parts[1], 10, 32)
	version, versionErr := strconv.ParseUint(parts[2], 10, 64)
	if cmp.Or(runErr, lineageErr, versionErr) != nil {
		return Point{}, false
	}
	p.Run, p.Lineage, p.Version = run, uint32(lineage), version
	return p, p.String() == text
}

// String returns the name of the checkpoint.
func (p Point) String() string {
	if p.Step != "" {
		return fmt.Sprintf("%d.%s.%d.%d", p.Run, p.Step, p.Lineage, p.Version)
	}
	return fmt.Sprintf("%d.%d.%d", p.Run, p.Lineage, p.Version)
}

// Compare orders the points of a training job. A later lineage is newer, whatever its version.
func (p Point) Compare(q Point) int {
	return cmp.Or(cmp.Compare(p.Lineage, q.Lineage), cmp.Compare(p.Version, q.Version))
}

// trainingsPrefix is the blob store prefix of the model descriptions of checkpoints.
const trainingsPrefix = "trainings/"

// TrainingsOf returns the blob store directory for all training jobs of a run.
func TrainingsOf(run uint64) string { return trainingsPrefix + strconv.FormatUint(run, 10) }

// TrainingFolder returns the directory whose DescriptionFile describes the checkpoints of one lineage of a training
// job.
func TrainingFolder(run uint64, step string, lineage uint32) string {
	return fmt.Sprintf("%s/%s/%d", TrainingsOf(run), step, lineage)
}
