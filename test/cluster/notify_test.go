package cluster_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// message is a notification as its receiver sees it.
type message struct {
	ID, Type  string
	Timestamp time.Time
	Data      struct {
		Title, Cause, Link string
		Run                uint64
	}
	receivedAt time.Time
}

// receiver is a webhook on the in-memory network.
type receiver struct {
	c       *cluster
	address string

	mu       sync.Mutex // guards the fields below
	accepted []message
	requests []time.Time
}

// addDestination creates a destination whose receiver is not listening yet. Its address is a loopback address, to which
// no proxy setting of the environment applies.
func (c *cluster) addDestination(name string, port int) *receiver {
	r := &receiver{c: c, address: fmt.Sprint("localhost:", port)}
	request := &weirv1.PutDestinationRequest{Name: name, Url: "http://" + r.address + "/hidden"}
	if _, err := c.client(secret).Control().PutDestination(c.t.Context(), request); err != nil {
		c.t.Fatal(err)
	}
	return r
}

// listen starts accepting requests. misbehave, if not nil, is called first, and returns true if it has failed the request.
func (r *receiver) listen(misbehave func(http.ResponseWriter, *http.Request) bool) *receiver {
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		m := message{receivedAt: time.Now()}
		if err := json.NewDecoder(request.Body).Decode(&m); err != nil {
			return // The leader was stopped.
		}
		if key := request.Header.Get("Idempotency-Key"); key != m.ID {
			r.c.t.Errorf("the key %q differs from the id %q", key, m.ID)
		}
		failed := misbehave != nil && misbehave(w, request)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.requests = append(r.requests, m.receivedAt)
		if !failed {
			r.accepted = append(r.accepted, m)
		}
	})}
	go server.Serve(r.c.listen(r.address)) // exits when the server is closed
	r.c.t.Cleanup(func() { server.Close() })
	return r
}

// messages returns the accepted messages without duplicates.
func (r *receiver) messages() (distinct []message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.accepted {
		if !slices.ContainsFunc(distinct, func(other message) bool { return other.ID == m.ID }) {
			distinct = append(distinct, m)
		}
	}
	return distinct
}

// awaitDeliveries waits until no notification is pending.
func (c *cluster) awaitDeliveries() {
	c.t.Helper()
	client := c.client(secret).Control()
	for deadline := time.Now().Add(10 * time.Minute); ; time.Sleep(time.Second) {
		response, err := client.ListNotifications(c.t.Context(), &weirv1.ListNotificationsRequest{State: "pending"})
		if err != nil || time.Now().After(deadline) {
			c.t.Fatalf("pending: %v, %v", response, err)
		}
		if response.Total == 0 {
			return
		}
	}
}

func notifyingSpec(name, fields, steps string) string {
	return fmt.Sprintf("apiVersion: weir/v1\nkind: Workflow\nname: %s\n%s\nsteps:\n  %s\n", name, fields, steps)
}

