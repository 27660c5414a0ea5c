package operator

import "github.com/weir-ml/weir/internal/edition"

var rankFilesSetting = Setting{
	Name: "rank_files", Since: edition.MergedOutputs, Early: true, Type: OneOf("warn", "keep", "drop"),
	Doc: "What happens to the files that ranks other than 0 write to an output directory. The shards of a sharded checkpoint are " +
		"always merged into the output. Other files are dropped with a warning ('warn'), merged too ('keep'), or dropped silently ('drop'). " +
		"Default: warn.",
}

// rankFilesRule rejects rank_files where it would have no effect.
func rankFilesRule(config map[string]any) (setting, problem string) {
	if config["rank_files"] != nil && (config["processes"] == nil || config["files"] == nil || config["sbatch"] == true) {
		return "rank_files", "rank_files: it applies only to the output files of a gang; set 'processes' and 'files', or remove it"
	}
	return "", ""
}
