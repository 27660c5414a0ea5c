package cli

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// placeholder stands for any part of a message that is computed at run time.
const placeholder = "§"

var (
	// suggestionPatterns match a command in a string: in quotes, or on an indented line up to its description.
	suggestionPatterns = []*regexp.Regexp{
		regexp.MustCompile(`'(weir [^'\n]+)'`),
		regexp.MustCompile("`(weir [^`\n]+)`"),
		regexp.MustCompile(`"(weir [^"\n]+)"`),
		regexp.MustCompile(`(?m)^ +(weir (?:\S+ ?)+)`),
	}
	wholeCommand  = regexp.MustCompile(`^weir (?:\S+ ?)+`)
	interpolation = regexp.MustCompile(`%(?:\[\d+\])?[-.\d]*[sdvqgf]|\$?\{[^{}]*\}|\$\([^)]*\)`)
	shellWord     = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|\S)+`)
)

// Every command that a message, a help text, the Python package or the console suggests must be accepted by the command
// line. TestAdviceForRunsWorks in test/e2e executes the advice that depends on a run.
func TestSuggestedCommandsExist(t *testing.T) {
	count := 0
	for file, commands := range suggestedCommands(t, "../../../..") {
		for _, command := range commands {
			command, _, _ = strings.Cut(command, ": ") // An explanation or an error follows.
			count++
			if slices.Contains(notCommands, command) {
				continue
			}
			if err := parseCommand(command); err != nil {
				t.Errorf("%s: %q: %v", file, command, err)
			}
		}
	}
	if count < 300 {
		t.Errorf("found only %d commands", count)
	}
}

// notCommands are strings that only look like commands.
var notCommands = []string{"weir sealed", "weir authority"}

func TestParseCommandRejectsInvalidCommands(t *testing.T) {
	for _, command := range []string{"weir logs 7", "weir run restart 7", "weir run retry 7 --memory 1GiB", "weir run show 1 2 3"} {
		if parseCommand(command) == nil {
			t.Errorf("%q is accepted", command)
		}
	}
}

// parseCommand resolves a command line and checks its flags and the number of its arguments. A message may name a command
// or a flag without its arguments.
func parseCommand(line string) error {
	words := shellWord.FindAllString(line, -1)[1:]
	if cancel := slices.IndexFunc(words, func(word string) bool { return strings.ContainsAny(word[:1], "|<>&;#(") }); cancel >= 0 {
		words = words[:cancel]
	}
	root := newRootCommand()
	root.InitDefaultCompletionCmd()
	root.InitDefaultHelpCmd()
	command, words, err := root.Find(words)
	if err != nil {
		return err
	}
	if command.DisableFlagParsing || (command.HasSubCommands() && len(words) > 0 && strings.HasPrefix(words[0], placeholder)) {
		return nil
	}
	arguments, err := withoutFlags(command, words)
	switch {
	case err != nil || len(arguments) == 0:
		return err
	case !command.Runnable():
		return errors.New("no such subcommand")
	}
	if err = command.ValidateArgs(arguments); err != nil && strings.Contains(line, placeholder) {
		// A computed part may be empty or several words, so only the literal arguments are certain.
		if literal := slices.DeleteFunc(slices.Clone(arguments), func(a string) bool { return a == placeholder }); len(literal) < len(arguments) {
			if len(literal) == 0 || command.ValidateArgs(literal) == nil {
				return nil
			}
		}
	}
	return err
}

// withoutFlags returns the positional arguments among words, or an error for a flag that the command lacks.
func withoutFlags(command *cobra.Command, words []string) (arguments []string, err error) {
	command.InitDefaultHelpFlag()
	command.InheritedFlags() // merges the persistent flags into Flags
	for i := 0; i < len(words); i++ {
		name, _, hasValue := strings.Cut(words[i], "=")
		if name == "--" {
			break
		}
		if !strings.HasPrefix(name, "-") || name == "-" {
			arguments = append(arguments, words[i])
			continue
		}
		flag := command.Flags().Lookup(strings.TrimRight(strings.TrimPrefix(name, "--"), placeholder))
		if len(name) == 2 {
			flag = command.Flags().ShorthandLookup(name[1:])
		}
		if flag == nil {
			return nil, fmt.Errorf("no flag %s", name)
		}
		if flag.NoOptDefVal == "" && !hasValue {
			i++
		}
	}
	return arguments, nil
}

// suggestedCommands returns the commands in the product's source, by file.
func suggestedCommands(t *testing.T, root string) map[string][]string {
	t.Helper()
	found := make(map[string][]string)
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := entry.Name()
		if entry.IsDir() {
			if path != root && (name[0] == '.' || slices.Contains([]string{"node_modules", "dist", "test", "tests", "testdata"}, name)) {
				return fs.SkipDir
			}
			return nil
		}
		var sources []string
		switch extension := filepath.Ext(name); {
		case strings.HasSuffix(name, "_test.go"), strings.HasSuffix(name, ".pb.go"), name == "schema.ts":
		case extension == ".go":
			sources, err = goStrings(path)
		case extension == ".py", extension == ".ts", extension == ".tsx":
			var content []byte
			content, err = os.ReadFile(path)
			sources = []string{string(content)}
		}
		for _, text := range sources {
			for previous := ""; text != previous; { // Interpolations nest.
				previous, text = text, interpolation.ReplaceAllStringFunc(text, hideComputed)
			}
			if command := wholeCommand.FindString(text); command != "" {
				found[path] = append(found[path], command)
			}
			for _, pattern := range suggestionPatterns {
				for _, match := range pattern.FindAllStringSubmatch(text, -1) {
					found[path] = append(found[path], match[1])
				}
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// hideComputed replaces an interpolation, but not a block of code that contains a command or several lines.
func hideComputed(part string) string {
	if strings.Contains(part, "weir ") || strings.Contains(part, "\n") {
		return part
	}
	return placeholder
}

// goStrings returns the string literals of a Go file, with concatenations joined.
func goStrings(path string) (sources []string, err error) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var visit func(ast.Node) bool
	var join func(ast.Expr) string
	join = func(e ast.Expr) string {
		if sum, ok := e.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
			return join(sum.X) + join(sum.Y)
		}
		if literal, ok := e.(*ast.BasicLit); ok {
			text, _ := strconv.Unquote(literal.Value) // A number becomes empty.
			return text
		}
		ast.Inspect(e, visit)
		return placeholder
	}
	visit = func(n ast.Node) bool {
		sum, isBinary := n.(*ast.BinaryExpr)
		if _, isLiteral := n.(*ast.BasicLit); isLiteral || (isBinary && sum.Op == token.ADD) {
			sources = append(sources, join(n.(ast.Expr)))
			return false
		}
		return true
	}
	ast.Inspect(file, visit)
	return sources, nil
}
