package console

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"
)

// assetsDir is the directory of the files with content-hashed names.
const assetsDir = "assets/"

// index is the single page that serves all console routes.
const index = "index.html"

// fileServer serves the built console. Each file is compressed and cached on its first request.
type fileServer struct {
	fsys fs.FS

	mu    sync.Mutex // guards cache
	cache map[string]*file
}

// file is a cached response.
type file struct {
	modTime     time.Time // zero for embedded files
	size        int64
	contentType string
	etag        string
	plain       []byte
	gzipped     []byte // nil if compression saves less than 10%
}

// name returns the file for a URL path, and falls back to index for client-side routes.
func (f *fileServer) name(urlPath string) string {
	name := strings.TrimPrefix(path.Clean("/"+urlPath), "/")
	if strings.HasPrefix(name, assetsDir) {
		return name
	}
	if info, err := fs.Stat(f.fsys, name); err == nil && info.Mode().IsRegular() {
		return name
	}
	return index
}

func (f *fileServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := f.name(r.URL.Path)
	found, err := f.open(name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrInvalid) {
		http.Error(w, "This console file belongs to a different release. Reload the page.", http.StatusNotFound)
		return
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	header := w.Header()
	header.Set("Content-Type", found.contentType)
	header.Set("ETag", found.etag)
	header.Set("Vary", "Accept-Encoding")
	header.Set("Cache-Control", "no-cache") // revalidate with the ETag
	if strings.HasPrefix(name, assetsDir) {
		header.Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	if strings.Contains(r.Header.Get("If-None-Match"), found.etag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	content := found.plain
	if found.gzipped != nil && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		header.Set("Content-Encoding", "gzip")
		content = found.gzipped
	}
	header.Set("Content-Length", strconv.Itoa(len(content)))
	if r.Method != http.MethodHead {
		_, _ = w.Write(content) // fails only if the client disconnected
	}
}

// open returns a file from the cache, reloading it if it has changed.
func (f *fileServer) open(name string) (*file, error) {
	info, err := fs.Stat(f.fsys, name)
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		return nil, fs.ErrNotExist
	}
	f.mu.Lock()
	defer f.mu.Unlock() // held while compressing, so that concurrent requests share the work
	if cached := f.cache[name]; cached != nil && cached.modTime.Equal(info.ModTime()) && cached.size == info.Size() {
		return cached, nil
	}
	content, err := fs.ReadFile(f.fsys, name)
	if err != nil {
		return nil, err
	}
	digest := sha256.Sum256(content)
	entry := &file{
		modTime: info.ModTime(), size: info.Size(), contentType: contentTypeOf(name), plain: content,
		etag: `"` + base64.RawURLEncoding.EncodeToString(digest[:12]) + `"`,
	}
	if gzipped := compress(content); len(gzipped) < len(content)*9/10 {
		entry.gzipped = gzipped
	}
	if f.cache == nil {
		f.cache = make(map[string]*file)
	}
	f.cache[name] = entry
	return entry, nil
}

func compress(content []byte) []byte {
	var out bytes.Buffer
	w, err := gzip.NewWriterLevel(&out, gzip.BestCompression)
	if err != nil {
		panic(err) // The level is valid.
	}
	_, _ = w.Write(content) // cannot fail on a bytes.Buffer
	_ = w.Close()
	return out.Bytes()
}

// contentTypes covers all console files, because the system's MIME table varies between machines.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8",
	".svg": "image/svg+xml", ".png": "image/png", ".ico": "image/x-icon", ".woff2": "font/woff2",
	".json": "application/json", ".webmanifest": "application/manifest+json", ".txt": "text/plain; charset=utf-8",
}

func contentTypeOf(name string) string {
	if kind := contentTypes[path.Ext(name)]; kind != "" {
		return kind
	}
	return cmp.Or(mime.TypeByExtension(path.Ext(name)), "application/octet-stream")
}
