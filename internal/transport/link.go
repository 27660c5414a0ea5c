// Package transport transports frames (package wire) between workers and parameter servers: over TCP or TLS, over gRPC where
// only HTTP/2 is allowed, and locally over a Unix socket with shared memory. What frames mean is none of its business.
//
// Whoever calls has a Server and opens it; whoever is called has a listener and accepts. A Reader and a Writer belong to one goroutine
// each, and neither allocates once its buffers have grown.
package transport
