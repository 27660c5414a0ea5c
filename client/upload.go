package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
)

const (
	// messageBytes limits the content in one request, and digestsPerRequest the digests in one lookup.
	messageBytes      = 2 * cas.ChunkBytes
	digestsPerRequest = 10_000
)

// uploader stores content through the coordinators.
type uploader struct {
	control       weirv1.ControlClient
	progress      Progress
	stored, total int64
}

func newUploader(cluster weirv1.ControlClient, progress Progress) *uploader {
	return &uploader{control: timeoutClient{cluster}, progress: progress}
}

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
	// Small files share a request.
	var contents [][]byte
	size := 0
	send := func() error {
		if len(contents) == 0 {
			return nil
		}
		_, err := u.control.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Contents: contents})
		u.addProgress(int64(size))
		contents, size = nil, 0
		return err
	}
	for _, file := range missing {
		if file.GetBytes() > cas.ChunkBytes {
			if err := u.storeLarge(ctx, file); err != nil {
				return err
			}
			continue
		}
		content, err := os.ReadFile(file.GetPath())
		if err != nil {
			return err
		}
		if cas.Digest(content) != file.GetSha256() {
			return changedError(file.GetPath())
		}
		if size+len(content) > messageBytes {
			if err := send(); err != nil {
				return err
			}
		}
		contents, size = append(contents, content), size+len(content)
	}
	if err := send(); err != nil {
		return err
	}
	for _, file := range files {
		file.Stored = true
	}
	return nil
}

func changedError(path string) error {
	return fmt.Errorf("%s changed during the upload; submit again when no process is writing to it", path)
}

func (u *uploader) addProgress(stored int64) {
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
	hash := sha256.New()
	var digests []string
	var ref cas.Ref
	for window := make([]byte, 4*messageBytes); ; {
		n, err := io.ReadFull(content, window)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return ref, err
		}
		last := err != nil
		hash.Write(window[:n])
		ref.Bytes += int64(n)
		var chunks [][]byte
		for chunk := range slices.Chunk(window[:n], cas.ChunkBytes) {
			chunks = append(chunks, chunk)
			digests = append(digests, cas.Digest(chunk))
		}
		if err := u.storeChunks(ctx, chunks, digests[len(digests)-len(chunks):]); err != nil {
			return ref, err
		}
		if last {
			break
		}
	}
	ref.Digest = hex.EncodeToString(hash.Sum(nil))
	if len(digests) == 0 { // Empty content has no chunks, but is still stored as an object.
		_, err := u.control.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Contents: [][]byte{{}}})
		return ref, err
	}
	if len(digests) == 1 || (wantDigest != "" && ref.Digest != wantDigest) {
		return ref, nil
	}
	_, err := u.control.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Joined: []*weirv1.JoinedObject{{
		Content: &weirv1.Content{Digest: ref.Digest, Bytes: uint64(ref.Bytes)}, Chunks: digests,
	}}})
	return ref, err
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
		if _, err := u.control.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Contents: batch}); err != nil {
			return err
		}
		for _, chunk := range batch {
			u.addProgress(int64(len(chunk)))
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
