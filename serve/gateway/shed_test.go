package gateway

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/auth"
	"github.com/weir-ml/weir/serve/mux"
	"github.com/weir-ml/weir/serve/route"
)

const largeBytes = 2 * mux.SmallBytes

// shedFixture is a gateway whose process holds two large requests and rejects further ones.
type shedFixture struct {
	*Gateway
	route     *weirv1.Route
	slots     chan struct{}
	finish    chan struct{} // completes one held request per value
	forwarded int
}

func (f *shedFixture) answer(context.Context, *protocol.Request) (*protocol.Answer, error) {
	f.forwarded++
	select {
	case f.slots <- struct{}{}:
		<-f.finish
		<-f.slots
		return &protocol.Answer{Code: http.StatusOK}, nil
	default:
		a := protocol.ErrOverloaded.Response()
		a.Untouched = true
		return a, nil
	}
}

type backendFunc func(context.Context, *protocol.Request) (*protocol.Answer, error)

func (b backendFunc) Answer(ctx context.Context, r *protocol.Request) (*protocol.Answer, error) {
	return b(ctx, r)
}
func (backendFunc) Close() {}

func prediction(body string) *protocol.Request {
	return &protocol.Request{Deployment: "digits", Method: http.MethodPost, Path: protocol.PathInfer, Body: []byte(body)}
}

func largePrediction(start string) *protocol.Request {
	return prediction(start + strings.Repeat(" ", largeBytes-len(start)))
}

// withFullProcess runs test while the process holds two requests.
func withFullProcess(t *testing.T, test func(t *testing.T, f *shedFixture)) {
	synctest.Test(t, func(t *testing.T) {
		g, err := New(Config{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		f := &shedFixture{Gateway: g, slots: make(chan struct{}, 2), finish: make(chan struct{}), route: &weirv1.Route{
			Name: "digits", Team: "vision", Version: &weirv1.ServedVersion{Model: "digits", Version: 1}, Pool: route.Shared, Replicas: 1,
		}}
		spec := &weirv1.ServingProcess{TaskId: "1"}
		g.routes.current.Store(&table{
			routes: &weirv1.Routes{Routes: []*weirv1.Route{f.route}, Pools: []*weirv1.Pool{{Name: route.Shared, Processes: []*weirv1.ServingProcess{spec}}}},
			pools:  map[*weirv1.ServingProcess]*process{spec: {backend: backendFunc(f.answer)}},
		})
		var held sync.WaitGroup
		defer held.Wait()
		defer close(f.finish)
		for range cap(f.slots) {
			held.Go(func() { g.Answer(t.Context(), largePrediction("")) })
			synctest.Wait()
		}
		test(t, f)
	})
}

func (f *shedFixture) sheds(size int64) bool { return f.shed(prediction(""), size) != nil }

func TestOverloadIsShedAtTheGateway(t *testing.T) {
	withFullProcess(t, func(t *testing.T, f *shedFixture) {
		if f.sheds(largeBytes) {
			t.Error("a request was shed before the process rejected any")
		}
		for range 2 {
			if a := f.Answer(t.Context(), largePrediction("")); a.Code != http.StatusTooManyRequests || f.forwarded != 3 {
				t.Errorf("status %d after %d forwarded requests", a.Code, f.forwarded)
			}
		}
		if a := f.shed(prediction(""), largeBytes); a == nil || a.Code != http.StatusTooManyRequests || a.RetryAfter != 1 {
			t.Errorf("from the headers: %+v", a)
		}
		load := f.load.report(time.Now()).GetDeployments()[0]
		if v := load.GetVersions()[0]; load.GetArrived() != 5 || v.GetVersion() != 1 || v.GetRefused() != 3 {
			t.Errorf("the reported load: %v", load)
		}
		if n := testutil.ToFloat64(f.metrics.shed.WithLabelValues("digits", "1", "429")); n != 2 {
			t.Errorf("%v requests were counted as shed", n)
		}
		f.Answer(t.Context(), prediction("small"))
		if f.forwarded != 4 {
			t.Error("a small request was not forwarded")
		}
	})
}

func TestWhatEndsShedding(t *testing.T) {
	for name, sheds := range map[string]func(f *shedFixture) bool{
		"a smaller request": func(f *shedFixture) bool { return f.sheds(largeBytes / 2) },
		"a request completes": func(f *shedFixture) bool {
			f.finish <- struct{}{}
			synctest.Wait()
			return f.sheds(largeBytes)
		},
		"the limit expires": func(f *shedFixture) bool {
			time.Sleep(limitTime)
			return f.sheds(largeBytes)
		},
		"replicas may be added": func(f *shedFixture) bool {
			f.route.MostReplicas = 2
			return f.sheds(largeBytes)
		},
		"a rollout": func(f *shedFixture) bool {
			f.route.Trial = &weirv1.Trial{Ready: true}
			return f.sheds(largeBytes)
		},
		"a client of another team": func(f *shedFixture) bool {
			r := prediction("")
			r.Visitor = auth.Unauthenticated
			return f.shed(r, largeBytes) != nil
		},
		"the candidate has its own window": func(f *shedFixture) bool {
			r := largePrediction("")
			d, _ := f.routes.table().find(r)
			r.Version = &weirv1.ServedVersion{Model: "digits", Version: 2}
			f.forward(context.Background(), d, r)
			return f.forwarded != 4
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFullProcess(t, func(t *testing.T, f *shedFixture) {
				f.Answer(t.Context(), largePrediction(""))
				if !f.sheds(largeBytes) {
					t.Fatal("the rejection set no limit")
				}
				if sheds(f) {
					t.Error("the request was shed")
				}
			})
		})
	}
}

func TestLimitLastsAsLongAsTheOverloadAndGrows(t *testing.T) {
	var w window
	now := time.Now()
	for range 3 {
		w.enter(largeBytes, now)
	}
	w.leave(largeBytes, true, now)
	for served := range probeInterval / 2 {
		now = now.Add(limitTime / 2)
		if w.enter(largeBytes, now) {
			t.Fatalf("a third request entered after %d were served", served)
		}
		w.leave(largeBytes, false, now)
		w.enter(largeBytes, now)
	}
	if !w.enter(largeBytes, now) {
		t.Error("the limit did not grow")
	}
}

func TestRejectionsThatSetNoLimit(t *testing.T) {
	withFullProcess(t, func(t *testing.T, f *shedFixture) {
		hurried, cancel := context.WithTimeout(t.Context(), shortDeadline/2)
		defer cancel()
		for body, ctx := range map[string]context.Context{`{"explain"`: t.Context(), `{"top"`: t.Context(), "short deadline": hurried} {
			if a := f.Answer(ctx, largePrediction(body)); a.Code != http.StatusTooManyRequests || f.sheds(largeBytes) {
				t.Errorf("%s: status %d, or a limit was set", body, a.Code)
			}
		}
	})
}
