package operator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/workflow/internal/syntax"
)

var (
	followSetting = Setting{
		Name: "follow", Type: Type{Kind: Boolean},
		Doc: "Streaming training: the train step keeps reading the files that are added to 'data', " +
			"which is a directory, a bucket prefix, dataset:NAME or deployment:NAME. " +
			"The first file fixes the columns, classes and scaling. No records are held out. See docs/guides/streaming.md.",
	}
	windowSetting = Setting{
		Name: "window", Type: Type{Kind: Integer, Range: Between(1, 1<<26)},
		Doc: "With 'follow': number of consecutive records to shuffle together, rounded up to whole training steps. " +
			"Training waits until a window is full. Default: no shuffling.",
	}
	formatSetting = Setting{
		Name: "format", Type: OneOf("csv", "tsv", "jsonl", "libsvm", "tfrecord", "parquet"),
		Doc: "With 'follow': format of the files whose names have no known extension, such as part-00000. Default: they are reported and not read.",
	}
)

// SettingsFor returns the type of a step's settings. The source of a stream is a string and not a file input, because it
// may be empty at submission, and the stream itself records its files.
func (o *Operator) SettingsFor(with *syntax.Node) Type {
	t := o.Settings
	if follow := with.Get("follow"); o.Splits && follow != nil && follow.Text == "true" {
		t.Settings = slices.Clone(t.Settings)
		t.Settings[slices.IndexFunc(t.Settings, func(s Setting) bool { return s.Name == "data" })].Type = Type{Kind: Text}
	}
	return t
}

// followRule rejects the settings of a split that need all records in advance.
func followRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	if config["follow"] != true {
		switch {
		case config["window"] != nil:
			return "window", "'window' applies only to a stream; add 'follow: true', or remove it"
		case config["format"] != nil:
			return "format", fmt.Sprintf("'format' applies only to a stream; write read: {format: %v}", config["format"])
		}
		return "", ""
	}
	if config["format"] != nil && with.Get("read").Get("format") != nil {
		return "format", "'format' and 'read.format' are both set; remove one of them"
	}
	if data, ok := config["data"].(string); ok && !strings.HasPrefix(data, "/") && !strings.ContainsAny(data, ":$") {
		return "data", "data: a stream needs an absolute path, a bucket prefix, dataset:NAME or deployment:NAME; " +
			"for a relative path, declare an input of type 'file'"
	}
	if config["all"] == true {
		return "follow", "a stream has no output 'all' and needs no refit, because it trains on every record; use its output 'train'"
	}
	for _, name := range []string{"holdout", "hold_out", "validation", "stratify", "folds", "group_split", "downsample", "positives"} {
		if with.Get(name) != nil {
			return name, "'" + name + "' is not supported with 'follow', which trains on every record after scoring it; remove it"
		}
	}
	delete(config, "holdout")
	return "", ""
}
