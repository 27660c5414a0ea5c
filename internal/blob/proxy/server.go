package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
)

const (
	// maxHeldBytes bounds the content of concurrent calls, and thus the server's memory. Further calls wait.
	maxHeldBytes = 8 * blockBytes
	// maxCalls bounds the concurrent calls that carry content, however small.
	maxCalls     = 64
	minHeldBytes = maxHeldBytes / maxCalls
	// maxBatchBytes bounds the keys of a batch, one per line.
	maxBatchBytes = 2 << 20
	// maxOpenObjects bounds the bucket objects that the server keeps open. When it is reached, all are forgotten.
	maxOpenObjects = 64
)

type server struct {
	store   blob.Store
	buckets *bucket.Policy
	memory  *semaphore.Weighted // counts the bytes of maxHeldBytes
	spool   spool

	mu   sync.Mutex                // guards open
	open map[string]*bucket.Object // by URL
}

// Handler serves a store, and the buckets that a policy allows. Its memory use does not depend on the size of objects if
// store is a blob.Streamer: large uploads pass through temporary files. These files take at most spoolBytes in total; 0
// means no limit.
func Handler(store blob.Store, buckets *bucket.Policy, spoolBytes int64) http.Handler {
	return &server{
		store: store, buckets: buckets, memory: semaphore.NewWeighted(maxHeldBytes), spool: newSpool(spoolBytes),
		open: make(map[string]*bucket.Object),
	}
}

// content is a result that is sent as it is.
type content struct {
	io.ReadCloser
	size int64
}

// heldBytes returns the share of maxHeldBytes that a call takes.
func heldBytes(r *http.Request) int64 {
	args := r.URL.Query()
	size, err := strconv.ParseInt(args.Get("bytes"), 10, 64)
	switch op := r.URL.Path; {
	case r.ContentLength < 0, args.Has("digest"), op == "/verify", op == "/delete-batch":
		return blockBytes
	case r.ContentLength == 0 && err != nil:
		return 0
	}
	return min(max(size, r.ContentLength, minHeldBytes), blockBytes)
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if held := heldBytes(r); held > 0 {
		if s.memory.Acquire(r.Context(), held) != nil {
			return
		}
		defer s.memory.Release(held)
	}
	value, err := s.call(r)
	if err != nil {
		_, _ = io.Copy(io.Discard, r.Body) // A client that is still sending would miss the response.
		w.WriteHeader(http.StatusInternalServerError)
		value = encodeError(err)
	}
	if c, ok := value.(content); ok {
		defer c.Close()
		w.Header().Set("Content-Length", strconv.FormatInt(c.size, 10))
		_, _ = io.Copy(w, c) // After an error, the client finds the body too short, and asks for the reason.
		return
	}
	_ = json.NewEncoder(w).Encode(value) // It fails only if the client is gone.
}

// call performs the operation of a request.
func (s *server) call(r *http.Request) (any, error) {
	ctx, args := r.Context(), r.URL.Query()
	key := args.Get("key")
	switch op := r.URL.Path[1:]; op {
	case "put", "put-unsynced", "create":
		return s.write(r, op, key)
	case "get":
		limit, err := strconv.ParseInt(args.Get("bytes"), 10, 64)
		if err != nil {
			return nil, err
		}
		reader, size, err := blob.Stream(ctx, s.store, key, limit)
		return content{reader, size}, err
	case "verify":
		return blob.Verify(ctx, s.store, key)
	case "list":
		return s.store.List(ctx, key)
	case "touch":
		return s.store.Touch(ctx, key)
	case "delete":
		return true, s.store.Delete(ctx, key)
	case "delete-batch":
		lines, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxBatchBytes))
		if err != nil {
			return nil, err
		}
		return true, blob.DeleteKeys(ctx, s.store, strings.SplitN(string(lines), "\n", blob.BatchKeys))
	case "find":
		return s.buckets.Find(ctx, key)
	case "below":
		return s.buckets.Below(ctx, key)
	case "stat-object":
		object, err := s.openObject(ctx, key)
		if err != nil {
			return nil, err
		}
		return objectInfo{object.Size(), object.ModTime()}, nil
	case "read-object":
		return s.readObject(ctx, key, args.Get("offset"), args.Get("bytes"))
	case "version-to-replace":
		return s.buckets.VersionToReplace(ctx, key)
	case "replace":
		return true, s.buckets.Replace(ctx, key, args.Get("version"), cas.New(s.store), args.Get("digest"))
	default:
		return nil, fmt.Errorf("store proxy: unknown operation %q", op)
	}
}

func (s *server) write(r *http.Request, op, key string) (written bool, err error) {
	body, release, err := s.spool.readBody(r)
	if err != nil {
		return false, &fs.PathError{Op: "receive", Path: key, Err: err}
	}
	defer release()
	switch op {
	case "create":
		return s.store.Create(r.Context(), key, body)
	case "put-unsynced":
		return true, s.store.PutUnsynced(r.Context(), key, body)
	}
	return true, s.store.Put(r.Context(), key, body)
}

// openObject opens a bucket object, and keeps it for the reads that follow, so that they need not ask for its size.
func (s *server) openObject(ctx context.Context, url string) (*bucket.Object, error) {
	object, err := s.buckets.OpenObject(ctx, url)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) >= maxOpenObjects {
		clear(s.open)
	}
	s.open[url] = object
	return object, nil
}

func (s *server) readObject(ctx context.Context, url, offsetText, sizeText string) (content, error) {
	offset, offsetErr := strconv.ParseInt(offsetText, 10, 64)
	size, sizeErr := strconv.ParseInt(sizeText, 10, 64)
	if offsetErr != nil || sizeErr != nil || offset < 0 || size <= 0 || size > blockBytes {
		return content{}, fmt.Errorf("store proxy: invalid range of %s bytes at %s", sizeText, offsetText)
	}
	s.mu.Lock()
	object := s.open[url]
	s.mu.Unlock()
	if object == nil {
		var err error
		if object, err = s.openObject(ctx, url); err != nil {
			return content{}, err
		}
	}
	block := make([]byte, size)
	return content{io.NopCloser(bytes.NewReader(block)), size}, object.ReadRange(ctx, block, offset)
}
