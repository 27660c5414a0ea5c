// Package sdk extends Weir from Go: functions become workflow operators, and custom models are trained, evaluated and
// served like built-in ones. A program passes its operators and models to Main:
//
//	func main() {
//		sdk.Main(
//			sdk.Operator("clean", clean, cleanInput{Share: 0.1}),
//			sdk.Model("mixture", mixture, settings{Experts: 4}),
//		)
//	}
//
// Build the program for the cluster's platform and put it in the workflow's directory. Run without arguments, it prints
// example workflow steps.
package sdk

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Part is an operator or model that a program provides. See Operator and Model.
type Part struct {
	name, kind string
	describe   func() string // returns an example workflow step
	run        func(ctx context.Context, arguments []string) error
}

// Main runs the part named by the first command-line argument. On error, it exits with status 1.
func Main(parts ...Part) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, parts, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, parts []Part, arguments []string) error {
	if len(arguments) == 0 {
		fmt.Print(usage(parts))
		return nil
	}
	i := slices.IndexFunc(parts, func(p Part) bool { return p.name == arguments[0] })
	if i < 0 {
		names := make([]string, len(parts))
		for i, p := range parts {
			names[i] = p.name
		}
		return fmt.Errorf("this program has no model or operator %q (available: %s)", arguments[0], strings.Join(names, ", "))
	}
	return parts[i].run(ctx, arguments[1:])
}

func programName() string { return filepath.Base(os.Args[0]) }

// usage returns an example workflow step for each part.
func usage(parts []Part) string {
	var text strings.Builder
	fmt.Fprintf(&text, "%s is a Weir plugin. Use it from a workflow in the same directory as follows.\n", programName())
	for _, p := range parts {
		fmt.Fprintf(&text, "\n%s is %s:\n\n%s", p.name, p.kind, p.describe())
	}
	return text.String()
}
