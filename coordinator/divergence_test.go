package coordinator_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// detectionTime is the virtual time within which a restarted coordinator is compared.
const detectionTime = 30 * time.Second

func (s *statefulSet) addUser(name string) (token string, err error) {
	client := s.client("secret")
	defer client.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	response, err := client.Control().CreateToken(ctx, &weirv1.CreateTokenRequest{Person: name})
	return response.GetToken(), err
}

// diverge restarts a coordinator with a log in which planted-user has another name.
func (s *statefulSet) diverge(id string) {
	err := s.stop(id)
	logs := s.volumes[id].Logs
	for index := range must(s.t)(logs.LastIndex()).(uint64) {
		entry := new(raft.Log)
		err = errors.Join(err, logs.GetLog(index+1, entry))
		entry.Data = bytes.ReplaceAll(entry.Data, []byte("planted-user"), []byte("another-user"))
		err = errors.Join(err, logs.StoreLog(entry))
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.start(id)
}

// wantAlarm checks that the overview has an alarm with this text, or none if the text is empty.
func (s *statefulSet) wantAlarm(text string) {
	s.t.Helper()
	<-time.After(detectionTime)
	client := s.client("secret")
	defer client.Close()
	var got string
	for _, f := range must(s.t)(client.Control().ShowCluster(s.t.Context(), &weirv1.ShowClusterRequest{})).(*weirv1.ShowClusterResponse).Findings {
		if f.About == "alarm" {
			got += f.Text + "\n"
		}
	}
	if !strings.Contains(got, text) || (text == "" && got != "") {
		s.t.Fatalf("errors: %q, want %q", got, text)
	}
}

func (s *statefulSet) without(ids ...string) []string {
	return slices.DeleteFunc(slices.Clone(s.ids), func(id string) bool { return slices.Contains(ids, id) })
}

func TestDivergedCoordinatorReplicatesButNeverServes(t *testing.T) {
	withStatefulSet(t, func(t *testing.T, s *statefulSet) {
		must(t)(s.addUser("planted-user"))
		s.wantAlarm("")
		must(t)(s.addUser("next-user")) // The changed entry is then not the last one in the archive.
		<-time.After(5 * time.Second)
		s.diverge("c3")
		s.wantAlarm("the state of coordinator c3 differs from that of the majority")

		// The leader is lost while only c3 has its last entry, so only c3 can win the election.
		lost := leader(t, s.network)
		survivor := s.without(lost, "c3")[0]
		must(t)(nil, s.stop(survivor))
		s.token = must(t)(s.addUser("late-user")).(string)
		must(t)(nil, s.stop("c3", lost))
		s.start("c3", survivor)
		if got := leader(t, s.network); got != survivor {
			t.Fatalf("%s serves, want %s", got, survivor)
		}
		s.wantUser(codes.OK)

		s.start(lost)
		s.empty("c3")
		s.start("c3")
		s.wantAlarm("")
	})
}

func TestDivergedLeaderServesOnlyUntilThereIsAMajority(t *testing.T) {
	withStatefulSet(t, func(t *testing.T, s *statefulSet) {
		must(t)(s.addUser("planted-user"))
		<-time.After(5 * time.Second) // virtual time, in which the entry is replicated and archived
		must(t)(nil, s.stop("c1"))
		must(t)(s.addUser("late-user"))
		<-time.After(5 * time.Second)
		must(t)(nil, s.stop("c2"))
		s.diverge("c3")
		s.start("c1")
		s.wantAlarm("the states of coordinators c1, c3 differ, and none has a majority")
		if got := leader(t, s.network); got != "c3" {
			t.Fatalf("%s leads, although c3 had the longest log", got)
		}
		s.start("c2")
		s.wantAlarm("the state of coordinator c3 differs")
		if got := leader(t, s.network); got == "c3" {
			t.Error("c3 still serves")
		}
	})
}

func TestRolledBackClusterWaitsForAChoiceOfHistory(t *testing.T) {
	for name, c := range map[string]struct {
		rolledBack []string
		fromStore  bool
		wantUser   codes.Code
	}{
		"all, and the archive is kept":      {[]string{"c1", "c2", "c3"}, true, codes.OK},
		"a majority, and its state is kept": {[]string{"c1", "c2"}, false, codes.Unauthenticated},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &statefulSet{t: t, network: memnet.New(), ids: []string{"c1", "c2", "c3"}, stops: make(map[string]func() error)}
				defer s.empty(s.ids...)
				store := must(t)(blob.Open(t.Context(), "mem://")).(blob.Store)
				startIn := func(root string, ids ...string) {
					for _, id := range ids {
						s.stops[id] = startWith(t, s.network, id, filepath.Join(root, id), nil, store)
					}
				}
				disks, earlier := t.TempDir(), t.TempDir()
				startIn(disks, s.ids...)
				s.wantAlarm("")
				must(t)(nil, os.CopyFS(earlier, os.DirFS(disks)))
				s.token = must(t)(s.addUser("late-user")).(string)
				s.wantAlarm("")
				must(t)(nil, s.stop(s.ids...))

				for range 2 { // A restart changes nothing.
					startIn(earlier, c.rolledBack...)
					if _, err := s.addUser("refused"); status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "behind its log archive") {
						t.Fatalf("a write after the rollback: %v", err)
					}
					must(t)(nil, s.stop(s.ids...))
				}

				if c.fromStore {
					earlier = t.TempDir()
				}
				must(t)(coordinator.Restore(t.Context(), coordinator.Restoring{
					Directory: filepath.Join(earlier, "c1"), ID: "c1", Secret: "secret", Blobs: store, Dialer: s.network,
					Logger: slog.New(slog.DiscardHandler),
				}))
				startIn(earlier, "c1")
				s.wantAlarm("")
				s.wantUser(c.wantUser)
			})
		})
	}
}
