package cas_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/blobtest"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// withRemote runs a test on a store with latency.
func withRemote(t *testing.T, test func(t *testing.T, s cas.Store, remote *blobtest.Remote)) {
	synctest.Test(t, func(t *testing.T) {
		blobs, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		remote := &blobtest.Remote{Store: blobs}
		test(t, cas.New(remote), remote)
	})
}

// open stores data, and opens it.
func open(t *testing.T, s cas.Store, data []byte) *cas.Reader {
	t.Helper()
	ref, err := s.Put(t.Context(), data)
	if err != nil {
		t.Fatal(err)
	}
	r, err := s.Open(t.Context(), ref.Digest)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestStreamsTransferChunksTogether(t *testing.T) {
	withRemote(t, func(t *testing.T, s cas.Store, remote *blobtest.Remote) {
		data := content(1, 10*cas.ChunkBytes+1)
		r := open(t, s, data)
		if _, peak := remote.Counts(); peak != 4 {
			t.Errorf("a write has %d requests in flight, want 4", peak)
		}
		got, err := io.ReadAll(r)
		if requests, peak := remote.Counts(); err != nil || !bytes.Equal(got, data) || requests != 11 || peak != 4 {
			t.Errorf("read %d bytes with %d requests, %d in flight: %v", len(got), requests, peak, err)
		}
	})
}

func TestConcurrentReadsLoadEachChunkOnce(t *testing.T) {
	withRemote(t, func(t *testing.T, s cas.Store, remote *blobtest.Remote) {
		data := content(2, 3*cas.ChunkBytes)
		r := open(t, s, data)
		remote.Counts()
		var reads sync.WaitGroup
		for i := range 6 {
			reads.Go(func() {
				got, offset := make([]byte, 100), i*cas.ChunkBytes/2
				if _, err := r.Clone(t.Context()).ReadAt(got, int64(offset)); err != nil || !bytes.Equal(got, data[offset:][:100]) {
					t.Errorf("wrong content at %d: %v", offset, err)
				}
			})
		}
		reads.Wait()
		if requests, peak := remote.Counts(); requests != 3 || peak != 3 {
			t.Errorf("%d requests, %d in flight; want 3 and 3", requests, peak)
		}
	})
}

func TestReadSurvivesFailuresOfOtherLoads(t *testing.T) {
	withRemote(t, func(t *testing.T, s cas.Store, remote *blobtest.Remote) {
		data := content(3, 3*cas.ChunkBytes)
		r := open(t, s, data)
		if err := remote.Delete(t.Context(), cas.Prefix+cas.Digest(data[2*cas.ChunkBytes:])); err != nil {
			t.Fatal(err)
		}
		canceled, cancel := context.WithCancel(t.Context())
		var other sync.WaitGroup
		defer other.Wait()
		other.Go(func() { _, _ = r.Clone(canceled).ReadAt(make([]byte, 1), 0) }) // It claims the first chunk.
		synctest.Wait()
		cancel()
		got, err := io.ReadAll(r)
		if !blob.IsLost(err) || !bytes.Equal(got, data[:2*cas.ChunkBytes]) {
			t.Errorf("read %d bytes, want the two intact chunks: %v", len(got), err)
		}
	})
}

func TestWriterKeepsItsFirstError(t *testing.T) {
	s, c := newStore(t)
	c.failAt = 1
	w := s.Writer(t.Context())
	_, writeErr := w.Write(content(4, 5*cas.ChunkBytes))
	if _, err := w.Close(); writeErr == nil || err == nil {
		t.Errorf("write: %v; close: %v", writeErr, err)
	}
}

func TestObjectsAreLookedUpTogether(t *testing.T) {
	withRemote(t, func(t *testing.T, s cas.Store, remote *blobtest.Remote) {
		var digests []string
		for i := range 8 {
			digests = append(digests, cas.Digest(fmt.Append(nil, i)))
		}
		if _, err := s.Put(t.Context(), []byte("0")); err != nil {
			t.Fatal(err)
		}
		s.InspectSample(t.Context(), digests)
		_, samplePeak := remote.Counts()
		unusable, err := s.Unusable(t.Context(), digests)
		if _, peak := remote.Counts(); err != nil || !slices.Equal(unusable, digests[1:]) || samplePeak != 4 || peak != 8 {
			t.Errorf("%d unusable, with %d and %d requests in flight: %v", len(unusable), samplePeak, peak, err)
		}
	})
}

func TestRunsReadEachValueOnce(t *testing.T) {
	withRemote(t, func(t *testing.T, s cas.Store, remote *blobtest.Remote) {
		run, schema := &weirv1.Run{Packs: true}, strings.Repeat("x", cas.InlineBytes)
		config := func(step int) string { return fmt.Sprintf(`{"schema":%q,"step":%d}`, schema, step) }
		for i := range 5 {
			packed, err := s.Pack(t.Context(), config(i))
			if err != nil {
				t.Fatal(err)
			}
			run.Steps = append(run.Steps, &weirv1.Step{Config: packed})
		}
		remote.Counts()
		err := s.ResolveRuns(t.Context(), []*weirv1.Run{run}, 1<<20)
		if requests, _ := remote.Counts(); err != nil || requests != 1 || run.Steps[4].Config != config(4) {
			t.Errorf("%d requests, want 1; the last settings have %d bytes: %v", requests, len(run.Steps[4].Config), err)
		}
	})
}
