package plugin

import "log/slog"

// ForkServerConfig configures a ForkServer.
type ForkServerConfig struct {
	// Dir is the directory for the socket. It must be private to this user.
	Dir string
	// Command runs the server process. It receives the socket as descriptor 3, and as descriptor 4 a pipe that closes
	// when this process exits.
	Command []string
	// Environment is the complete environment of the server process.
	Environment []string
	Logger      *slog.Logger
}
