package operator

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
)

var linksSetting = Setting{
	Name: "links", Type: Type{Kind: Map, Items: &Type{Kind: Text, JSON: true}, AtMost: 100},
	Doc: `Files and directories that appear in the command's work directory as symbolic links, such as {data: "${inputs.images}"}. ` +
		"A link replaces the code at its path, and is not part of an output directory. See docs/guides/repositories.md.",
}

// linksRule rejects links outside the work directory, and links inside other links.
func linksRule(config map[string]any) (setting, problem string) {
	links, _ := config[linksSetting.Name].(map[string]any)
	names := slices.Sorted(maps.Keys(links))
	for i, name := range names {
		if !fs.ValidPath(name) || name == "." {
			return linksSetting.Name, fmt.Sprintf("links: %q is not a path inside the work directory; write one such as data/images", name)
		}
		for _, outer := range names[:i] {
			if strings.HasPrefix(name, outer+"/") {
				return linksSetting.Name, fmt.Sprintf("links: %s is inside the link %s; remove one of them", name, outer)
			}
		}
	}
	return "", ""
}
