package enroll

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
)

func TestWaitingForALeaderIsNotClockSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refuse := func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }
		request := new(weirv1.EnterRequest)
		start := time.Now()
		_, err := requestAdmission(t.Context(), admissionTimeout, control.Config{Addresses: []string{"c1:7070"}, Token: "secret", Dial: refuse}, request)
		if time.Since(start) < admissionTimeout {
			t.Fatalf("gave up after %v: %v", time.Since(start), err)
		}
		if finding := CheckClock(time.Now(), request.GetClock().AsTime()); finding.State != OK {
			t.Errorf("a leader would respond to the last attempt with %q", finding.Text)
		}
	})
}

func TestSlowDiagnosticsAreNotClockSkew(t *testing.T) {
	for _, c := range []struct {
		difference, roundTrip time.Duration
		want                  string
	}{
		{0, 9 * time.Second, OK},
		{8 * time.Second, 9 * time.Second, Unknown},
		{8 * time.Second, time.Second, Warning},
		{time.Hour, 9 * time.Second, Error},
	} {
		now := time.Now()
		finding := CheckClock(now, now.Add(c.difference))
		DiscountDelay([]*weirv1.Examined{finding}, c.roundTrip)
		if finding.State != c.want {
			t.Errorf("%+v: got %v", c, finding)
		}
	}
}
