package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/wait/readahead"
)

const (
	// messageBytes limits the content in one request, and digestsPerRequest the digests in one lookup.
	messageBytes      = 2 * cas.ChunkBytes
	digestsPerRequest = 10_000
)

// windowBytes is how much of a stream is looked up with one request.
const windowBytes = 4 * messageBytes

// uploader stores content through the coordinators.
type uploader struct {
	control weirv1.ControlClient
	// slots bounds the requests with content and the memory: a slot is held from reading a window or a batch of small files
	// until it is stored.
	slots *semaphore.Weighted

	mu            sync.Mutex // guards stored, and the calls of progress
	progress      Progress
	stored, total int64
}

func newUploader(cluster weirv1.ControlClient, progress Progress) *uploader {
	return &uploader{control: timeoutClient{cluster}, slots: newSlots(), progress: progress}
}

func newSlots() *semaphore.Weighted { return semaphore.NewWeighted(control.ConcurrentUploads) }

// timeoutClient adds a deadline to blob store calls, so that an unresponsive store is reported to the user. Without a
// deadline, the client would retry across coordinators forever.
type timeoutClient struct{ weirv1.ControlClient }

const storeTimeout = time.Minute

func (c timeoutClient) StoreObjects(
	ctx context.Context, request *weirv1.StoreObjectsRequest, options ...grpc.CallOption,
) (*weirv1.StoreObjectsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout+control.TimeToSend(request))
	defer cancel()
	return c.ControlClient.StoreObjects(ctx, request, options...)
}

func (c timeoutClient) FindObjects(ctx context.Context, request *weirv1.FindObjectsRequest, options ...grpc.CallOption) (*weirv1.FindObjectsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return c.ControlClient.FindObjects(ctx, request, options...)
}

// Upload stores files under their digests and marks them as stored. It fails if a file has changed since it was hashed.
func Upload(ctx context.Context, control weirv1.ControlClient, files []*weirv1.InputFile, progress Progress) error {
	u := newUploader(control, progress)
	return u.store(ctx, files)
}

// storeInputs uploads the small input files, and the large ones that some node cannot access.
func (u *uploader) storeInputs(ctx context.Context, files []*weirv1.InputFile) error {
	toUpload, large := source.SplitBySize(files)
	if len(large) > 0 {
		located, err := u.control.LocateFiles(ctx, &weirv1.LocateFilesRequest{Files: large})
		if err != nil {
			return err
		}
		for _, i := range located.GetAbsent() {
			if int(i) < len(large) {
				toUpload = append(toUpload, large[i])
			}
		}
	}
	return u.store(ctx, toUpload)
}

// Refusal returns err, the error of SubmitRun.
//
// Deprecated: The error needs no explanation; use it directly.
func Refusal(_ context.Context, _ weirv1.ControlClient, err error) error { return err }

// store uploads the files that the blob store lacks. It uses many bounded requests, so that an interruption loses
// little work.
func (u *uploader) store(ctx context.Context, files []*weirv1.InputFile) error {
	missing, err := u.missing(ctx, files)
	if err != nil {
		return err
	}
	for _, file := range missing {
		u.total += int64(file.GetBytes())
	}
	batches := batchesOf(missing)
	err = readahead.Each(ctx, len(batches), readahead.AtMost(windowBytes), func(ctx context.Context, i int) error {
		if first := batches[i][0]; first.GetBytes() > cas.ChunkBytes {
			return u.storeLarge(ctx, first)
		}
		return u.storeSmall(ctx, batches[i])
	})
	if err != nil {
		return err
	}
	for _, file := range files {
		file.Stored = true
	}
	return nil
}

// batchesOf groups the files of one chunk into requests. A larger file is a batch by itself.
func batchesOf(files []*weirv1.InputFile) (batches [][]*weirv1.InputFile) {
	var small []*weirv1.InputFile
	var size uint64
	for _, file := range files {
		if file.GetBytes() > cas.ChunkBytes {
			batches = append(batches, []*weirv1.InputFile{file})
			continue
		}
		if size+file.GetBytes() > messageBytes {
			batches, small, size = append(batches, small), nil, 0
		}
		small, size = append(small, file), size+file.GetBytes()
	}
	if len(small) > 0 {
		batches = append(batches, small)
	}
	return batches
}

// storeSmall uploads files with one request.
func (u *uploader) storeSmall(ctx context.Context, files []*weirv1.InputFile) error {
	if err := u.slots.Acquire(ctx, 1); err != nil {
		return err
	}
	defer u.slots.Release(1)
	var contents [][]byte
	for _, file := range files {
		content, err := os.ReadFile(file.GetPath())
		if err != nil {
			return err
		}
		if cas.Digest(content) != file.GetSha256() {
			return changedError(file.GetPath())
		}
		contents = append(contents, content)
	}
	return u.send(ctx, contents)
}

// send stores contents with one request.
func (u *uploader) send(ctx context.Context, contents [][]byte) error {
	if _, err := u.control.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Contents: contents}); err != nil {
		return err
	}
	size := 0
	for _, content := range contents {
		size += len(content)
	}
	u.addProgress(int64(size))
	return nil
}

func changedError(path string) error {
	return fmt.Errorf("%s changed during the upload; submit again when no process is writing to it", path)
}

