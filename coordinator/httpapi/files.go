package httpapi

import (
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	objects "github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/text/apijson"
	"google.golang.org/grpc"
)

// storeFile uploads the request body as an input file, so that no node needs access to the client's disk. The response
// goes into the files of a submission, and its path is the input's value.
func storeFile(conn grpc.ClientConnInterface, w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	ref, ok := storeBody(conn, w, r, name)
	if !ok {
		return
	}
	file := &weirv1.InputFile{Path: "/stored/" + ref.Digest + "/" + name, Sha256: ref.Digest, Bytes: uint64(ref.Bytes), Stored: true}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(apijson.Value(file)) // fails only if the client disconnected
}

// addData uploads the request body as a new version of a dataset. For a POST, the new version also includes the files of
// the latest version. An interrupted upload creates no version.
func addData(conn grpc.ClientConnInterface, w http.ResponseWriter, r *http.Request) {
	file := r.PathValue("file")
	ref, ok := storeBody(conn, w, r, file)
	if !ok {
		return
	}
	version, err := client.DataVersion(objects.File{Name: file, Digest: ref.Digest, Bytes: ref.Bytes})
	if err != nil {
		WriteError(w, http.StatusBadRequest, "invalid_argument", err.Error())
		return
	}
	version.Name = r.PathValue("name")
	request := &weirv1.AddVersionRequest{RequestId: requestID(r), Version: version}
	if r.Method == http.MethodPost {
		request.Version = &weirv1.NamedVersion{Kind: version.Kind, Name: version.Name}
		request.Append = version.Value
	}
	response, err := weirv1.NewControlClient(conn).AddVersion(asCaller(r), request)
	if err != nil {
		writeStatus(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(apijson.Value(response)) // fails only if the client disconnected
}

// storeBody stores the body of a request. On failure, it writes the error response.
func storeBody(conn grpc.ClientConnInterface, w http.ResponseWriter, r *http.Request, name string) (ref objects.Ref, ok bool) {
	if name != path.Base(name) || strings.HasPrefix(name, ".") || strings.ContainsFunc(name, func(r rune) bool { return r < ' ' }) {
		WriteError(w, http.StatusBadRequest, "invalid_argument",
			fmt.Sprintf("invalid file name %q; use a plain name whose extension indicates the format, such as clicks.csv", name))
		return ref, false
	}
	ref, err := client.StoreContent(asCaller(r), weirv1.NewControlClient(conn), r.Body)
	if err != nil {
		writeStatus(w, err)
		return ref, false
	}
	return ref, true
}

// sendFile sends an output file of a step, or a directory as a tar archive.
func sendFile(conn grpc.ClientConnInterface, w http.ResponseWriter, r *http.Request) {
	stream, err := weirv1.NewControlClient(conn).ReadFile(asCaller(r), &weirv1.ReadFileRequest{Run: r.PathValue("run"), Output: r.PathValue("output")})
	if err != nil {
		writeStatus(w, err)
		return
	}
	file, err := stream.Recv()
	if err != nil {
		writeStatus(w, err)
		return
	}
	name := file.GetName()
	if file.GetFolder() {
		name += ".tar"
	}
	for _, warning := range file.GetWarnings() {
		w.Header().Add("Weir-Warning", url.PathEscape(warning))
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.FormatUint(file.GetBytes(), 10)) // lets the client detect truncation
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	for {
		message, err := stream.Recv()
		if err != nil {
			return
		}
		if _, err := w.Write(message.GetContent()); err != nil {
			return // The client disconnected.
		}
	}
}
