package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
)

// TestBucketInTrouble creates and reads objects while requests fail. Whatever fails how often, a call that succeeds has told
// the truth, and one that gives up has left the whole object or none.
func TestBucketInTrouble(t *testing.T) {
	server := startS3(t)
	const always = 1000
	times := []int{1, 3}
	troubles := []trouble{serverError, slowDown, brokenBody, gaveUp, refusal, writeInWork}
	if soak { // takes as long as a client is patient, again and again
		times = append(times, always)
		troubles = append(troubles, noAnswer)
	}
	type row struct{ create, read string }
	rows := make([][]row, len(troubles))
	var wg sync.WaitGroup
	for i, what := range troubles {
		rows[i] = make([]row, len(times))
		for j, n := range times {
			wg.Go(func() { rows[i][j].create, rows[i][j].read = meet(t, server, what, n) })
		}
	}
	wg.Wait()

	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "TROUBLE\tTIMES\tCREATE\tREAD")
	for i, what := range troubles {
		for j, n := range times {
			count := fmt.Sprint(n)
			if n == always {
				count = "always"
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", what, count, rows[i][j].create, rows[i][j].read)
		}
	}
	table.Flush()
	t.Logf("\n%s", &text)
}

// meet creates an object and reads it, each while the first n requests of its kind have trouble.
func meet(t *testing.T, server string, what trouble, n int) (create, read string) {
	ctx := t.Context()
	left := map[string]int{http.MethodPut: n, http.MethodGet: n}
	if what == refusal || what == writeInWork {
		left[http.MethodGet] = 0 // only writes have conditions
	}
	p := startTrouble(t, server, func(r *http.Request) trouble {
		if left[r.Method] > 0 {
			left[r.Method]--
			return what
		}
		return noTrouble
	})
	calm := startTrouble(t, server, func(*http.Request) trouble { return noTrouble })
	folder := fmt.Sprintf("%s-%d", strings.ReplaceAll(string(what), " ", "-"), n)
	troubled, err := bucket.Open(ctx, p.bucketURL(folder))
	truth, truthErr := bucket.Open(ctx, calm.bucketURL(folder))
	if err != nil || truthErr != nil {
		t.Error(err, truthErr)
		return "", ""
	}
	defer troubled.Close()
	defer truth.Close()

	content := bytes.Repeat([]byte(what), 1000)
	created, err := troubled.Create(ctx, "object", content)
	stored, readErr := truth.Get(ctx, "object", 1<<20)
	switch {
	case err == nil && created:
		create = "created"
	case err != nil:
		create = "gives up"
	default:
		create = "refused"
		t.Errorf("%s × %d: Create finds an object in an empty folder", what, n)
	}
	if readErr != nil && !errors.Is(readErr, blob.ErrNotFound) {
		t.Error(readErr)
	}
	if readErr == nil && !bytes.Equal(stored, content) || readErr != nil && created {
		t.Errorf("%s × %d: Create says %v, %v, but %d bytes are stored: %v", what, n, created, err, len(stored), readErr)
	}
	if readErr != nil {
		if err := truth.Put(context.WithoutCancel(ctx), "object", content); err != nil {
			t.Error(err)
		}
	}
	if left[http.MethodGet] == 0 {
		return create, "-"
	}
	got, err := troubled.Get(ctx, "object", 1<<20)
	switch {
	case err != nil:
		return create, "gives up"
	case !bytes.Equal(got, content):
		t.Errorf("%s × %d: Get returns %d other bytes", what, n, len(got))
	}
	return create, "whole"
}

// TestTrainingInTroubledBucket keeps everything in S3, the data too, while one request in five fails, in turn in every way. It
// kills a parameter server, so that a checkpoint has to be read as well.
func TestTrainingInTroubledBucket(t *testing.T) {
	server := startS3(t)
	want := undisturbed(t)
	const calm = 5
	requests, turn := 0, 0
	p := startTrouble(t, server, func(r *http.Request) trouble {
		if requests++; requests%calm != 0 {
			return noTrouble
		}
		troubles := []trouble{serverError, slowDown, brokenBody, gaveUp}
		if r.Header.Get("If-None-Match") != "" {
			troubles = append(troubles, refusal, writeInWork)
		}
		turn++
		return troubles[turn%len(troubles)]
	})
	c := newCluster(t, append([]string{"WEIR_DEV_STORAGE=" + p.bucketURL("cluster")}, s3Environment...)...)
	data := p.upload(t, filepath.Join("..", "..", "examples", "digits", "digits.csv.gz"))
	got, restarts := train(t, c, "-p", "data="+data, "--fault", fmt.Sprintf("train/ps/0@%d", want.Versions/2))
	table := newTrainingTable(t, "STORAGE")
	table.add("directory", want, 0)
	table.add("S3, server killed", got, restarts)
	t.Log(p.report())
	if got != want || restarts < 1 {
		t.Errorf("in S3: %+v and %d processes replaced, want %+v and at least 1", got, restarts, want)
	}
	if logs := c.weir(t, "run", "logs"); !strings.Contains(logs.stdout, "data split") {
		t.Errorf("the log of the run is not in the bucket: %+v", logs)
	}
}
