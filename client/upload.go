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
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
)

const (
	// Small files are stored without asking, so that a run has them as they were, whatever becomes of them: the smallest ones, so
	// many and so large together.
	smallFiles = 256
	smallBytes = 64 << 20
	// messageBytes is how much travels in one request, and askedAtOnce how many digests.
	messageBytes = 2 * cas.ChunkBytes
	askedAtOnce  = 10_000
)

// upload stores content through the coordinators.
type upload struct {
	control       weirv1.ControlClient
	progress      Progress
	stored, total int64
}

func newUpload(cluster weirv1.ControlClient, progress Progress) *upload {
	return &upload{control: patient{cluster}, progress: progress}
}

// patient gives a call about content up when nothing came of it for a while, so that people hear of a blob store that does not answer. A
// client with many coordinators would ask for ever.
type patient struct{ weirv1.ControlClient }

const storePatience = time.Minute

func (p patient) StoreObjects(ctx context.Context, request *weirv1.StoreObjectsRequest, options ...grpc.CallOption) (*weirv1.StoreObjectsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, storePatience+control.TimeToSend(request))
	defer cancel()
	return p.ControlClient.StoreObjects(ctx, request, options...)
}

func (p patient) FindObjects(ctx context.Context, request *weirv1.FindObjectsRequest, options ...grpc.CallOption) (*weirv1.FindObjectsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, storePatience)
	defer cancel()
	return p.ControlClient.FindObjects(ctx, request, options...)
}

// Upload stores files under their digests, as they were when these were taken, and marks them as stored.
func Upload(ctx context.Context, control weirv1.ControlClient, files []*weirv1.InputFile, progress Progress) error {
	u := newUpload(control, progress)
	return u.store(ctx, files)
}

// files stores those that some node lacks, and the small ones.
func (u *upload) files(ctx context.Context, files []*weirv1.InputFile) error {
	files = slices.DeleteFunc(slices.Clone(files), func(f *weirv1.InputFile) bool { return bucket.IsURL(f.GetPath()) })
	slices.SortStableFunc(files, func(a, b *weirv1.InputFile) int { return cmp.Compare(a.GetBytes(), b.GetBytes()) })
	small, total := 0, uint64(0)
	for small < min(len(files), smallFiles) && total+files[small].GetBytes() <= smallBytes {
		total += files[small].GetBytes()
		small++
	}
	wanted := files[:small:small]
	if large := files[small:]; len(large) > 0 {
		located, err := u.control.LocateFiles(ctx, &weirv1.LocateFilesRequest{Files: large})
		if isUnknown(err) {
			return nil
		}
		if err != nil {
			return err
		}
		for _, i := range located.GetAbsent() {
			if int(i) < len(large) {
				wanted = append(wanted, large[i])
			}
		}
	}
	return u.store(ctx, wanted)
}

// isUnknown reports whether a cluster is of the first release, which reads files by their paths alone.
func isUnknown(err error) bool { return status.Code(err) == codes.Unimplemented }

// Refusal says why a cluster refuses a workflow that is valid here: while it is upgraded, the one that leads may not know what the workflow
// says. Other errors stay as they are.
func Refusal(ctx context.Context, control weirv1.ControlClient, err error) error {
	if status.Code(err) != codes.InvalidArgument {
		return err
	}
	if _, asked := control.FindObjects(ctx, &weirv1.FindObjectsRequest{}); !isUnknown(asked) {
		return err
	}
	return status.Errorf(codes.InvalidArgument, "the leader runs an older release that does not support everything in this workflow; "+
		"upgrade it and submit again. The leader reported:\n%s", status.Convert(err).Message())
}

