package workflow

import (
	"fmt"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
)

var valueFilesSetting = Setting{
	Name: "value_files", Since: edition.ValueFiles, Type: Type{Kind: Map, Items: &Type{Kind: Text, JSON: true}, AtMost: 1000},
	Doc: "Values that are written to files in the command's work directory before it starts, such as " +
		`{ids.json: "${steps.list.ids}"}. A string is written as it is, and any other value as JSON. ` +
		"Use it for values that may exceed the system's limit for an argument or variable, 128 KiB on Linux.",
}

// valueFilesRule rejects keys of value_files that are not plain file names.
func valueFilesRule(config map[string]any, _ *node) (setting, problem string) {
	files, _ := config[valueFilesSetting.Name].(map[string]any)
	for _, name := range sortedKeys(files) {
		if name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00") {
			return valueFilesSetting.Name, fmt.Sprintf("value_files: %q is not a file name; write a name without '/', such as ids.json", name)
		}
	}
	return "", ""
}
