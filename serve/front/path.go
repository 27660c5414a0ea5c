package front

import (
	"net/url"
	"strings"

	"github.com/weir-ml/weir/serve/protocol"
)

// parsePath splits an escaped URL path into the deployment, the version and the rest. If the path names no deployment,
// rest is what follows /v2/. ok is false if the path belongs to no supported protocol.
func parsePath(path string) (deployment, version, rest string, ok bool) {
	switch {
	case path == "/v2" || path == "/v2/":
		return "", "", "", true
	case path == "/v2/models/stats":
		return "", "", "models/stats", true
	case path == "/v1/models" || path == "/v1/models/":
		return "", "", ":models", true
	}
	if after, found := strings.CutPrefix(path, "/v2/models/"); found {
		deployment, rest, _ = strings.Cut(after, "/")
		if after, found := strings.CutPrefix(rest, "versions/"); found {
			version, rest, _ = strings.Cut(after, "/")
		}
	} else if after, found := strings.CutPrefix(path, "/v1/models/"); found {
		deployment, version, rest = parseV1(after)
	} else {
		rest, ok = strings.CutPrefix(path, "/v2/")
		return "", "", rest, ok
	}
	deployment, err := url.PathUnescape(deployment)
	if err != nil || deployment == "" {
		return "", "", "", false
	}
	version, err = url.PathUnescape(version)
	return deployment, version, rest, err == nil
}

// parseV1 parses the part of a path after /v1/models/: a name, an optional "/versions/3" or "/labels/champion", and an
// optional "/metadata" or verb such as ":predict".
func parseV1(path string) (deployment, version, rest string) {
	rest = protocol.PathStatusV1
	if before, found := strings.CutSuffix(path, "/metadata"); found {
		path, rest = before, protocol.PathMetadataV1
	} else if i := strings.LastIndexByte(path, ':'); i >= 0 && !strings.Contains(path[i:], "/") {
		path, rest = path[:i], path[i:]
	}
	deployment, after, _ := strings.Cut(path, "/")
	for _, by := range []string{"versions/", "labels/"} {
		if named, found := strings.CutPrefix(after, by); found {
			return deployment, named, rest
		}
	}
	if after != "" {
		return "", "", ""
	}
	return deployment, "", rest
}
