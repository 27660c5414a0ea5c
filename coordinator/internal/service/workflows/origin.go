package workflows

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/code"
)

// storableCode returns the code of a request with as much of its origins as the state can hold.
func storableCode(folders []*weirv1.CodeFolder) (storable []*weirv1.CodeFolder) {
	for _, folder := range folders {
		storable = append(storable, &weirv1.CodeFolder{Name: folder.GetName(), Content: folder.GetContent(), Origin: code.Bounded(folder.GetOrigin())})
	}
	return storable
}
