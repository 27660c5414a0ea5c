package notifier

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/outbox"
	"github.com/weir-ml/weir/workflow/notify"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// harness is a term without Raft. Its receivers are in memory and never respond, so no result has to be committed.
type harness struct {
	*testing.T
	term  *leader.Term
	store *fsm.Store
	index uint64

	mu       sync.Mutex // guards requests
	requests []string   // the path of each
}

func newHarness(t *testing.T) *harness {
	h := &harness{T: t, store: fsm.New(changefeed.New(), nil)}
	h.term = leader.New(t.Context(), leader.Config{Dial: h.dial}, leader.Deps{Store: h.store, Keyring: keyring.New("s")})
	return h
}

func (h *harness) dial(context.Context, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() { // It ends when the request is read, or the client closes the connection.
		if r, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
			must(io.ReadAll(r.Body))
			h.mu.Lock()
			defer h.mu.Unlock()
			h.requests = append(h.requests, r.URL.Path)
		}
	}()
	return client, nil
}

// received returns the requests so far, sorted.
func (h *harness) received() []string {
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(slices.Values(h.requests))
}

func (h *harness) apply(entry *weirv1.Entry) {
	h.Helper()
	h.index++
	entry.Format, entry.Time = state.Format, timestamppb.New(time.Now().Add(time.Duration(h.index)))
	if err := h.store.Apply(&raft.Log{Index: h.index, Data: must(proto.Marshal(entry))}).(state.Result).Err; err != nil {
		h.Fatal(err)
	}
}

func (h *harness) putDestination(name, path string) {
	sealed := must(Seal(h.term, name, notify.Endpoint{URL: "http://receiver.test" + path}))
	put := &weirv1.SealedDestination{Destination: &weirv1.Destination{Name: name, Format: notify.FormatJSON}, Sealed: sealed}
	h.apply(&weirv1.Entry{Command: &weirv1.Entry_Notify{Notify: &weirv1.NotifyChange{Change: &weirv1.NotifyChange_Put{Put: put}}}})
}

// failRun submits a run that cannot start.
func (h *harness) failRun(id, destination string) {
	h.apply(&weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: &weirv1.Run{
		Id: id, Workflow: "w", StartError: "no data", LogFormat: state.Format, State: weirv1.RunState_RUN_STATE_PENDING,
		Notify: []*weirv1.Subscription{{To: destination, Events: []string{notify.Failure}}},
	}}})
}

func TestSlowReceiverHasOneRequestAndDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.putDestination("a", "/a")
		h.putDestination("b", "/b")
		go New(h.term, nil).Run(t.Context())
		for i, destination := range []string{"a", "a", "b", "a", "b"} {
			h.failRun(fmt.Sprint("R", i), destination)
			synctest.Wait()
		}
		if got := h.received(); !slices.Equal(got, []string{"/a", "/b"}) {
			t.Errorf("received %q, want one request for each destination", got)
		}
	})
}

func TestRootCauseReplacesTheCauseIfItIsKnown(t *testing.T) {
	for rootCause, want := range map[string]string{"division by zero": "division by zero", "": "exit code 1"} {
		explain := func(context.Context, *leader.Term, string, time.Time) string { return rootCause }
		n := &weirv1.Notification{Event: notify.Failure, Cause: "exit code 1"}
		New(newHarness(t).term, explain).addRootCause(t.Context(), n)
		if n.Cause != want {
			t.Errorf("got the cause %q, want %q", n.Cause, want)
		}
	}
}

func TestDeliveryIsNotSentToAReplacedURL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.putDestination("a", "/old")
		h.failRun("R", "a")
		var due []outbox.Delivery
		h.term.View(func(m *state.Machine) { due, _ = m.Outboxes().DueDeliveries(time.Now(), nil) })
		h.putDestination("a", "/new")
		attempt := Send(t.Context(), h.term, due[0].Destination, due[0].Notification)
		if got := h.received(); got != nil || !strings.Contains(attempt.Error, "was changed") {
			t.Errorf("received %q, with the result %v", got, attempt)
		}
	})
}

func TestFindingsReportOverdueAndRecentlyLostNotifications(t *testing.T) {
	at := timestamppb.New(time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC))
	pending, lost := outbox.Status{Oldest: &weirv1.Notification{Time: at}}, outbox.Status{Lost: &weirv1.Notification{EndedAt: at}}
	for age, want := range map[time.Duration][2]int{59 * time.Second: {0, 1}, time.Minute: {1, 1}, 23 * time.Hour: {1, 1}, 24 * time.Hour: {1, 0}} {
		for i, status := range []outbox.Status{pending, lost} {
			if got := Findings([]outbox.Status{status}, at.AsTime().Add(age)); len(got) != want[i] {
				t.Errorf("%+v after %v: got %v, want %d findings", status, age, got, want[i])
			}
		}
	}
}
