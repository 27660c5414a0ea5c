package client

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/text/credential"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// A step needs the other settings of a file that holds a credential, so such a file is refused instead of left out.
// python/weir/_client/settingsfiles.py has the same rules.

var (
	settingsFile = lazyregexp.New(`(?i)\.(ya?ml|json|toml|ini|cfg|conf|properties)$`)
	// installedPath matches the files of installed packages, whose credentials are examples.
	installedPath = lazyregexp.New(`(^|/)(site-packages|node_modules)/`)
	// settingsName distinguishes a JSON file of settings from one of records.
	settingsName = lazyregexp.New(`(?i)config|settings`)

	// namedValue matches a key that names a credential, and its value.
	namedValue = lazyregexp.New(`(?i)([\w.-]*(?:token|password|passwd|pwd|passphrase|secret|(?:api|access|secret|private|wandb)[_-]?key))` +
		`["']?[ \t]*[=:][ \t]*["']?([^\s"',;]+)`)
	// anyKey matches the text before a value, from the key on.
	anyKey      = lazyregexp.New(`([\w.-]+)["']?[ \t]*[=:][ \t]*["']?[^\s"']*$`)
	knownToken  = lazyregexp.New(`\b(?:` + credential.Token + `)`)
	urlPassword = lazyregexp.New(`://[^/\s:@"']*:([^/\s@"']+)@`)
	passwordKey = lazyregexp.New(`(?i)(pass(word|wd|phrase)|pwd)$`)
	// ordinaryToken matches the keys of a tokenizer's special tokens, and of the position in a paginated list.
	ordinaryToken = lazyregexp.New(`(?i)(^|[^a-z])(bos|eos|pad|unk|sep|cls|mask|stop|start|end|special|placeholder|page|next|continuation)[_-]?token`)

	placeholder = lazyregexp.New(`(?i)your|example|change[_-]?(me|it|this)|placeholder|dummy|redacted|replace|xxxx|\*\*\*|\.\.\.|` +
		`^(my|test|secret|password|[0-9_-])+$`)
	// reference matches a variable, an expression, an encrypted value, a path or an address.
	reference = lazyregexp.New(`^[$<%!*&/.~]|[(\[{]|://|^arn:|^[A-Z][A-Z0-9]*(_[A-Z0-9]+)+$|\.(json|txt|pem|key|ya?ml)$`)
	// secretName matches the name under which a password is stored, such as db-password-v2.
	secretName = lazyregexp.New(`(?i)(^|[-_./:])(password|secret|credential)s?($|[-_./:])`)
	valueWord  = lazyregexp.New(`[^-_./:]+`)
)

// checkSettings returns an error if one of the code's files is a settings file with a credential.
func (d *codeDir) checkSettings() error {
	for _, name := range d.files {
		if err := checkSettingsFile(d.path, name); err != nil {
			return err
		}
	}
	return nil
}

// checkDataSettings is checkSettingsFile for a file among data, where most JSON files hold records.
func checkDataSettings(root, name string) error {
	if strings.EqualFold(path.Ext(name), ".json") && !settingsName().MatchString(path.Base(name)) {
		return nil
	}
	return checkSettingsFile(root, name)
}

// checkSettingsFile returns a settingsError if a path below root is a settings file with a credential.
func checkSettingsFile(root, name string) error {
	if !settingsFile().MatchString(name) || installedPath().MatchString(name) {
		return nil
	}
	file := filepath.Join(root, name)
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() || info.Size() > maxCredentialBytes {
		return nil // The upload reports the files that it cannot read.
	}
	content, _ := os.ReadFile(file) // As above.
	text := string(content)
	start, key := findCredential(text)
	if start < 0 {
		return nil
	}
	return settingsError{file, 1 + strings.Count(text[:start], "\n"), key}
}

// settingsError reports a credential in a settings file. The message omits the value.
type settingsError struct {
	path string
	line int
	key  string
}

func (e settingsError) Error() string {
	subject := "a value"
	if e.key != "" && !knownToken().MatchString(e.key) {
		subject = "the value of " + e.key
	}
	return fmt.Sprintf("%s:%d: %s is a credential, and the whole team could read its upload; remove it from the file, "+
		"store it with 'weir secret set NAME', list NAME under the step's 'secrets', and read the environment variable NAME", e.path, e.line, subject)
}

// findCredential returns the position of a credential in the text of a settings file, or -1, and its key if it has one.
func findCredential(text string) (start int, key string) {
	matches := namedValue().FindAllStringSubmatchIndex(text, -1)
	counts := make(map[string]int)
	for _, m := range matches {
		counts[text[m[2]:m[3]]]++
	}
	for _, m := range matches {
		key, value := text[m[2]:m[3]], text[m[4]:m[5]]
		isID := counts[key] > 1 && strings.HasSuffix(strings.ToLower(key), "token") // Some datasets identify their records by a token.
		if !isID && !ordinaryToken().MatchString(key) && looksReal(value, passwordKey().MatchString(key)) {
			return m[0], key
		}
	}
	for _, m := range knownToken().FindAllStringIndex(text, -1) {
		if !placeholder().MatchString(text[m[0]:m[1]]) {
			return m[0], keyBefore(text[:m[0]])
		}
	}
	for _, m := range urlPassword().FindAllStringSubmatchIndex(text, -1) {
		isImage := strings.HasPrefix(text[m[1]:], "sha256:") // as in docker://ubuntu:24.04@sha256:…
		if !isImage && looksReal(text[m[2]:m[3]], true) {
			return m[0], keyBefore(text[:m[0]])
		}
	}
	return -1, ""
}

// keyBefore returns the key of the value in which text ends, or "".
func keyBefore(text string) string {
	if match := anyKey().FindStringSubmatch(text); match != nil {
		return match[1]
	}
	return ""
}

// looksReal reports whether a value looks generated or, for a password, like one that a person has chosen.
func looksReal(value string, isPassword bool) bool {
	const minLength, minMixedWord, minPlainWord = 8, 12, 24
	if len(value) < minLength || placeholder().MatchString(value) || reference().MatchString(value) {
		return false
	}
	hasDigit := func(text string) bool { return strings.ContainsAny(text, "0123456789") }
	isGenerated := func(word string) bool {
		return len(word) >= minPlainWord || (len(word) >= minMixedWord && (isPassword || hasDigit(word)))
	}
	if slices.ContainsFunc(valueWord().FindAllString(value, -1), isGenerated) {
		return true
	}
	return isPassword && hasDigit(value) && !secretName().MatchString(value)
}
