package workflow

import (
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// This file gives the rest of Weir access to the operators and the syntax, whose packages are internal.

type (
	// Operator defines a built-in kind of step: its settings, its outputs and the processes that run it.
	Operator = operator.Operator
	// Traits describe what an operator does. Callers branch on them, and never on the name of an operator.
	Traits = operator.Traits
	// Output is a value that other steps can reference.
	Output = operator.Output
	// Setting is a field of an object, with its type, default and description.
	Setting = operator.Setting
	// Type describes the valid values of a setting.
	Type = operator.Type
	// Range bounds a number. The zero value allows every number.
	Range = operator.Range
	// Kind is the type of a setting, an input or an output.
	Kind = operator.Kind
	// Name refers to a version of a registered model, dataset or workflow, such as clicks@3.
	Name = operator.Name
	// Names resolves a Name when a run is submitted.
	Names = operator.Names
	// Replicas is a number of processes, or an autoscaling range.
	Replicas = operator.Replicas
	// Problem is an error or warning at a position in a file.
	Problem = syntax.Problem
	// Problems is the error for an invalid spec. It lists all problems in source order.
	Problems = syntax.Problems
)

// The settings of the built-in operators as a task receives them, with references resolved and defaults filled in.
type (
	TrainConfig     = operator.TrainConfig
	Learned         = operator.Learned
	Fork            = operator.Fork
	Phase           = operator.Phase
	SplitConfig     = operator.SplitConfig
	EvaluateConfig  = operator.EvaluateConfig
	ExportConfig    = operator.ExportConfig
	DeployConfig    = operator.DeployConfig
	CommandConfig   = operator.CommandConfig
	CompareConfig   = operator.CompareConfig
	ThresholdConfig = operator.ThresholdConfig
	PredictConfig   = operator.PredictConfig
	CheckConfig     = operator.CheckConfig
	TransformConfig = operator.TransformConfig
	JoinConfig      = operator.JoinConfig
	ReplicateConfig = operator.ReplicateConfig
	Loop            = operator.Loop
)

// The values of Kind.
const (
	Text         = operator.Text
	Integer      = operator.Integer
	Number       = operator.Number
	Boolean      = operator.Boolean
	File         = operator.File
	Size         = operator.Size
	Duration     = operator.Duration
	List         = operator.List
	Map          = operator.Map
	Object       = operator.Object
	Dataset      = operator.Dataset
	Trained      = operator.Trained
	Exported     = operator.Exported
	Model        = operator.Model
	Records      = operator.Records
	Span         = operator.Span
	Elastic      = operator.Elastic
	Share        = operator.Share
	JSON         = operator.JSON
	Any          = operator.Any
	WorkflowKind = operator.WorkflowKind
)

const (
	// Latest is the alias that names the newest version, apart from those that a backfill, a retry or a replay has held back.
	Latest = operator.Latest
	// DefaultCheckpointEvery is the default number of training steps between checkpoints.
	DefaultCheckpointEvery = operator.DefaultCheckpointEvery
	// MaxLoopSteps bounds the training steps of a custom loop.
	MaxLoopSteps = operator.MaxLoopSteps
	// UnusedGPUs is the warning for a train step that reserves GPUs.
	UnusedGPUs = operator.UnusedGPUs
	// UniqueBeforeSort is the warning for a transform whose sort does not affect which duplicates are kept.
	UniqueBeforeSort = operator.UniqueBeforeSort
)

// The values of TrainConfig.ChangedData.
const (
	ChangedReplay = operator.ChangedReplay
	ChangedTrain  = operator.ChangedTrain
	ChangedSkip   = operator.ChangedSkip
)

// The values of TrainConfig.Mode.
const (
	ModeSync  = operator.ModeSync
	ModeLocal = operator.ModeLocal
	ModeSSP   = operator.ModeSSP
	ModeAsync = operator.ModeAsync
)

// DecodeTrain decodes the settings of a training job, and fits its learning rate schedules to the length of the job.
func DecodeTrain(settings string) (TrainConfig, error) { return operator.DecodeTrain(settings) }

// Operators returns the built-in operators. The caller must not modify them.
func Operators() []Operator { return operator.All() }

// OperatorNamed returns a built-in operator, or nil. The caller must not modify it.
func OperatorNamed(name string) *Operator { return operator.Named(name) }

// TraitsOf returns the traits of a built-in operator. An unknown operator has no traits.
func TraitsOf(name string) Traits { return operator.TraitsOf(name) }

// ThroughputUnit returns the unit of Progress.examples_per_second for a step. Weir does not know a script's batch size.
func ThroughputUnit(step *weirv1.Step) string {
	if traits := TraitsOf(step.GetOperator()); traits.Trains && !traits.BuiltInLoop() {
		return "batches/s"
	}
	return "examples/s"
}

// ParseName parses a name such as clicks@3. ok is false for any other string, such as a file path.
func ParseName(text string) (name Name, ok bool) { return operator.ParseName(text) }

// CheckBase validates the name of a model, dataset or workflow. It returns a problem, or "".
func CheckBase(name string) (problem string) { return operator.CheckBase(name) }

// CheckAlias validates an alias that a user assigns. It returns a problem, or "".
func CheckAlias(alias string) (problem string) { return operator.CheckAlias(alias) }

// ParseSize returns the number of bytes in a size such as "256MiB".
func ParseSize(text string) (bytes float64, ok bool) { return operator.ParseSize(text) }

// ParseDuration is like time.ParseDuration, but also accepts days of 24 hours, as in "1d12h".
func ParseDuration(text string) (time.Duration, error) { return operator.ParseDuration(text) }

// ParseReplicas parses a number such as 2, or a range such as 0..8. The error completes "must be …".
func ParseReplicas(text string) (Replicas, error) { return operator.ParseReplicas(text) }

// ParseWorkers parses a number of workers such as 4, or a range such as 2..8. The error completes "must be …".
func ParseWorkers(text string) (Replicas, error) { return operator.ParseWorkers(text) }

// ExactKey returns the column of a key such as exact(version), whose values are compared as they are written.
func ExactKey(key string) (column string, ok bool) { return operator.ExactKey(key) }

// Suggest completes a message about an unknown name with the closest known name, or else with a list of known names.
func Suggest(name string, known []string) string { return humanize.Suggest(name, known) }

// Closest returns the known name that resembles name, or "". Among equally close names, it prefers the longest common
// prefix.
func Closest(name string, known []string) string { return humanize.Closest(name, known) }

// FirstClosest is like Closest, but prefers the first of equally close names. It is for messages that can enter the
// replicated state, which must not change between releases.
func FirstClosest(name string, known []string) string { return humanize.FirstClosest(name, known) }

// SharedCheckpoints is the value of CommandConfig.Checkpoints for one checkpoint directory per gang.
const SharedCheckpoints = operator.SharedCheckpoints

// The types of CommandConfig.Fork.
type (
	ScriptHistory = operator.ScriptHistory
	RateScale     = operator.RateScale
)
