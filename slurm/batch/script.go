//lint:file-ignore ST1005 Errors use Slurm's wording, which scripts match.

package batch

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/weir-ml/weir/slurm"
)

// MaxScriptBytes limits the size of a script. It equals Slurm's default.
const MaxScriptBytes = 4 << 20

// CheckScript returns Slurm's error for a script that cannot be run.
func CheckScript(script []byte) error {
	switch {
	case len(script) == 0:
		return errors.New("Batch script is empty!")
	case len(script) > MaxScriptBytes:
		return fmt.Errorf("Batch script is larger than %d bytes; move data to separate files", MaxScriptBytes)
	case len(bytes.TrimSpace(script)) == 0:
		return errors.New("Batch script contains only whitespace!")
	case !bytes.HasPrefix(script, []byte("#!")):
		return errors.New("This does not look like a batch script.  The first\n" +
			"line must start with #! followed by the path to an interpreter.\nFor instance: #!/bin/sh")
	case bytes.IndexByte(script, 0) >= 0:
		return errors.New("The Slurm controller does not allow scripts that\ncontain a NULL character '\\0'.")
	case bytes.Contains(script, []byte("\r\n")):
		return errors.New("Batch script contains DOS line breaks (\\r\\n)\ninstead of expected UNIX line breaks (\\n).")
	}
	return nil
}

// Interpreter parses a script's shebang line as Linux does, and returns the program and its optional single argument.
func Interpreter(script []byte) []string {
	line, _, _ := bytes.Cut(bytes.TrimPrefix(script, []byte("#!")), []byte("\n"))
	text := strings.Trim(string(line), " \t")
	if at := strings.IndexAny(text, " \t"); at >= 0 {
		return []string{text[:at], strings.TrimLeft(text[at:], " \t")}
	}
	return strings.Fields(text)
}

// Wrap returns the script for sbatch --wrap, which runs command with sh.
func Wrap(command string) []byte {
	return []byte("#!/bin/sh\n# This script was created by sbatch --wrap.\n\n" + command + "\n")
}

// Directives returns the settings from the #SBATCH lines that precede a script's first command. notes warns about lines
// that look like directives but are ignored.
func Directives(script []byte) (settings []slurm.Setting, notes []string, err error) {
	var words []string
	seenCommand, lineNumber := false, 0
	for line := range strings.Lines(string(script)) {
		lineNumber++
		rest, isDirective := strings.CutPrefix(line, "#SBATCH")
		switch text := strings.TrimSpace(line); {
		case isDirective && seenCommand:
			return parseDirectives(words, append(notes, fmt.Sprintf("the #SBATCH in line %d is ignored because it follows a command", lineNumber)))
		case isDirective:
			lineWords, err := splitWords(rest)
			if err != nil {
				return nil, nil, UsageError{Text: fmt.Sprintf("line %d of the script: %v", lineNumber, err), Code: 1, Fatal: true}
			}
			words = append(words, lineWords...)
		case !seenCommand && len(notes) == 0 && (strings.HasPrefix(line, "#PBS ") || strings.HasPrefix(line, "#BSUB ")):
			notes = append(notes, fmt.Sprintf("line %d is ignored: #PBS and #BSUB directives are not supported; use #SBATCH", lineNumber))
		case text != "" && text[0] != '#':
			seenCommand = true
		}
	}
	return parseDirectives(words, notes)
}

func parseDirectives(words, notes []string) ([]slurm.Setting, []string, error) {
	line, err := SbatchOptions.ParseLeading(words)
	switch {
	case err != nil:
		return nil, nil, err
	case len(line.Args) == 0:
		return line.Settings, notes, nil
	case line.Args[0] == "hetjob" || line.Args[0] == "packjob":
		return nil, nil, UsageError{
			Text: "heterogeneous jobs are not supported; submit one job per component, or a workflow with one step per component", Code: 1,
		}
	}
	return nil, nil, UsageError{Text: "Invalid directive found in batch script: " + line.Args[0], Code: 255}
}

// splitWords splits a directive at white space. Quotes group words, a backslash escapes the next character, and #
// starts a comment.
func splitWords(text string) (words []string, err error) {
	var word []byte
	var quote byte
	inWord := false
	for i := 0; i < len(text) && (text[i] != '#' || quote != 0); i++ {
		switch c := text[i]; {
		case c == '\\' && i+1 < len(text) && text[i+1] != '\n':
			i++
			word, inWord = append(word, text[i]), true
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote, inWord = c, true
		case quote == 0 && (c == ' ' || c == '\t' || c == '\n'):
			if inWord {
				words = append(words, string(word))
			}
			word, inWord = word[:0], false
		default:
			word, inWord = append(word, c), true
		}
	}
	if quote != 0 {
		return nil, fmt.Errorf("unmatched %c", quote)
	}
	if inWord {
		words = append(words, string(word))
	}
	return words, nil
}
