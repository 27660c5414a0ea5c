package storecheck

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/coordinator/internal/adoption"
	"github.com/weir-ml/weir/coordinator/internal/core/alarm"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

const (
	// A bucket is sampled less often than a directory, because its requests cost money.
	directoryInterval, bucketInterval = 30 * time.Second, 5 * time.Minute
	sampleTimeout                     = 10 * time.Second
)

// Watch calls Sample until ctx is canceled.
func Watch(ctx context.Context, t *leader.Term) {
	interval := bucketInterval
	if _, isDirectory := blob.DirectoryOf(t.Config().Storage); isDirectory {
		interval = directoryInterval
	}
	for ctx.Err() == nil {
		Sample(ctx, t)
		wait.Sleep(ctx, interval)
	}
}

// Sample looks up some of the versions in the state, including the newest, and raises an alarm if the store lacks any.
func Sample(ctx context.Context, t *leader.Term) {
	if t.Blobs().Store == nil { // in some tests
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	lookUp := func() ([]string, error) {
		var expected adoption.Contents
		t.ViewAll(func(m *state.Machine) { expected = adoption.Expect(m) })
		return expected.MissingData(ctx, t.Blobs())
	}
	lost, err := lookUp()
	if len(lost) > 0 { // A version may have been removed meanwhile.
		var again []string
		again, err = lookUp()
		lost = slices.DeleteFunc(lost, func(name string) bool { return !slices.Contains(again, name) })
	}
	switch {
	case err != nil: // Other checks report a failing store.
	case len(lost) == 0:
		t.Alarms().Replace(alarm.MissingData)
	default:
		t.Alarms().Replace(alarm.MissingData, alarm.Alarm{
			Text:   "the blob store lacks data that the cluster refers to, and may be an outdated copy; list all of it with 'weir store check'",
			Detail: "missing in a sample: " + strings.Join(lost, ", "),
		})
	}
}
