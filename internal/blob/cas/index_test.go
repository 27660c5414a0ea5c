package cas

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/blobtest"
)

func TestAppendDoesNotReadEarlierFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		blobs, err := blob.Open(ctx, "mem://")
		if err != nil {
			t.Fatal(err)
		}
		remote := &blobtest.Remote{Store: blobs}
		s := New(remote)
		var dataset File
		var all []Member
		// add appends a file, compares the result with the directory written from scratch, and returns the requests.
		add := func(name string, size int64) int {
			t.Helper()
			added := Member{Name: name, Content: io.NewSectionReader(bytes.NewReader(bytes.Repeat([]byte(name), int(size))), 0, size), mode: 0o644}
			var members []Member
			remote.Counts()
			if dataset.Digest != "" {
				if members, err = s.Members(ctx, dataset); err != nil {
					t.Fatal(err)
				}
			}
			if dataset, err = s.PutMembers(ctx, "days", append(members, added)); err != nil {
				t.Fatal(err)
			}
			requests, _ := remote.Counts()
			if err := s.Verify(ctx, dataset.Digest); err != nil {
				t.Errorf("after %s: %v", name, err)
			}
			all = append(all, added)
			if want, err := s.PutMembers(ctx, "days", slices.Clone(all)); err != nil || dataset != want {
				t.Errorf("after %s: got %v, want %v, %v", name, dataset, want, err)
			}
			return requests
		}
		var requests []int
		for day := range 6 {
			requests = append(requests, add(fmt.Sprint(day), ChunkBytes-512)) // With its header, it ends on the boundary of a chunk.
		}
		if requests[5] > requests[2] {
			t.Errorf("the requests of an append grow with the dataset: %v", requests)
		}
		add("6", 1000)
		add("7\xff", 0)
		add("8", 1)
		add("4", 77) // replaces a file
		add("2a", 5) // sorts between two files
		if err := blobs.Put(ctx, indexPrefix+dataset.Digest, []byte(`[{"offset": 512, "end": 99999999999}]`)); err != nil {
			t.Fatal(err)
		}
		add("9", 1)
	})
}
