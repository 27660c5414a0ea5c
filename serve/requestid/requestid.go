// Package requestid accepts or generates the id by which a prediction request is found in logs and traces.
package requestid

import (
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"strings"
)

// Header carries the id in requests and responses. gRPC has it as metadata.
const Header = "X-Request-Id"

// maxBytes bounds the id of a client.
const maxBytes = 128

// punctuation lists the punctuation allowed in an id. It covers the ids of common proxies and tracing systems, and has no
// character that needs escaping in JSON or a header.
const punctuation = "-_.:/+=@|"

// OrNew returns the id that a client sent, or a random one if that is missing or unsuitable. A request is not rejected
// for its id, which a proxy may have set.
func OrNew(sent string) string {
	if isValid(sent) {
		return sent
	}
	var random [16]byte
	binary.LittleEndian.PutUint64(random[:], rand.Uint64())
	binary.LittleEndian.PutUint64(random[8:], rand.Uint64())
	var text [2 * len(random)]byte
	hex.Encode(text[:], random[:])
	return string(text[:])
}

func isValid(id string) bool {
	if id == "" || len(id) > maxBytes {
		return false
	}
	for i := range len(id) {
		if c := id[i]; c-'0' > 9 && (c|0x20)-'a' > 'z'-'a' && strings.IndexByte(punctuation, c) < 0 {
			return false
		}
	}
	return true
}
