package workflows

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/code"
	"github.com/weir-ml/weir/internal/state/rules"
)

// storableCode returns the code of a request with as much of its origins as the state can hold.
func (c *call) storableCode(folders []*weirv1.CodeFolder) (storable []*weirv1.CodeFolder) {
	for _, folder := range folders {
		stored := &weirv1.CodeFolder{Name: folder.GetName(), Content: folder.GetContent()}
		if c.Has(rules.WorkingCopies) {
			stored.Origin = code.Bounded(folder.GetOrigin())
		}
		if stored.Origin != nil && !c.Has(rules.Experiments) {
			stored.Origin.Project = ""
		}
		storable = append(storable, stored)
	}
	return storable
}