// store stores what is not there yet. One request after the other takes some of it, so that little is sent again after a break.
func (u *upload) store(ctx context.Context, files []*weirv1.InputFile) error {
	missing, err := u.missing(ctx, files)
	if isUnknown(err) {
		return nil
	}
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
		u.tell(int64(size))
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
			return changed(file.GetPath())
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

func changed(path string) error {
	return fmt.Errorf("%s changed during the upload; submit again when no process is writing to it", path)
}

func (u *upload) tell(stored int64) {
	u.stored += stored
	if u.progress != nil {
		u.progress(u.stored, u.total)
	}
}

// missing returns one file for each content that is not stored.
func (u *upload) missing(ctx context.Context, files []*weirv1.InputFile) (missing []*weirv1.InputFile, err error) {
	byDigest := make(map[string]*weirv1.InputFile)
	var digests []string
	for _, file := range files {
		if byDigest[file.GetSha256()] == nil {
			byDigest[file.GetSha256()] = file
			digests = append(digests, file.GetSha256())
		}
	}
	for some := range slices.Chunk(digests, askedAtOnce) {
		found, err := u.control.FindObjects(ctx, &weirv1.FindObjectsRequest{Digests: some})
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

func (u *upload) storeLarge(ctx context.Context, file *weirv1.InputFile) error {
	content, err := os.Open(file.GetPath())
	if err != nil {
		return err
	}
	defer content.Close() // was only read
	ref, err := u.chunks(ctx, content, file.GetSha256())
	if err == nil && ref.Digest != file.GetSha256() {
		return changed(file.GetPath())
	}
	return err
}

// chunks stores content of any length, and joins it if it has the expected digest; an empty one stands for any.
func (u *upload) chunks(ctx context.Context, content io.Reader, expected string) (cas.Ref, error) {
	whole := sha256.New()
	var digests []string
	var ref cas.Ref
	for window := make([]byte, 4*messageBytes); ; {
		n, err := io.ReadFull(content, window)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return ref, err
		}
		last := err != nil
		whole.Write(window[:n])
		ref.Bytes += int64(n)
		var pieces [][]byte
		for piece := range slices.Chunk(window[:n], cas.ChunkBytes) {
			pieces = append(pieces, piece)
			digests = append(digests, cas.Digest(piece))
		}
		if err := u.pieces(ctx, pieces, digests[len(digests)-len(pieces):]); err != nil {
			return ref, err
		}
		if last {
			break
		}
	}
	ref.Digest = hex.EncodeToString(whole.Sum(nil))
	if len(digests) == 0 { // an empty one is an object like others
		_, err := u.control.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Contents: [][]byte{{}}})
		return ref, err
	}
	if len(digests) == 1 || expected != "" && ref.Digest != expected {
		return ref, nil
	}
	_, err := u.control.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Joined: []*weirv1.JoinedObject{{
		Content: &weirv1.Content{Digest: ref.Digest, Bytes: uint64(ref.Bytes)}, Chunks: digests,
	}}})
	return ref, err
}

// pieces stores chunks that are not there yet.
func (u *upload) pieces(ctx context.Context, pieces [][]byte, digests []string) error {
	found, err := u.control.FindObjects(ctx, &weirv1.FindObjectsRequest{Digests: digests})
	if err != nil {
		return err
	}
	var missing [][]byte
	for i, piece := range pieces {
		if slices.Contains(found.GetMissing(), digests[i]) {
			missing = append(missing, piece)
		} else {
			u.tell(int64(len(piece)))
		}
	}
	for some := range slices.Chunk(missing, messageBytes/cas.ChunkBytes) {
		if _, err := u.control.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Contents: some}); err != nil {
			return err
		}
		for _, piece := range some {
			u.tell(int64(len(piece)))
		}
	}
	return nil
}

// code stores the folders that commands see.
func (u *upload) code(ctx context.Context, s *Submission) error {
	s.Request.Code = nil
	for _, f := range s.code {
		var packed bytes.Buffer
		if err := cas.ArchiveRemaining(&packed, f.path, f.files, f.followed...); err != nil {
			return err
		}
		u.total += int64(packed.Len())
		ref, err := u.chunks(ctx, &packed, "")
		if isUnknown(err) {
			return nil
		}
		if err != nil {
			return err
		}
		s.Request.Code = append(s.Request.Code, &weirv1.CodeFolder{Name: f.name, Content: &weirv1.Content{Digest: ref.Digest, Bytes: uint64(ref.Bytes)}})
	}
	return nil
}
