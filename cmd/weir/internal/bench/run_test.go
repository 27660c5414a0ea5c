package bench

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRunHasDeadlineForEachRow(t *testing.T) {
	const timeout = 6 * time.Minute // the default for two seconds
	for name, test := range map[string]struct {
		hang func(ctx context.Context, released <-chan struct{})
		want time.Duration
	}{
		"canceled":  {func(ctx context.Context, _ <-chan struct{}) { <-ctx.Done() }, timeout},
		"abandoned": {func(_ context.Context, released <-chan struct{}) { <-released }, timeout + cleanupGrace},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				released, lastRow := make(chan struct{}), make(chan time.Time, 1)
				defer close(released)
				_, err := Run(t.Context(), Options{Seconds: 2}, func(ctx context.Context, o Options) ([]Row, error) {
					for range 3 {
						<-time.After(timeout - time.Second)
						o.Report(Row{})
					}
					lastRow <- time.Now()
					test.hang(ctx, released)
					return nil, ctx.Err()
				})
				if err == nil || !strings.Contains(err.Error(), "no result within 6m0s") {
					t.Errorf("error %v, want one that names the timeout", err)
				}
				if got := time.Since(<-lastRow); got != test.want {
					t.Errorf("returned %v after the last row, want %v", got, test.want)
				}
			})
		})
	}
}
