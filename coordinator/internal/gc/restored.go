package gc

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// DeletedSince lists the runs and versions in a restored state whose files were deleted after stateTime.
func DeletedSince(ctx context.Context, store blob.Store, m *state.Machine, stateTime time.Time) (problems []string, err error) {
	var numbers []uint64
	if err := blob.Walk(ctx, store, removedPrefix, func(o blob.Object) error {
		number, err := strconv.ParseUint(path.Base(o.Key), 10, 64)
		if err == nil && o.Modified.After(stateTime) && number <= m.LastRunNumber() && !m.IsRemoved(number) {
			numbers = append(numbers, number)
		}
		return nil
	}); err != nil {
		return nil, err
	}
	if len(numbers) > 0 {
		slices.Sort(numbers)
		problems = append(problems, fmt.Sprintf("runs that were removed later are listed again, without their files; "+
			"remove them with 'weir run rm %s'", strings.Trim(fmt.Sprint(numbers), "[]")))
	}
	for _, version := range m.Versions("", "") {
		digests, _ := cas.References(version.Value) // A value that is not JSON references nothing.
		for _, digest := range digests {
			_, err := blob.Stat(ctx, store, cas.Prefix+digest)
			if errors.Is(err, blob.ErrNotFound) {
				problems = append(problems, fmt.Sprintf("%s %s@%d: its files are no longer in the store; add it again", version.Kind, version.Name, version.Version))
				break
			} else if err != nil {
				return nil, err
			}
		}
	}
	return problems, nil
}