func (u *uploader) addProgress(stored int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.stored += stored
	if u.progress != nil {
		u.progress(u.stored, u.total)
	}
}

// missing returns the files whose content is not stored, deduplicated by digest.
func (u *uploader) missing(ctx context.Context, files []*weirv1.InputFile) (missing []*weirv1.InputFile, err error) {
	byDigest := make(map[string]*weirv1.InputFile)
	var digests []string
	for _, file := range files {
		if byDigest[file.GetSha256()] == nil {
			byDigest[file.GetSha256()] = file
			digests = append(digests, file.GetSha256())
		}
	}
	for batch := range slices.Chunk(digests, digestsPerRequest) {
		found, err := u.control.FindObjects(ctx, &weirv1.FindObjectsRequest{Digests: batch})
		if err != nil {
			return nil, err
		}
		for _, digest := range found.GetMissing() {
			if byDigest[digest] != nil {
				missing = append(missing, byDigest[digest])
			}
		}
	}
	return missing, nil
}

func (u *uploader) storeLarge(ctx context.Context, file *weirv1.InputFile) error {
	content, err := os.Open(file.GetPath())
	if err != nil {
		return err
	}
	defer content.Close() // read-only
	ref, err := u.storeStream(ctx, content, file.GetSha256())
	if err == nil && ref.Digest != file.GetSha256() {
		return changedError(file.GetPath())
	}
	return err
}

// storeStream uploads content of any length in chunks, and then joins the chunks into one object. If wantDigest is not
// empty and differs from the content's digest, the join is skipped; the caller must check the returned digest.
func (u *uploader) storeStream(ctx context.Context, content io.Reader, wantDigest string) (cas.Ref, error) {
	ref, digests, err := u.storeWindows(ctx, content)
	if err != nil {
		return ref, err
	}
	if len(digests) == 0 { // Empty content has no chunks, but is still stored as an object.
		_, err := u.control.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Contents: [][]byte{{}}})
		return ref, err
	}
	if len(digests) == 1 || (wantDigest != "" && ref.Digest != wantDigest) {
		return ref, nil
	}
	_, err = u.control.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Joined: []*weirv1.JoinedObject{{
		Content: &weirv1.Content{Digest: ref.Digest, Bytes: uint64(ref.Bytes)}, Chunks: digests,
	}}})
	return ref, err
}

// storeWindows uploads the chunks of content, and returns their digests. It reads on while earlier windows are sent.
func (u *uploader) storeWindows(ctx context.Context, content io.Reader) (ref cas.Ref, digests []string, err error) {
	hash := sha256.New()
	sending, ctx := errgroup.WithContext(ctx)
	for isLast := false; !isLast; {
		err = u.slots.Acquire(ctx, 1)
		if err != nil {
			break
		}
		var chunks [][]byte
		chunks, isLast, err = readWindow(content)
		if err != nil || len(chunks) == 0 {
			u.slots.Release(1)
			break
		}
		var window []string
		for _, chunk := range chunks {
			hash.Write(chunk)
			ref.Bytes += int64(len(chunk))
			window = append(window, cas.Digest(chunk))
		}
		digests = append(digests, window...)
		sending.Go(func() error {
			defer u.slots.Release(1)
			return u.storeChunks(ctx, chunks, window)
		})
	}
	ref.Digest = hex.EncodeToString(hash.Sum(nil))
	return ref, digests, cmp.Or(sending.Wait(), err)
}

// readWindow reads the chunks of the next window, and reports whether the content has ended.
func readWindow(content io.Reader) (chunks [][]byte, isLast bool, err error) {
	for len(chunks) < windowBytes/cas.ChunkBytes && !isLast {
		chunk := make([]byte, cas.ChunkBytes)
		n, err := io.ReadFull(content, chunk)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, false, err
		}
		isLast = err != nil
		if n > 0 {
			chunks = append(chunks, chunk[:n])
		}
	}
	return chunks, isLast, nil
}

// storeChunks uploads the chunks that the blob store lacks.
func (u *uploader) storeChunks(ctx context.Context, chunks [][]byte, digests []string) error {
	found, err := u.control.FindObjects(ctx, &weirv1.FindObjectsRequest{Digests: digests})
	if err != nil {
		return err
	}
	var missing [][]byte
	for i, chunk := range chunks {
		if slices.Contains(found.GetMissing(), digests[i]) {
			missing = append(missing, chunk)
		} else {
			u.addProgress(int64(len(chunk)))
		}
	}
	for batch := range slices.Chunk(missing, messageBytes/cas.ChunkBytes) {
		if err := u.send(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// storeCode uploads the submission's code directories and locks, and adds them to its request.
func (u *uploader) storeCode(ctx context.Context, s *Submission) error {
	s.Request.Code = nil
	for _, f := range s.code {
		var packed bytes.Buffer
		if err := cas.ArchiveRemaining(&packed, f.path, f.files, f.followedLinks...); err != nil {
			return err
		}
		u.total += int64(packed.Len())
		ref, err := u.storeStream(ctx, &packed, "")
		if err != nil {
			return err
		}
		content := &weirv1.Content{Digest: ref.Digest, Bytes: uint64(ref.Bytes)}
		s.Request.Code = append(s.Request.Code, &weirv1.CodeFolder{Name: f.name, Content: content, Origin: f.origin})
	}
	return u.storeLocks(ctx, s)
}
