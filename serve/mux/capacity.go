package mux

import (
	"encoding/json"
	"net/http"

	"github.com/weir-ml/weir/inference/protocol"
)

// capacityRefusal is the body of a response from NoCapacity.
type capacityRefusal struct {
	Error       string `json:"error"`
	MemoryBytes uint64 `json:"memory_bytes"`
}

// NoCapacity returns the response of a process that refuses to load an undeployed version. memoryBytes is what the version
// needs.
func NoCapacity(message string, memoryBytes uint64) *protocol.Answer {
	body, _ := json.Marshal(capacityRefusal{message, memoryBytes}) // Strings and integers always marshal.
	return &protocol.Answer{Code: http.StatusInsufficientStorage, Header: protocol.Header{ContentType: "application/json", JSONBytes: -1}, Body: body}
}

// NeededMemory reports whether a response, which may be nil, is from NoCapacity, and returns the memory that it specifies.
func NeededMemory(a *protocol.Answer) (memoryBytes uint64, isRefusal bool) {
	var refusal capacityRefusal
	if a == nil || a.Code != http.StatusInsufficientStorage || json.Unmarshal(a.Body, &refusal) != nil {
		return 0, false
	}
	return refusal.MemoryBytes, true
}
