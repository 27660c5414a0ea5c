package mlflow

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runs/summary"
)

// Artifacts are content-addressed objects. Each also has an empty key that encodes its path, digest and size, so a
// listing needs no reads:
//
//	artifacts/OWNER/PATH/==DIGEST-BYTES
//
// OWNER is the id of a run, a logged model or a trace. In PATH, bytes that are invalid in a key are escaped as "=" and
// two hex digits.

const (
	// ArtifactsPrefix is the prefix of these keys.
	ArtifactsPrefix = "artifacts/"
	leafPrefix      = "=="
	// filesRoot is the URI scheme that clients resolve against this server.
	filesRoot = "mlflow-artifacts:/"
)

// File is an artifact of a run or a logged model.
type File struct {
	Path string
	cas.Ref
}

// filesOfRun returns the artifact URI of a run.
func filesOfRun(experiment, run string) string {
	return filesRoot + experiment + "/" + run + "/artifacts"
}

func filesOfModel(experiment, model string) string {
	return filesRoot + experiment + "/models/" + model + "/artifacts"
}

// ownerOf splits EXPERIMENT/RUN/artifacts/PATH or EXPERIMENT/models/MODEL/artifacts/PATH into the owner's id and PATH.
func ownerOf(address string) (owner, path string, err error) {
	parts := strings.Split(strings.Trim(address, "/"), "/")
	if len(parts) > 1 && (parts[1] == "models" || parts[1] == "traces") {
		parts = slices.Delete(parts, 1, 2)
	}
	if len(parts) < 3 || parts[2] != "artifacts" {
		return "", "", failf(codeInvalidValue, "invalid artifact location %q: artifacts must belong to a run or a logged model", address)
	}
	return ParseID(parts[1]), strings.Join(parts[3:], "/"), nil
}

// keyOf returns the key prefix of an artifact path, with a trailing slash.
func keyOf(owner, path string) (string, error) {
	key := ArtifactsPrefix + owner + "/"
	if path != "" {
		for segment := range strings.SplitSeq(path, "/") {
			if segment == "" || segment == "." || segment == ".." {
				return "", failf(codeInvalidValue, "invalid artifact path %q", path)
			}
			key += escape(segment) + "/"
		}
	}
	if err := blob.CheckKey(key + leafPrefix + strings.Repeat("0", 80)); err != nil {
		return "", failf(codeInvalidValue, "the path %.100q is too long", path)
	}
	return key, nil
}

func escape(segment string) string {
	var b strings.Builder
	for _, c := range []byte(segment) {
		if ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9') || c == '_' || c == '-' || c == '.' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "=%02X", c)
		}
	}
	return b.String()
}

func unescape(key string) string {
	var b strings.Builder
	for i := 0; i < len(key); i++ {
		if key[i] == '=' && i+2 < len(key) {
			if c, err := hex.DecodeString(key[i+1 : i+3]); err == nil {
				b.WriteByte(c[0])
				i += 2
				continue
			}
		}
		b.WriteByte(key[i])
	}
	return b.String()
}

// parseKey decodes an artifact key below prefix.
func parseKey(prefix, key string) (File, bool) {
	path, name, ok := cutLast(strings.TrimPrefix(key, prefix), leafPrefix)
	digest, size, _ := strings.Cut(name, "-")
	bytes, err := strconv.ParseInt(size, 10, 64)
	return File{unescape(strings.TrimSuffix(path, "/")), cas.Ref{Digest: digest, Bytes: bytes}}, ok && err == nil
}

func cutLast(s, separator string) (before, after string, found bool) {
	if i := strings.LastIndex(s, separator); i >= 0 {
		return s[:i], s[i+len(separator):], true
	}
	return s, "", false
}

// Files returns the artifacts of a run or a model below a path, sorted by path.
func Files(ctx context.Context, store blob.Store, owner, path string) ([]File, error) {
	prefix, err := keyOf(owner, path)
	if err != nil {
		return nil, err
	}
	objects, err := store.List(ctx, prefix)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(objects, func(a, b blob.Object) int { return a.Modified.Compare(b.Modified) })
	newest := make(map[string]File)
	for _, o := range objects {
		if f, ok := parseKey(prefix, o.Key); ok {
			newest[f.Path] = f
		}
	}
	return slices.SortedFunc(maps.Values(newest), func(a, b File) int { return strings.Compare(a.Path, b.Path) }), nil
}

// Find returns the artifact at a path.
func Find(ctx context.Context, store blob.Store, owner, path string) (File, error) {
	files, err := Files(ctx, store, owner, path)
	if err == nil && (len(files) == 0 || files[0].Path != "") {
		err = fmt.Errorf("%w: artifact %q does not exist", rules.ErrNotFound, path)
	}
	if err != nil {
		return File{}, err
	}
	return File{path, files[0].Ref}, nil
}

// putArtifact links an object to an artifact path, replacing any previous one.
func putArtifact(ctx context.Context, store blob.Store, owner, path string, ref cas.Ref) error {
	prefix, err := keyOf(owner, path)
	if err != nil {
		return err
	}
	if path == "" {
		return failf(codeInvalidValue, "artifact path: must not be empty")
	}
	existing, err := store.List(ctx, prefix+leafPrefix)
	if err != nil {
		return err
	}
	key := fmt.Sprintf("%s%s%s-%d", prefix, leafPrefix, ref.Digest, ref.Bytes)
	if _, err := store.Create(ctx, key, nil); err != nil {
		return err
	}
	for _, o := range existing {
		if o.Key != key {
			err = errors.Join(err, store.Delete(ctx, o.Key))
		}
	}
	return err
}

