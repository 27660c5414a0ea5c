package cluster_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
)

// appendFile appends a file with one record to the dataset orders.
func appendFile(t *testing.T, client *control.Client, name, record string) (*weirv1.AddVersionResponse, error) {
	content := []byte("day,label\n" + record + "\n")
	if _, err := client.Control().StoreObjects(t.Context(), &weirv1.StoreObjectsRequest{Contents: [][]byte{content}}); err != nil {
		return nil, err
	}
	value, _ := json.Marshal(cas.File{Name: name, Digest: cas.Digest(content), Bytes: int64(len(content))})
	return client.Control().AddVersion(t.Context(), &weirv1.AddVersionRequest{
		RequestId: rand.Text(), Version: &weirv1.NamedVersion{Kind: "data", Name: "orders"}, Append: string(value),
	})
}

func TestConcurrentAppendsLoseNoFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.network.SetLatency(5 * time.Millisecond)
		client := c.client(secret)
		var appends sync.WaitGroup
		for i := range 12 {
			appends.Go(func() {
				if _, err := appendFile(t, client, fmt.Sprint(i, ".csv"), fmt.Sprint("2026-03-01,", i)); err != nil {
					t.Error(err)
				}
			})
		}
		appends.Wait()
		replacing := orFatal(appendFile(t, client, "3.csv", "2026-03-01,corrected"))(t)
		repeated := orFatal(appendFile(t, client, "3.csv", "2026-03-01,corrected"))(t)
		if replacing.Version.Version != 13 || repeated.Version.Version != 13 || !slices.Equal(replacing.Replaced, []string{"3.csv"}) {
			t.Errorf("replacing a file: %v\nand again: %v", replacing, repeated)
		}
		if got := orFatal(client.Control().InspectData(t.Context(), &weirv1.InspectDataRequest{Data: "orders"}))(t).Records; got != 12 {
			t.Errorf("the dataset has %d records, want 12", got)
		}
	})
}

func TestAppendedContentBelongsToItsTeam(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSharingCluster(t)
		orFatal(appendFile(t, s.vision, "a.csv", "2026-03-01,a"))(t)
		merged := &weirv1.FindObjectsRequest{Digests: []string{orFatal(appendFile(t, s.vision, "b.csv", "2026-03-02,b"))(t).Version.Digest}}
		for _, isShared := range []bool{false, true} {
			if isShared {
				s.share("data", "orders", true)
			}
			if _, err := appendFile(t, s.speech, "c.csv", "2026-03-03,c"); err == nil || !strings.Contains(err.Error(), "team") {
				t.Errorf("shared: %v; another team's append: %v", isShared, err)
			}
		}
		for client, want := range map[*control.Client]int{s.vision: 0, s.speech: 1, s.admin: 1} { // The admin acts for the default team.
			if got := orFatal(client.Control().FindObjects(t.Context(), merged))(t).Missing; len(got) != want {
				t.Errorf("%d objects are missing, want %d", len(got), want)
			}
		}
	})
}

// The schedule's team must not learn the names of files that were added after the dataset was last shared with it.
func TestOutdatedIntervalsFollowTheSharing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSharingCluster(t)
		orFatal(appendFile(t, s.vision, "a.csv", "1999-12-01,a"))(t)
		s.share("data", "orders", true)
		n := nightly{s.cluster, s.speech, s.speech.Control()}
		n.put(`start: [{cron: "0 0 * * *"}], steps: {x: {operator: transform, with: {data: orders@latest}}}`)
		n.backfill(&weirv1.StartBackfillRequest{From: "1999-12-02", To: "1999-12-02"})
		n.awaitBackfill()
		orFatal(appendFile(t, s.vision, "late.csv", "1999-12-01,b"))(t)
		for _, isShared := range []bool{true, false} {
			s.share("data", "orders", isShared)
			row := orFatal(n.api.ListIntervals(t.Context(), &weirv1.ListIntervalsRequest{Name: "nightly", To: "1999-12-02"}))(t).Intervals[0]
			if strings.Contains(row.Outdated, "late.csv") != isShared {
				t.Errorf("shared: %v; got %v", isShared, row)
			}
		}
	})
}
