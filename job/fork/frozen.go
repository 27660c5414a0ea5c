package fork

import (
	"slices"
	"strings"

	"github.com/weir-ml/weir/workflow"
)

// frozen holds everything that Affecting knows about the training settings for a range of log formats. It is a snapshot
// of the settings table and the operators at that time. Coordinators of different releases must apply a log entry
// identically, regardless of the settings and defaults in their own binaries.
type frozen struct {
	// since is the first log format to which this table applies.
	since uint32
	// A retry resumes after any change of a setting that is in resumes, or whose name starts with resumesPrefix.
	resumes       []string
	resumesPrefix string
	// mayResume lists the settings for which their values decide whether a retry resumes.
	mayResume []string
	// unsetInTrain and unsetInLoop list the settings of train and replicate that have no default.
	unsetInTrain, unsetInLoop []string
}

// frozenTables is sorted by log format. Never edit the entry of a released format; append an entry for the unreleased
// format instead.
var frozenTables = []frozen{{
	since:         8,
	resumes:       []string{"copies", "double_after", "rebalance", "servers", "workers"},
	resumesPrefix: "checkpoint_",
	mayResume:     []string{"epochs", "non_finite", "optimizer", "patience", "stop_after"},
	unsetInTrain: []string{
		"accumulate", "again", "average_every", "catalog", "checkpoint_history", "checkpoint_interval", "clip_norm", "copies", "data",
		"double_after", "environment", "fork", "from", "negatives", "no_decay", "optimizer_state", "patience", "rebalance", "refit",
		"score", "staleness", "stop_after", "transfer_precision", "validate_every", "validation", "verify_versions",
	},
	unsetInLoop: []string{
		"checkpoint_history", "checkpoint_interval", "clip_norm", "code", "command", "copies", "environment", "files", "fork",
		"rebalance", "transfer_precision",
	},
}, {
	since:         9,
	resumes:       []string{"copies", "double_after", "rebalance", "servers", "workers"},
	resumesPrefix: "checkpoint_",
	mayResume:     []string{"epochs", "model_parallel", "non_finite", "optimizer", "patience", "stop_after"},
	unsetInTrain: []string{
		"accumulate", "again", "average_every", "catalog", "checkpoint_history", "checkpoint_interval", "clip_norm", "copies", "data",
		"double_after", "environment", "fork", "from", "instruction_set", "negatives", "no_decay", "optimizer_state", "patience", "rebalance", "refit",
		"score", "staleness", "stop_after", "transfer_precision", "validate_every", "validation", "verify_versions",
	},
	unsetInLoop: []string{
		"checkpoint_history", "checkpoint_interval", "clip_norm", "code", "command", "copies", "environment", "files", "fork",
		"instruction_set", "rebalance", "transfer_precision",
	},
}, {
	since:         11,
	resumes:       []string{"copies", "double_after", "rebalance", "servers", "workers"},
	resumesPrefix: "checkpoint_",
	mayResume:     []string{"epochs", "model_parallel", "non_finite", "optimizer", "patience", "stop_after"},
	unsetInTrain: []string{
		"accumulate", "again", "average_every", "catalog", "checkpoint_history", "checkpoint_interval", "clip_norm", "copies", "data",
		"double_after", "embeddings", "environment", "fork", "from", "instruction_set", "negatives", "no_decay", "optimizer_state", "patience",
		"rebalance", "refit", "score", "staleness", "stop_after", "transfer_precision", "validate_every", "validation", "verify_versions",
	},
	unsetInLoop: []string{
		"checkpoint_history", "checkpoint_interval", "clip_norm", "code", "command", "copies", "environment", "files", "fork",
		"instruction_set", "rebalance", "transfer_precision",
	},
}, {
	since:         12,
	resumes:       []string{"accept_lost_state", "copies", "double_after", "rebalance", "servers", "workers"},
	resumesPrefix: "checkpoint_",
	mayResume:     []string{"epochs", "model_parallel", "non_finite", "optimizer", "patience", "stop_after"},
	unsetInTrain: []string{
		"accumulate", "again", "average_every", "catalog", "changed_data", "checkpoint_history", "checkpoint_interval", "clip_norm", "copies",
		"data", "double_after", "embeddings", "environment", "fork", "from", "instruction_set", "learned", "negatives", "no_decay",
		"optimizer_state", "patience", "rebalance", "refit", "score", "staleness", "stop_after", "transfer_precision", "validate_every", "validation",
		"verify_versions",
	},
	unsetInLoop: []string{
		"accept_lost_state", "checkpoint_history", "checkpoint_interval", "clip_norm", "code", "command", "copies", "environment", "files", "fork",
		"instruction_set", "rebalance", "transfer_precision",
	},
}}

// frozenFor returns the table of a log format. Formats before the first table do not use Affecting.
func frozenFor(logFormat uint32) frozen {
	found := frozenTables[0]
	for _, table := range frozenTables {
		if table.since <= logFormat {
			found = table
		}
	}
	return found
}

func (f frozen) alwaysResumes(name string) bool {
	return slices.Contains(f.resumes, name) || (f.resumesPrefix != "" && strings.HasPrefix(name, f.resumesPrefix))
}

// isUnsetByDefault reports whether a training step has a setting only if its workflow states it.
func (f frozen) isUnsetByDefault(operator, name string) bool {
	traits := workflow.TraitsOf(operator)
	if traits.CustomLoop {
		return slices.Contains(f.unsetInLoop, name)
	}
	return traits.Trains && slices.Contains(f.unsetInTrain, name)
}
