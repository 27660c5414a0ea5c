package gateway

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestRoutesAreConfirmedOnlyWhenTheGatewayHasThem(t *testing.T) {
	for name, c := range map[string]struct {
		index uint64
		err   error
		want  uint64
	}{
		"applied":                    {index: 7, want: 7},
		"still the previous table":   {index: 6},
		"table from before restore":  {index: 90},
		"frozen":                     {err: context.DeadlineExceeded},
		"not running, or old binary": {err: errors.New("404"), want: 7},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := NewRoutes(t.TempDir(), slog.New(slog.DiscardHandler))
				go r.Run(t.Context()) // Both end with the test.
				go r.Confirm(t.Context(), func(context.Context) (uint64, error) { return c.index, c.err }, make(chan struct{}, 1))
				if err := r.Update(&weirv1.Routes{Index: 7}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute) // virtual time
				synctest.Wait()
				if got := r.Report().GetRoutesApplied(); got == nil || got.Index != c.want || r.Report() != nil {
					t.Errorf("reported %v, want index %d once", got, c.want)
				}
			})
		})
	}
}
