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

// TestBucketToleratesRequestFaults creates and reads objects while requests fail. For every fault and repeat count, a
// successful call must return the correct result, and a failed Create must leave the whole object or none.
func TestBucketToleratesRequestFaults(t *testing.T) {
	server := startS3(t)
	const always = 1000
	times := []int{1, 3, always}
	faults := []s3Fault{serverError, slowDown, brokenBody, gatewayTimeout, preconditionFailed, writeConflict, noResponse}
	type row struct{ create, read string }
	rows := make([][]row, len(faults))
	var wg sync.WaitGroup
	for i, fault := range faults {
		rows[i] = make([]row, len(times))
		for j, n := range times {
			wg.Go(func() { rows[i][j].create, rows[i][j].read = createAndGet(t, server, fault, n) })
		}
	}
	wg.Wait()

	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "TROUBLE\tTIMES\tCREATE\tREAD")
	for i, fault := range faults {
		for j, n := range times {
			count := fmt.Sprint(n)
			if n == always {
				count = "always"
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", fault, count, rows[i][j].create, rows[i][j].read)
		}
	}
	table.Flush()
	t.Logf("\n%s", &text)
}

// createAndGet creates an object and reads it, while the first n PUT and the first n GET requests suffer a fault.
func createAndGet(t *testing.T, server string, fault s3Fault, n int) (create, read string) {
	ctx := t.Context()
	remaining := map[string]int{http.MethodPut: n, http.MethodGet: n}
	if fault == preconditionFailed || fault == writeConflict {
		remaining[http.MethodGet] = 0 // Only writes are conditional.
	}
	p := startFaultProxy(t, server, func(r *http.Request) s3Fault {
		if remaining[r.Method] > 0 {
			remaining[r.Method]--
			return fault
		}
		return noFault
	})
	healthy := startFaultProxy(t, server, func(*http.Request) s3Fault { return noFault })
	dir := fmt.Sprintf("%s-%d", strings.ReplaceAll(string(fault), " ", "-"), n)
	faulty, err := bucket.Open(ctx, p.bucketURL(dir))
	direct, directErr := bucket.Open(ctx, healthy.bucketURL(dir))
	if err != nil || directErr != nil {
		t.Error(err, directErr)
		return "", ""
	}
	defer faulty.Close()
	defer direct.Close()

	content := bytes.Repeat([]byte(fault), 1000)
	created, err := faulty.Create(ctx, "object", content)
	stored, readErr := direct.Get(ctx, "object", 1<<20)
	switch {
	case err == nil && created:
		create = "created"
	case err != nil:
		create = "gives up"
	default:
		create = "refused"
		t.Errorf("%s × %d: Create reports an existing object in an empty directory", fault, n)
	}
	if readErr != nil && !errors.Is(readErr, blob.ErrNotFound) {
		t.Error(readErr)
	}
	if (readErr == nil && !bytes.Equal(stored, content)) || (readErr != nil && created) {
		t.Errorf("%s × %d: Create = %v, %v, but %d bytes are stored: %v", fault, n, created, err, len(stored), readErr)
	}
	if readErr != nil {
		if err := direct.Put(context.WithoutCancel(ctx), "object", content); err != nil {
			t.Error(err)
		}
	}
	if remaining[http.MethodGet] == 0 {
		return create, "-"
	}
	got, err := faulty.Get(ctx, "object", 1<<20)
	switch {
	case err != nil:
		return create, "gives up"
	case !bytes.Equal(got, content):
		t.Errorf("%s × %d: Get returned %d wrong bytes", fault, n, len(got))
	}
	return create, "whole"
}

// TestTrainingOnFlakyBucket keeps the blob store and the data in S3 while every fifth request fails, with each fault in
// turn. It kills a parameter server so that a checkpoint must be read too.
func TestTrainingOnFlakyBucket(t *testing.T) {
	server := startS3(t)
	want := referenceResult(t)
	const faultEvery = 5
	requests, turn := 0, 0
	p := startFaultProxy(t, server, func(r *http.Request) s3Fault {
		requests++
		if requests%faultEvery != 0 {
			return noFault
		}
		faults := []s3Fault{serverError, slowDown, brokenBody, gatewayTimeout}
		if r.Header.Get("If-None-Match") != "" {
			faults = append(faults, preconditionFailed, writeConflict)
		}
		turn++
		return faults[turn%len(faults)]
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