func TestNotificationsSurviveBadReceiversAndLeaderChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startNode("n1")
		client := c.client(secret)
		repaired := make(chan struct{})
		whileBroken := func(fail http.HandlerFunc) func(http.ResponseWriter, *http.Request) bool {
			return func(w http.ResponseWriter, request *http.Request) bool {
				select {
				case <-repaired:
					return false
				default:
					fail(w, request)
					return true
				}
			}
		}
		good, down := c.addDestination("good", 1).listen(nil), c.addDestination("down", 2)
		slow := c.addDestination("slow", 3).listen(whileBroken(func(_ http.ResponseWriter, request *http.Request) { <-request.Context().Done() }))
		broken := c.addDestination("broken", 4).listen(whileBroken(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) }))
		limited := c.addDestination("limited", 5).listen(whileBroken(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "120")
			w.WriteHeader(429)
		}))

		const numRuns = 12
		spec := notifyingSpec("w", "notify: [{to: good}, {to: down}, {to: slow}, {to: broken}, {to: limited}]", "a: {operator: command, with: {command: [fail, no rows]}}")
		for i := range numRuns {
			start := time.Now()
			c.watch(client, c.submit(client, spec, nil).Id, nil)
			if i == 1 || i == 2 { // The first run waits for the node, and later ones for an election.
				time.Sleep(time.Second)
				if elapsed := time.Since(start); elapsed > 3*time.Second || len(good.messages()) != i+1 {
					t.Errorf("after %v, the good receiver has %d messages of %d", elapsed, len(good.messages()), i+1)
				}
			}
			if i%3 == 2 {
				leader := c.leader()
				c.stop(leader)
				c.leader()
				c.start(c.peers[leader[1]-'1'])
			}
		}
		time.Sleep(time.Minute)
		cluster, err := client.Control().ShowCluster(t.Context(), &weirv1.ShowClusterRequest{})
		if text := cluster.String(); err != nil || !strings.Contains(text, "a notification to broken has been pending") || strings.Contains(text, "hidden") {
			t.Errorf("health: %v, %v", cluster.GetFindings(), err)
		}
		close(repaired)
		down.listen(nil)
		c.awaitDeliveries()

		for _, r := range []*receiver{good, down, slow, broken, limited} {
			runs := make(map[uint64]bool)
			for _, m := range r.messages() {
				runs[m.Data.Run] = true
				if m.Type != "failure" || !strings.Contains(m.Data.Cause, "no rows") || !strings.HasSuffix(m.Data.Link, fmt.Sprint("/runs/", m.Data.Run)) {
					t.Errorf("%s got %+v", r.address, m)
				}
			}
			if len(runs) != numRuns || len(r.messages()) != numRuns {
				t.Errorf("%s got %d ids for %d runs, want %d", r.address, len(r.messages()), len(runs), numRuns)
			}
		}
		if gap := limited.requests[1].Sub(limited.requests[0]); gap < 2*time.Minute {
			t.Errorf("the request after Retry-After: 120 came after %v", gap)
		}
	})
}

func TestEventsOfRunsAndSchedules(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		api := client.Control()
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		const all = "notify: [{to: chat, events: [failure, success, approval]}]"
		loop := notifyingSpec("loop", all, "a: {each: [1, 2], operator: command, with: {command: [sleep, 1s]}}")
		if _, err := api.SubmitRun(t.Context(), &weirv1.SubmitRunRequest{Spec: loop}); err == nil || !strings.Contains(err.Error(), "weir notify add chat") {
			t.Errorf("submit without the destination: %v", err)
		}
		chat := c.addDestination("chat", 1).listen(nil)
		c.watch(client, c.submit(client, loop, nil).Id, nil)

		waiting := c.submit(client, notifyingSpec("ask", all, "a: {each: [1], operator: approve, with: {message: ship <it>}}"), nil)
		time.Sleep(time.Second)
		must(api.CancelRun(t.Context(), &weirv1.CancelRunRequest{Run: waiting.Id}))

		c.watch(client, c.submit(client, notifyingSpec("late", all+"\ndeadline: 2s", "a: {operator: command, with: {command: [sleep, 1h]}}"), nil).Id, nil)

		must(api.SetSecret(t.Context(), &weirv1.SetSecretRequest{Name: "KEY", Value: []byte("of_a_user")}))
		nightly := notifyingSpec("nightly", all+"\nstart: [{cron: 0 3 * * *}]", "a: {operator: command, secrets: [KEY], with: {command: [fail, bad key of_a_user]}}")
		must(api.PutSchedule(t.Context(), &weirv1.PutScheduleRequest{Run: &weirv1.SubmitRunRequest{Spec: nightly}}))
		trigger := func() {
			must(api.ChangeSchedule(t.Context(), &weirv1.ChangeScheduleRequest{Name: "nightly", Action: weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER}))
			time.Sleep(3 * time.Second)
		}
		trigger()
		must(api.RemoveSecret(t.Context(), &weirv1.RemoveSecretRequest{Name: "KEY"}))
		trigger()
		c.awaitDeliveries()

		want := [][2]string{{"success", ""}, {"approval", "ship <it>"}, {"deadline", "deadline"}, {"failure", "bad key ***"}, {"start_failure", "no secret KEY"}}
		if got := chat.messages(); !slices.EqualFunc(got, want, func(m message, w [2]string) bool { return m.Type == w[0] && strings.Contains(m.Data.Cause, w[1]) }) {
			t.Errorf("got %+v\nwant %q", got, want)
		}
	})
}
