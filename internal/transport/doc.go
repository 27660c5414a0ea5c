// Package transport transports frames (package wire) between workers and parameter servers: over TCP or TLS, over gRPC
// where only HTTP/2 is allowed, and locally over a Unix socket with shared memory. It does not interpret frames.
//
// Clients start with Server.Open, and servers with Listen and Accept. A Reader or Writer is used by one goroutine at a
// time, and neither allocates once its buffers have grown.
package transport