// Headers that describe the content that the proxy has stored for an upload.
const (
	digestHeader = "Weir-Digest"
	bytesHeader  = "Weir-Bytes"
)

func (s *Service) putFile(_ http.ResponseWriter, r *http.Request) (any, error) {
	owner, path, err := s.resolveOwner(r.Context(), r.PathValue("path"))
	if err != nil {
		return nil, err
	}
	ref := cas.Ref{Digest: r.Header.Get(digestHeader)}
	if ref.Bytes, err = strconv.ParseInt(r.Header.Get(bytesHeader), 10, 64); err != nil || cas.CheckDigest(ref.Digest) != nil {
		return nil, failf(codeInvalidValue, "the content of %q was not stored", path)
	}
	return emptyResponse{}, putArtifact(r.Context(), s.store, owner, path, ref)
}

// resolveOwner is ownerOf, and also checks that the owner exists.
func (s *Service) resolveOwner(ctx context.Context, address string) (owner, path string, err error) {
	owner, path, err = ownerOf(address)
	if err == nil {
		err = s.checkOwner(ctx, owner)
	}
	return owner, path, err
}

// checkOwner returns an error unless the run, model or trace belongs to this team.
func (s *Service) checkOwner(ctx context.Context, owner string) (err error) {
	switch denied := checkOwnRun(ctx, owner); {
	case strings.HasPrefix(owner, modelPrefix):
		_, err = s.model(ctx, owner)
	case denied != nil:
		err = denied
	case strings.HasPrefix(owner, tracePrefix):
		_, err = s.getTrace(ctx, &traceRequest{ID: owner})
	default:
		var run *weirv1.Run
		if run, err = s.run(ctx, runRef{ID: owner}); err == nil && run.Id != owner { // Readers look up artifacts only by id.
			err = failf(codeNotFound, "artifacts of run %s must be addressed by run id, not by %q", summary.MLflowID(run.Id), owner)
		}
	}
	return err
}

// HasFiles reports whether owner is a logged model or a trace of this team.
func (s *Service) HasFiles(ctx context.Context, owner string) bool {
	if !strings.HasPrefix(owner, modelPrefix) && !strings.HasPrefix(owner, tracePrefix) {
		return false
	}
	return s.checkOwner(ctx, owner) == nil
}

func (s *Service) deleteFiles(_ http.ResponseWriter, r *http.Request) (any, error) {
	owner, path, err := s.resolveOwner(r.Context(), r.PathValue("path"))
	if err != nil {
		return nil, err
	}
	prefix, err := keyOf(owner, path)
	if err != nil {
		return nil, err
	}
	objects, err := s.store.List(r.Context(), prefix)
	for _, o := range objects {
		err = errors.Join(err, s.store.Delete(r.Context(), o.Key))
	}
	return emptyResponse{}, err
}

type wireFile struct {
	Path  string `json:"path"`
	IsDir bool   `json:"is_dir"`
	Bytes *int64 `json:"file_size,omitempty"`
}

// listDir returns the entries of an artifact directory, with prefix prepended to their paths.
func listDir(ctx context.Context, store blob.Store, owner, path, prefix string) ([]wireFile, error) {
	files, err := Files(ctx, store, owner, path)
	list := []wireFile{}
	for _, f := range files {
		name, _, nested := strings.Cut(f.Path, "/")
		switch {
		case f.Path == "": // path is a file.
		case nested:
			if len(list) == 0 || list[len(list)-1].Path != prefix+name || !list[len(list)-1].IsDir {
				list = append(list, wireFile{Path: prefix + name, IsDir: true})
			}
		default:
			list = append(list, wireFile{Path: prefix + name, Bytes: &f.Bytes})
		}
	}
	slices.SortStableFunc(list, func(a, b wireFile) int { return strings.Compare(a.Path, b.Path) })
	return slices.CompactFunc(list, func(a, b wireFile) bool { return a.Path == b.Path && a.IsDir && b.IsDir }), err
}

type listFiles struct {
	runRef
	Path string `json:"path"`
}

func (s *Service) listFiles(ctx context.Context, req *listFiles) (any, error) {
	owner, path, err := ownerOf(req.Path)
	if err != nil {
		return nil, err
	}
	list, err := listDir(ctx, s.store, owner, path, "")
	if err == nil && len(list) > 0 {
		err = s.checkOwner(ctx, owner)
	}
	return map[string][]wireFile{"files": list}, err
}

func (s *Service) listRunFiles(ctx context.Context, req *listFiles) (any, error) {
	run, err := s.run(ctx, req.runRef)
	if err != nil {
		return nil, err
	}
	all, err := s.allExperiments(ctx)
	if err != nil {
		return nil, err
	}
	return s.listSubdir(ctx, filesOfRun(experimentOf(run.Workflow, all), summary.MLflowID(run.Id)), run.Id, req.Path)
}

// listSubdir returns the response for a directory listing, with paths relative to the artifact root at address.
func (s *Service) listSubdir(ctx context.Context, address, owner, path string) (any, error) {
	prefix := ""
	path = strings.Trim(path, "/")
	if path != "" {
		prefix = path + "/"
	}
	list, err := listDir(ctx, s.store, owner, path, prefix)
	return struct {
		Root  string     `json:"root_uri"`
		Files []wireFile `json:"files"`
	}{address, list}, err
}
