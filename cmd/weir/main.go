// Command weir is Weir's single binary: the CLI and all cluster processes.
//
// The commands are implemented in package cmd/weir/internal/cli.
package main

import (
	_ "embed"
	"os"
	"strings"

	"github.com/weir-ml/weir/cmd/weir/internal/cli"
	_ "github.com/weir-ml/weir/cmd/weir/internal/startgc" // postpones the first garbage collection
)

// version is Weir's semantic version. The packages, the wheel, the chart and the changelog take it from the same file.
//
//go:embed VERSION
var version string

func main() {
	os.Exit(cli.Main(strings.TrimSpace(version)))
}
