// Command weir is Weir's single binary: the CLI and all cluster processes.
//
// The commands are implemented in package cmd/weir/internal/cli.
package main

import (
	"os"

	"github.com/weir-ml/weir/cmd/weir/internal/cli"
)

// version is set by the linker: -ldflags "-X main.version=v0.1.0".
var version string

func main() {
	os.Exit(cli.Main(version))
}
