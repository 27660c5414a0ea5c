package serve_test

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve"
)

var rewrite = flag.Bool("rewrite", false, "update the expected responses in testdata")

// TestTranscripts sends the requests in testdata and compares the responses byte for byte. Each exchange has the form
//
//	# description
//	METHOD PATH
//	Header: value
//	the body on one line, with non-printable bytes as \xNN
//	----
//	the response in the same form
func TestTranscripts(t *testing.T) {
	for name, deploy := range map[string]func(r *replica){
		"loading": func(*replica) {},
		"serving": func(r *replica) { r.deploy(7) },
		"missing": func(r *replica) {
			b := newBundle(r.t, "v7")
			b.Schema.Features = []model.Feature{{Name: "width", Offset: 1, Scale: 2, Missing: new(float32(3))}, {Name: "height", Scale: 1}}
			r.deployBundle(7, b)
		},
		"categories": func(r *replica) {
			r.deployBundle(8, newTableBundle(r.t, []string{"origin", "hour(date)"}, []string{"ORD", "2001-01-14 21:55"}, []float32{2, -1}))
		},
		"lists": func(r *replica) {
			r.deployBundle(9, newTableBundle(r.t, []string{"each(airlines)"}, []string{"AA|UA"}, []float32{3, -1}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t, serve.Config{})
			deploy(r)
			file := "testdata/" + name + ".txt"
			content, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var got strings.Builder
			for exchange := range strings.SplitSeq(strings.TrimSpace(string(content)), "\n\n") {
				input, _, _ := strings.Cut(exchange, "\n----")
				fmt.Fprintf(&got, "%s\n----\n%s\n\n", input, r.roundTrip(input))
			}
			text := strings.TrimSuffix(got.String(), "\n")
			if *rewrite {
				if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if text != string(content) {
				t.Errorf("responses differ from %s; run with -rewrite and see git diff\n%s", file, text)
			}
		})
	}
}

// roundTrip sends a request in transcript form and returns the response in that form.
func (r *replica) roundTrip(input string) string {
	r.t.Helper()
	lines := strings.Split(input, "\n")
	for strings.HasPrefix(lines[0], "#") {
		lines = lines[1:]
	}
	method, path, _ := strings.Cut(lines[0], " ")
	header := make(http.Header)
	var body []byte
	for _, line := range lines[1:] {
		if name, value, ok := strings.Cut(line, ": "); ok && !strings.HasPrefix(line, "{") {
			header.Set(name, value)
			continue
		}
		text, err := strconv.Unquote(`"` + strings.ReplaceAll(line, `"`, `\"`) + `"`)
		if err != nil {
			r.t.Fatalf("body %s: %v", line, err)
		}
		body = []byte(text)
	}
	request, err := http.NewRequestWithContext(r.t.Context(), method, "http://"+r.address+path, bytes.NewReader(body))
	if err != nil {
		r.t.Fatal(err)
	}
	request.Header = header
	response, err := r.client.Do(request)
	if err != nil {
		r.t.Fatal(err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		r.t.Fatal(err)
	}
	transcript := fmt.Sprintln(response.StatusCode)
	for _, name := range []string{"Allow", "Content-Type", "Inference-Header-Content-Length"} {
		if value := response.Header.Get(name); value != "" {
			transcript += name + ": " + value + "\n"
		}
	}
	return transcript + escape(content)
}

// escape encodes bytes other than printable ASCII as \xNN.
func escape(content []byte) string {
	var text strings.Builder
	for _, b := range content {
		switch {
		case b == '\\':
			text.WriteString(`\\`)
		case b < ' ' || b > '~':
			fmt.Fprintf(&text, `\x%02x`, b)
		default:
			text.WriteByte(b)
		}
	}
	return text.String()
}

func TestCompression(t *testing.T) {
	r := start(t, serve.Config{})
	r.deploy(1)
	const records = 200
	body := fmt.Sprintf(`{"inputs":[{"name":"features","datatype":"FP32","shape":[%d,2],"data":[%s3,1]}]}`,
		records, strings.Repeat("3,1,", records-1))
	for encoding, c := range map[string]struct {
		compress   func(io.Writer) io.WriteCloser
		decompress func(io.Reader) (io.ReadCloser, error)
	}{
		"gzip": {
			func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) },
			func(r io.Reader) (io.ReadCloser, error) { return gzip.NewReader(r) },
		},
		"deflate": {func(w io.Writer) io.WriteCloser { return zlib.NewWriter(w) }, zlib.NewReader},
	} {
		var compressed bytes.Buffer
		w := c.compress(&compressed)
		if _, err := io.WriteString(w, body); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+r.address+"/v2/models/shapes/infer", &compressed)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Content-Encoding", encoding)
		request.Header.Set("Accept-Encoding", "br, "+encoding+";q=0.5")
		response, err := r.client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		if got := response.Header.Get("Content-Encoding"); response.StatusCode != http.StatusOK || got != encoding {
			t.Fatalf("%s: status %d, encoding %q", encoding, response.StatusCode, got)
		}
		reader, err := c.decompress(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(reader)
		if err != nil {
			t.Fatal(err)
		}
		if n := strings.Count(string(content), `"v1"`); n != records {
			t.Errorf("%s: %d labels, want %d", encoding, n, records)
		}
		response.Body.Close()
	}
}
