package operator

var rankFilesSetting = Setting{
	Name: "rank_files", Early: true, Type: OneOf("warn", "keep", "drop"),
	Doc: "What happens to the files that ranks other than 0 write to an output. By default they are all kept, and the tables that " +
		"several ranks write to one path become the parts of one table. 'keep' stores a file whose path is taken as rank-N/PATH, also if it is a table. " +
		"'drop' keeps only the shards of a sharded checkpoint, and 'warn' also names the files that it drops.",
}

// rankFilesRule rejects rank_files where it would have no effect.
func rankFilesRule(config map[string]any) (setting, problem string) {
	if config["rank_files"] != nil && (config["processes"] == nil || config["files"] == nil || config["sbatch"] == true) {
		return "rank_files", "rank_files: it applies only to the output files of a gang; set 'processes' and 'files', or remove it"
	}
	return "", ""
}
