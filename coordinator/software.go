package coordinator

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/software"
)

// packagesTimeout bounds the delay of a response by a blob store that does not respond.
const packagesTimeout = 2 * time.Second

// addPackages fills in the package versions of the steps of runs, which must be copies. A list that cannot be read is
// left out; Software.package_count still shows that there was one.
func (t *term) addPackages(ctx context.Context, runs ...*weirv1.Run) {
	ctx, cancel := context.WithTimeout(ctx, packagesTimeout)
	defer cancel()
	loaded := make(map[string]map[string]string)
	for _, run := range runs {
		for _, step := range run.GetSteps() {
			s := step.GetSoftware()
			if s.GetPackageCount() == 0 {
				continue
			}
			if _, known := loaded[s.Digest]; !known {
				record, _ := software.Load(ctx, cas.In(t.blobs), s.Digest) // See above.
				loaded[s.Digest] = record.Packages
			}
			s.Packages = loaded[s.Digest]
		}
	}
}
